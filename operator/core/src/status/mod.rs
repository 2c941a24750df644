//! Computes the status of a Cluster from the observed state, the plan, and the outcome of applying it.

mod conditions;
mod features;
mod limits;
mod overdue;
mod pools;
mod tiered_storage;
mod tolerance;

use crate::certificates::{self, CaKind};
use crate::cluster::{
    BrokerPodStatus, ClusterStatus, PartitionCounts, PoolId, StepStatus, TlsMode, TlsStatus,
};
use crate::listeners::sources::{self, Sources};
use crate::observed::{BrokersView, Observed, PodView};
use crate::plan::{Operation, Plan, WaitReason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use std::collections::BTreeMap;

/// The failures that occurred while a plan was applied.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PlanOutcome {
    /// The reason why the disruption was postponed, which overrides the plan's progress message.
    pub wait: Option<(WaitReason, String)>,
    /// Transient errors, which are reported in the condition `Healthy`.
    pub errors: Vec<String>,
    /// Failures that persist until an administrator intervenes.
    pub refusals: Vec<Refusal>,
    /// The bootstrap Service is missing or belongs to another application, so clients cannot connect.
    pub lacks_bootstrap: bool,
}

/// A part of the spec that cannot be realized. It is reported in the condition `Stalled` and retried.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The reason of the condition.
    pub reason: RefusalReason,
    /// The object and the cause, in Kubernetes' own words where it gave any.
    pub message: String,
}

/// The reasons of the condition `Stalled`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefusalReason {
    /// The spec failed the operator's validation.
    InvalidSpec,
    /// The brokers refused a dynamic setting.
    SettingsRefused,
    /// The brokers refused a move plan or an approval.
    MovesRefused,
    /// An object with a name that the cluster needs belongs to another application.
    NameConflict,
    /// The API server refused a request: validation, quota, admission or RBAC.
    RequestRefused,
    /// The StatefulSet controller cannot create a pod or a claim.
    FailedCreate,
    /// A volume cannot be provisioned, expanded or replaced.
    StorageBlocked,
    /// Brokers or clients would refuse a CA, a certificate or a trust store.
    InvalidCertificate,
    /// A Gateway or an OpenShift router refuses a route.
    RouteRefused,
    /// Two brokers or listeners advertise the same address.
    SharedAddress,
    /// The CustomResourceDefinition of cert-manager, the Gateway API or OpenShift is not installed.
    MissingApi,
    /// The brokers have had no quorum for a while, and no recovery is requested.
    NoQuorum,
    /// A recovery plan waits to be accepted.
    RecoveryPlanned,
    /// The inspected volumes allow no recovery.
    RecoveryBlocked,
    /// The spec needs a feature level that the image or the cluster does not have.
    FeatureUnsupported,
    /// The image of the spec does not support the cluster's feature levels.
    ImageIncompatible,
    /// The image of the spec cannot be run to find out its feature levels.
    ImageUnchecked,
    /// A claim was deleted, so its pod cannot stop without losing the volume.
    ClaimDeleted,
    /// The spec needs racks, but a pod's zone is not known.
    RackUnknown,
    /// A scale-down would break a topic's placement or replication factor, or `spec.rollout.keepZoneTolerance`
    /// forbids it.
    ScaleDownRefused,
    /// A single replica has to leave its broker, but no other broker is in its allowed racks.
    NoPlacement,
    /// The Secret of a CA was deleted.
    CaLost,
    /// A broker would get no node after a stop, or that cannot be checked.
    Unschedulable,
    /// A pod has not run for minutes.
    BrokerDown,
    /// An operation has waited for the same thing for too long.
    NoProgress,
    /// A broker would not start with a Secret of `spec.tieredStorage`.
    BucketSecretUnusable,
    /// The spec removes or changes the URL of a bucket that may have records.
    BucketInUse,
    /// The preview of a restore waits for a decision.
    RestorePlanned,
    /// A restore or a takeover has failed, or cannot follow the spec.
    RestoreFailed,
}

impl RefusalReason {
    /// The reason as it appears in conditions and Events.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::InvalidSpec => "InvalidSpec",
            Self::SettingsRefused => "SettingsRefused",
            Self::MovesRefused => "MovesRefused",
            Self::NameConflict => "NameConflict",
            Self::RequestRefused => "RequestRefused",
            Self::FailedCreate => "FailedCreate",
            Self::StorageBlocked => "StorageBlocked",
            Self::InvalidCertificate => "InvalidCertificate",
            Self::RouteRefused => "RouteRefused",
            Self::SharedAddress => "SharedAddress",
            Self::MissingApi => "MissingApi",
            Self::NoQuorum => "NoQuorum",
            Self::RecoveryPlanned => "RecoveryPlanned",
            Self::RecoveryBlocked => "RecoveryBlocked",
            Self::FeatureUnsupported => "FeatureUnsupported",
            Self::ImageIncompatible => "ImageIncompatible",
            Self::ImageUnchecked => "ImageUnchecked",
            Self::ClaimDeleted => "ClaimDeleted",
            Self::RackUnknown => "RackUnknown",
            Self::ScaleDownRefused => "ScaleDownRefused",
            Self::NoPlacement => "NoPlacement",
            Self::CaLost => "CaLost",
            Self::Unschedulable => "Unschedulable",
            Self::BrokerDown => "BrokerDown",
            Self::NoProgress => "NoProgress",
            Self::BucketSecretUnusable => "BucketSecretUnusable",
            Self::BucketInUse => "BucketInUse",
            Self::RestorePlanned => "RestorePlanned",
            Self::RestoreFailed => "RestoreFailed",
        }
    }

    /// A refusal for this reason.
    pub fn with(self, message: impl Into<String>) -> Refusal {
        Refusal { reason: self, message: message.into() }
    }
}

/// Computes the new status. Fields that persist across reconciliations are copied from the previous one.
#[must_use]
pub fn compute(observed: &Observed<'_>, plan: &Plan, outcome: &PlanOutcome, now: Timestamp) -> ClusterStatus {
    let cluster = observed.cluster;
    let before = cluster.status.clone().unwrap_or_default();
    let (listeners, metrics_admit) = if plan.invalid.is_empty() {
        let listeners = plan.listeners.clients.iter().map(|client| client.status(observed));
        (listeners.collect(), Sources::of_http_port(cluster).describe(cluster))
    } else {
        (before.listeners, before.metrics_admit)
    };
    let view = observed.brokers.as_ref().ok();
    let accepted = plan.shapes.values().next().filter(|_| !plan.holds_image);
    let image = accepted.map(|shape| shape.image.clone()).or_else(|| before.image.clone());
    let ready = observed.pods.values().filter(|pod| pod.is_ready).count();
    let operation = plan.operation.as_ref().map(|operation| with_outcome(operation, outcome));
    let mut status = ClusterStatus {
        observed_generation: cluster.metadata.generation,
        replicas: count(observed.pods.range(PoolId::DEFAULT.all_ids()).count()),
        selector: pools::default_selector(cluster),
        ready_brokers: format!("{ready}/{}", cluster.spec.total_replicas()),
        version: image.as_deref().and_then(tag),
        image,
        default_image: before.default_image.or_else(|| Some(observed.default_image.to_owned())),
        features: plan.features.clone(),
        cluster_id: view.map(|view| view.cluster_id.clone()).or(before.cluster_id),
        bootstrap: listeners.first().and_then(|listener| listener.bootstrap.clone()),
        listeners,
        metrics_admit,
        tls: tls(observed, plan),
        controller: view.map(|view| view.controller).filter(|id| *id >= 0),
        voters: view.map_or(before.voters, voters),
        brokers: brokers(observed, plan, &before.brokers),
        partitions: view.map(partitions),
        step: operation.as_ref().map(|operation| step(operation, observed, before.step.as_ref(), now)),
        recovery: plan.recovery.clone(),
        tiered_storage: tiered_storage::of(observed, plan),
        restore: before.restore,
        rebalance: plan.rebalance.clone(),
        balance: plan.balance.clone(),
        pools: pools::of(observed, plan),
        nominal_brokers: if plan.shapes.is_empty() {
            before.nominal_brokers
        } else {
            Some(plan.nominal_brokers)
        },
        spreading: before.spreading,
        leaving: before.leaving,
        dynamic_config_keys: before.dynamic_config_keys,
        conditions: before.conditions,
    };
    conditions::update(&mut status, observed, plan, outcome);
    tolerance::update(&mut status, observed, plan);
    limits::update(&mut status, observed);
    tiered_storage::update_problem(&mut status, observed);
    pools::update_growth(&mut status, plan);
    sources::record_default(&mut status, cluster);
    crate::conditions::stamp(&mut status.conditions, now);
    status
}

fn tls(observed: &Observed<'_>, plan: &Plan) -> Option<TlsStatus> {
    let (cluster, view) = (observed.cluster, observed.certificates.as_ref());
    let ca = |kind: CaKind| Some(view?.authority(kind)?.status(kind.spec(cluster)));
    let issuer = cluster.spec.tls.as_ref().and_then(|tls| tls.issuer_ref.as_ref());
    let recorded = cluster.status.as_ref().and_then(|status| status.tls.as_ref()?.issuer.clone());
    let lost = |kind: CaKind| {
        Some((kind.secret_name(&cluster.name_any()), view?.lost_at_generation(cluster, kind, observed.now)?))
    };
    let lost_cas: BTreeMap<String, i64> = CaKind::ALL.into_iter().filter_map(lost).collect();
    (plan.listeners.inter_broker.mode != TlsMode::Disabled || !lost_cas.is_empty()).then(|| TlsStatus {
        inter_broker_mode: plan.listeners.lowest_mode,
        not_after: view
            .and_then(|view| view.of_brokers(cluster))
            .map(|(_, leaf)| Time(certificates::not_after(leaf))),
        issuer: if plan.ca_bundle.is_some() {
            issuer.filter(|_| plan.certificate.is_some()).map(|issuer| issuer.name.clone())
        } else {
            recorded
        },
        cluster_ca: ca(CaKind::Cluster),
        clients_ca: ca(CaKind::Clients),
        lost_cas,
    })
}

fn with_outcome(operation: &Operation, outcome: &PlanOutcome) -> Operation {
    let mut operation = operation.clone();
    if let Some((wait, message)) = &outcome.wait {
        operation.wait = Some(*wait);
        operation.message.clone_from(message);
    }
    operation
}

fn count(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

/// Extracts the tag from an image reference.
fn tag(image: &str) -> Option<String> {
    let name = image.rsplit('/').next()?.split('@').next()?;
    name.split_once(':').map(|(_, tag)| tag.to_owned())
}

fn voters(view: &BrokersView) -> Vec<i32> {
    view.brokers.iter().filter(|(_, broker)| broker.is_voter).map(|(id, _)| *id).collect()
}

fn brokers(observed: &Observed<'_>, plan: &Plan, before: &[BrokerPodStatus]) -> Vec<BrokerPodStatus> {
    let mut all: Vec<_> = observed.pods.iter().map(|(&id, pod)| broker(observed, plan, id, pod)).collect();
    // Stopped brokers stay in the status, which determines the size after hibernation.
    let stopped = before.iter().filter(|broker| observed.is_stopped(broker.id));
    all.extend(stopped.map(|broker| BrokerPodStatus {
        ready: false,
        in_sync: false,
        leaders: 0,
        restart_reason: None,
        problem: None,
        ..broker.clone()
    }));
    all.sort_unstable_by_key(|broker| broker.id);
    all
}

fn broker(observed: &Observed<'_>, plan: &Plan, id: i32, pod: &PodView) -> BrokerPodStatus {
    let view = observed.brokers.as_ref().ok().and_then(|view| view.brokers.get(&id));
    let reason = plan.restarts.iter().find(|(broker, _)| *broker == id).map(|(_, reason)| reason.clone());
    BrokerPodStatus {
        id,
        pod: pod.name.clone(),
        directory_id: view.map(|view| view.directory_id.clone()),
        version: view
            .map(|view| view.version.clone())
            .filter(|version| !version.is_empty())
            .or_else(|| tag(&pod.image)),
        rack: view.and_then(|view| view.rack.clone()),
        ready: pod.is_ready,
        in_sync: view.is_some_and(|view| view.is_active && view.is_caught_up),
        leaders: view.map_or(0, |view| view.leaders),
        replicas: view.map_or(0, |view| view.replicas),
        cordoned: view.is_some_and(|view| view.is_cordoned),
        restart_reason: reason,
        problem: pod.problem.clone(),
    }
}

fn partitions(view: &BrokersView) -> PartitionCounts {
    let number = |is: &dyn Fn(&crate::observed::PartitionView) -> bool| {
        count(view.partitions.iter().filter(|partition| is(partition)).count())
    };
    PartitionCounts {
        total: count(view.partitions.len()),
        under_replicated: number(&|partition| partition.is_under_replicated()),
        under_min_isr: view.under_min_isr,
        offline: number(&|partition| partition.leader < 0),
        single_replica: number(&|partition| partition.replicas.len() == 1),
    }
}

fn step(
    operation: &Operation,
    observed: &Observed<'_>,
    before: Option<&StepStatus>,
    now: Timestamp,
) -> StepStatus {
    let kind = operation.kind.as_str();
    let same = before.filter(|before| before.kind == kind);
    let since = same.and_then(|before| before.since.clone()).unwrap_or(Time(now));
    let total = same.map_or(operation.remaining, |before| before.total.max(operation.remaining));
    let bytes: Vec<i64> =
        observed.members().unwanted().filter_map(|member| member.registration?.bytes()).collect();
    let done = total - operation.remaining;
    let estimated_end = (done > 0 && operation.remaining > 0)
        .then(|| {
            let elapsed = now.duration_since(since.0).as_secs();
            let left = elapsed.saturating_mul(i64::from(operation.remaining)) / i64::from(done);
            now.checked_add(SignedDuration::from_secs(left)).ok().map(Time)
        })
        .flatten();
    let waiting_for = operation.wait.map(|wait| wait.as_str().to_owned());
    let same_wait = same.filter(|before| {
        before.waiting_for == waiting_for
            && before.broker == operation.broker
            && before.remaining == operation.remaining
    });
    let waiting_since = same_wait.and_then(|before| before.waiting_since.clone()).unwrap_or(Time(now));
    StepStatus {
        kind: kind.to_owned(),
        broker: operation.broker,
        waiting_for,
        waiting_since: operation.wait.map(|_| waiting_since),
        message: operation.message.clone(),
        since: Some(since),
        remaining: operation.remaining,
        total,
        remaining_bytes: (!bytes.is_empty()).then(|| bytes.iter().sum()),
        estimated_end,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_image_tag_excludes_registry_port_and_digest() {
        assert_eq!(tag("ottla:1.2").as_deref(), Some("1.2"));
        assert_eq!(tag("host:5000/a/ottla:1.2@sha256:00").as_deref(), Some("1.2"));
        assert_eq!(tag("host:5000/ottla"), None);
    }
}
