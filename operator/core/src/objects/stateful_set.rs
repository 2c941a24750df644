//! Builds the StatefulSet. The update strategy is `OnDelete`, because the operator restarts brokers itself.

use super::{ManagedMetadata, RecoveryTask, meta, pod};
use crate::cluster::{Cluster, PoolId, Storage};
use crate::listeners::InterBroker;
use crate::names;
use k8s_openapi::api::apps::v1::{
    StatefulSet, StatefulSetOrdinals, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec,
    StatefulSetUpdateStrategy,
};
use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimSpec, PersistentVolumeClaimVolumeSource, Pod, Volume,
    VolumeResourceRequirements,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta, OwnerReference};
use kube::ResourceExt;
use std::collections::BTreeMap;

/// The parameters of the StatefulSet that the planner decides.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatefulSetShape {
    pub pool: PoolId,
    pub replicas: i32,
    /// The pool has no brokers, not even stopped ones.
    pub is_empty_pool: bool,
    pub image: String,
    /// The [`super::restart_hash`] of the pod template.
    pub hash: String,
    /// The template for the claims of new brokers.
    pub claim: ClaimTemplate,
    pub inter_broker: InterBroker,
    /// The task of new pods during a recovery. The restart hash does not cover it.
    pub recovery: Option<RecoveryTask>,
}

impl StatefulSetShape {
    /// The annotations that must be written together with the number of replicas.
    #[must_use]
    pub fn annotations(&self, cluster: &Cluster) -> Option<BTreeMap<String, String>> {
        let annotation = (names::EMPTY_POOL.to_owned(), self.is_empty_pool.to_string());
        (!cluster.spec.pools.is_empty()).then(|| [annotation].into())
    }
}

/// The variable part of a StatefulSet's `volumeClaimTemplates`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimTemplate {
    /// The requested size, as a Kubernetes quantity.
    pub size: String,
    /// The storage class, or `None` for the default class.
    pub class: Option<String>,
    pub metadata: ManagedMetadata,
}

impl ClaimTemplate {
    /// The template that `storage` asks for.
    #[must_use]
    pub fn of(storage: &Storage) -> Self {
        Self {
            size: storage.size.clone(),
            class: storage.class.clone(),
            metadata: ManagedMetadata::of_claims(storage),
        }
    }
}

#[must_use]
pub fn stateful_set(cluster: &Cluster, shape: &StatefulSetShape) -> StatefulSet {
    let name = cluster.name_any();
    let keep = || Some("Retain".to_owned());
    let selector = cluster.pool_selector(shape.pool);
    let mut metadata = meta(cluster, cluster.set_name(shape.pool));
    metadata.labels.get_or_insert_default().extend(selector.clone());
    metadata.annotations = shape.annotations(cluster);
    StatefulSet {
        metadata,
        spec: Some(StatefulSetSpec {
            replicas: Some(shape.replicas),
            ordinals: cluster
                .spec
                .pool(shape.pool)
                .map(|pool| StatefulSetOrdinals { start: Some(pool.first_id) }),
            service_name: Some(names::headless(&name)),
            pod_management_policy: Some("Parallel".to_owned()),
            update_strategy: Some(StatefulSetUpdateStrategy {
                type_: Some("OnDelete".to_owned()),
                rolling_update: None,
            }),
            selector: LabelSelector { match_labels: Some(selector), match_expressions: None },
            template: pod::template(cluster, shape),
            volume_claim_templates: claims(cluster, shape),
            // The operator deletes claims itself, so scaling or deleting the StatefulSet by hand loses no
            // data.
            persistent_volume_claim_retention_policy: Some(StatefulSetPersistentVolumeClaimRetentionPolicy {
                when_deleted: keep(),
                when_scaled: keep(),
            }),
            revision_history_limit: Some(2),
            ..StatefulSetSpec::default()
        }),
        status: None,
    }
}

/// The first pod of a pool as the StatefulSet would create it, for a dry run.
#[must_use]
pub fn first_pod(cluster: &Cluster, shape: &StatefulSetShape, set_uid: &str) -> Pod {
    let broker = shape.pool.first_id();
    let template = pod::template(cluster, shape);
    let mut spec = template.spec.unwrap_or_default();
    if !cluster.spec.storage.ephemeral {
        let claim =
            PersistentVolumeClaimVolumeSource { claim_name: cluster.claim_name(broker), read_only: None };
        let volume = Volume {
            name: names::DATA_VOLUME.to_owned(),
            persistent_volume_claim: Some(claim),
            ..Volume::default()
        };
        spec.volumes.get_or_insert_default().push(volume);
    }
    let owner = OwnerReference {
        api_version: "apps/v1".to_owned(),
        kind: "StatefulSet".to_owned(),
        name: cluster.set_name(shape.pool),
        uid: set_uid.to_owned(),
        controller: Some(true),
        block_owner_deletion: None,
    };
    let metadata = ObjectMeta {
        name: Some(cluster.pod_name(broker)),
        owner_references: Some(vec![owner]),
        ..template.metadata.unwrap_or_default()
    };
    Pod { metadata, spec: Some(spec), status: None }
}

/// The claim `name` as the StatefulSet would create it, for a dry run.
#[must_use]
pub fn next_claim(cluster: &Cluster, shape: &StatefulSetShape, name: &str) -> Option<PersistentVolumeClaim> {
    let mut claim = claims(cluster, shape)?.pop()?;
    claim.metadata.name = Some(name.to_owned());
    Some(claim)
}

fn claims(cluster: &Cluster, shape: &StatefulSetShape) -> Option<Vec<PersistentVolumeClaim>> {
    let template = &shape.claim;
    let storage = &cluster.spec.storage;
    let claim = || PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some(names::DATA_VOLUME.to_owned()),
            ..template.metadata.template(cluster.pool_selector(shape.pool))
        },
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
            storage_class_name: template.class.clone(),
            resources: Some(VolumeResourceRequirements {
                requests: Some([("storage".to_owned(), Quantity(template.size.clone()))].into()),
                limits: None,
            }),
            ..PersistentVolumeClaimSpec::default()
        }),
        status: None,
    };
    (!storage.ephemeral).then(|| vec![claim()])
}
