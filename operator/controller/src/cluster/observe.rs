//! Reads the current state of a cluster from the API server and the brokers, bypassing all caches.

use super::certificates::{self, Secrets};
use super::objects::name_conflict;
use super::{diagnose, image_check, limits, lost_node, nodes, pools, scheduling, services, tolerance, usage};
use crate::brokers::{Brokers, Target, credentials};
use crate::context::{Context, ReconcileError, key};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ContainerStatus, PersistentVolumeClaim, Pod, PodSpec};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::ListParams;
use ottla_operator_core::cluster::{Cluster, PoolId, TlsMode, VolumeReport};
use ottla_operator_core::listeners::InterBroker;
use ottla_operator_core::objects::{self, ClaimTemplate, ManagedMetadata};
use ottla_operator_core::observed::{
    BrokersView, BucketView, ClaimView, ImageCheckView, PodView, SchedulingCheckView, ServiceView,
    StatefulSetView,
};
use ottla_operator_core::scheduling::Requirements;
use ottla_operator_core::status::{Refusal, RefusalReason};
use ottla_operator_core::{names, quantity};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Bounds all broker requests of one observation together.
const OBSERVE_TIMEOUT: Duration = Duration::from_secs(20);

/// The inputs of the planner, together with the handles that are needed to apply its plan.
pub(super) struct Observation {
    pub sets: BTreeMap<PoolId, StatefulSetView>,
    pub unlisted_sets: Vec<StatefulSetView>,
    /// Other applications have the names of these pools' StatefulSets. Their pods and claims are not observed.
    pub foreign_pools: BTreeSet<PoolId>,
    /// Failures that Kubernetes reports on the cluster's objects.
    pub refusals: Vec<Refusal>,
    pub pods: BTreeMap<i32, PodView>,
    pub claims: BTreeMap<i32, ClaimView>,
    pub brokers: Result<BrokersView, String>,
    /// The admin client, if the brokers responded.
    pub admin: Option<Arc<dyn Brokers>>,
    pub services: BTreeMap<String, ServiceView>,
    /// The Secrets, if the cluster needs certificates and they are usable.
    pub secrets: Option<Secrets>,
    pub image_check: Option<ImageCheckView>,
    pub scheduling_checks: BTreeMap<String, SchedulingCheckView>,
    pub bucket: BucketView,
    /// The time at which the observation ended.
    pub now: Timestamp,
}

pub(super) async fn observe(context: &Context, cluster: &Cluster) -> Result<Observation, ReconcileError> {
    let name = cluster.name_any();
    let pods = context.api::<Pod>(cluster);
    let claims = context.api::<PersistentVolumeClaim>(cluster);
    let ours = ListParams::default().labels(&names::selector_text(&name));
    let sets = pools::read(context, cluster).await?;
    let (pods, claims) = futures::try_join!(pods.list(&ours), claims.list(&ours))?;
    let is_listed = |broker| cluster.spec.has_pool(PoolId::of(broker));
    let is_own = |broker| is_listed(broker) && !sets.foreign.contains(&PoolId::of(broker));
    let pods = by_broker(pods.items, |broker, _| is_own(broker).then(|| cluster.pod_name(broker)));
    let mut claims = by_broker(claims.items, |broker, claim| match claim.labels().get(names::POOL_LABEL) {
        // The volume of a former pool may hold the cluster, which must then not be founded again.
        Some(pool) if !is_listed(broker) => Some(names::claim(&names::pool_set(&name, pool), broker)),
        _ => is_own(broker).then(|| cluster.claim_name(broker)),
    });
    add_unlabelled_claims(context, cluster, &pods, &mut claims).await?;
    let topology = cluster.spec.rack.as_ref().map(|rack| rack.topology_key.as_str());
    let pod_views = pods.iter().map(|(broker, pod)| (*broker, pod_view(pod, topology))).collect();
    let mut observation = Observation {
        sets: sets.listed.iter().map(|(pool, set)| (*pool, set_view(set))).collect(),
        unlisted_sets: sets.unlisted.iter().map(set_view).collect(),
        foreign_pools: sets.foreign.clone(),
        refusals: sets
            .foreign
            .iter()
            .map(|pool| name_conflict("StatefulSet", &cluster.set_name(*pool)))
            .collect(),
        pods: pod_views,
        claims: claims
            .iter()
            .map(|(broker, claim)| {
                (*broker, claim_view(claim, cluster, sets.listed.get(&PoolId::of(*broker))))
            })
            .collect(),
        brokers: Err("no broker is running".to_owned()),
        admin: None,
        services: services::observe(context, cluster).await?,
        secrets: None,
        image_check: None,
        bucket: BucketView::default(),
        scheduling_checks: scheduling::read_checks(context, cluster).await?,
        now: Timestamp::now(),
    };
    image_check::observe(context, cluster, &mut observation).await?;
    read_secrets(context, cluster, &mut observation).await?;
    query_brokers(context, cluster, &mut observation).await;
    tolerance::read(&mut observation).await;
    limits::read(&mut observation).await;
    super::balance::read(&mut observation).await;
    usage::read(cluster, &mut observation).await;
    super::tiered_storage::observe(context, cluster, &mut observation).await?;
    // These only add detail, so missing permissions for them must not stop the reconciliation.
    for result in [
        services::read_routes(context, cluster, &mut observation.services).await,
        diagnose::read_events(context, cluster, &mut observation).await,
        nodes::observe(context, cluster, &mut observation).await,
        lost_node::detect(context, cluster, &claims, &mut observation).await,
    ] {
        match result {
            Err(error) if error.is_refusal() => {
                observation.refusals.push(RefusalReason::RequestRefused.with(error.to_string()))
            }
            other => other?,
        }
    }
    Ok(Observation { now: Timestamp::now(), ..observation })
}

/// A pod mounts its claim by name, so a claim whose labels were changed still has the broker's data.
async fn add_unlabelled_claims(
    context: &Context,
    cluster: &Cluster,
    pods: &BTreeMap<i32, Pod>,
    claims: &mut BTreeMap<i32, PersistentVolumeClaim>,
) -> Result<(), ReconcileError> {
    if cluster.spec.storage.ephemeral {
        return Ok(());
    }
    let api = context.api::<PersistentVolumeClaim>(cluster);
    let unlisted: Vec<i32> = pods.keys().copied().filter(|broker| !claims.contains_key(broker)).collect();
    for broker in unlisted {
        if let Some(claim) = api.get_opt(&cluster.claim_name(broker)).await? {
            claims.insert(broker, claim);
        }
    }
    Ok(())
}

/// Keeps the objects with exactly the name of a broker's. A backup or a debugging copy may have the same
/// labels.
fn by_broker<K: ResourceExt>(
    objects: Vec<K>,
    name_of: impl Fn(i32, &K) -> Option<String>,
) -> BTreeMap<i32, K> {
    let numbered =
        objects.into_iter().filter_map(|object| Some((names::broker_of(&object.name_any())?, object)));
    numbered.filter(|(broker, object)| Some(object.name_any()) == name_of(*broker, object)).collect()
}

/// The TLS modes of the pods and of their template.
fn tls_modes(observation: &Observation) -> impl Iterator<Item = TlsMode> {
    let pods = observation.pods.values().map(|pod| pod.inter_broker.mode);
    pods.chain(observation.sets.values().map(|set| set.inter_broker.mode))
}

async fn read_secrets(
    context: &Context,
    cluster: &Cluster,
    observation: &mut Observation,
) -> Result<(), ReconcileError> {
    if !cluster.spec.needs_certificates() && tls_modes(observation).all(|mode| mode == TlsMode::Disabled) {
        return Ok(());
    }
    match certificates::observe(context, cluster).await? {
        Ok(mut secrets) => {
            certificates::probe(context, cluster, &observation.pods, &mut secrets.view).await;
            observation.secrets = Some(secrets);
        }
        Err(refusal) => observation.refusals.push(refusal),
    }
    Ok(())
}

/// Queries the running brokers, preferring those that are ready.
async fn query_brokers(context: &Context, cluster: &Cluster, observation: &mut Observation) {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let mut running: Vec<(&i32, &PodView)> =
        observation.pods.iter().filter(|(_, pod)| pod.is_running).collect();
    running.sort_by_key(|(id, pod)| (!pod.is_ready, cluster.spec.is_controller_only(**id), **id));
    if running.is_empty() {
        return;
    }
    let addresses = running.iter().map(|(id, _)| cluster.broker_address(**id)).collect();
    let key = key(&namespace, &name);
    let query = async {
        let authority = observation.secrets.as_ref().and_then(|secrets| secrets.view.cluster_ca.as_ref());
        let uses_tls = tls_modes(observation).all(|mode| mode != TlsMode::Disabled);
        let credentials = match authority {
            _ if !uses_tls => None,
            Some(_) => Some(context.credentials.get(&namespace, &name, authority)?),
            None => Some(credentials::load(context, &namespace, &name).await?),
        };
        let admin =
            context.connector.connect(&key, Target { cluster: key.clone(), addresses, credentials }).await?;
        Ok((describe(&*admin, cluster, &observation.pods).await?, admin))
    };
    let timed_out = |_| Err(format!("the brokers did not respond within {OBSERVE_TIMEOUT:?}"));
    let response = tokio::time::timeout(OBSERVE_TIMEOUT, query).await.unwrap_or_else(timed_out);
    (observation.brokers, observation.admin) = match response {
        Ok((view, admin)) => (Ok(view), Some(admin)),
        Err(error) => {
            context.connector.forget(&key);
            (Err(error), None)
        }
    };
}

async fn describe(
    admin: &dyn Brokers,
    cluster: &Cluster,
    pods: &BTreeMap<i32, PodView>,
) -> Result<BrokersView, String> {
    let mut view = admin.describe().await?.view;
    view.features = admin.features().await?;
    let brokers = view.brokers.iter_mut();
    for (&id, broker) in
        brokers.filter(|(id, broker)| broker.is_active && pods.get(id).is_some_and(|pod| pod.is_ready))
    {
        if cluster.spec.listeners.is_some() && !broker.is_controller_only {
            broker.advertised = admin.advertised_listeners(id).await.ok().flatten();
        }
    }
    Ok(view)
}

fn set_view(set: &StatefulSet) -> StatefulSetView {
    let spec = set.spec.as_ref();
    let template = spec.map(|spec| &spec.template);
    let pod = template.and_then(|template| template.spec.as_ref());
    let annotation = |key: &str| {
        let annotations = template.and_then(|template| template.metadata.as_ref()?.annotations.as_ref());
        annotations.and_then(|annotations| annotations.get(key).cloned())
    };
    let image = pod.and_then(broker_image);
    let claim = spec.and_then(|spec| spec.volume_claim_templates.as_ref()?.first());
    let generation = set.status.as_ref().and_then(|status| status.observed_generation);
    StatefulSetView {
        name: set.name_any(),
        uid: set.uid().unwrap_or_default(),
        is_empty_pool: set.annotations().get(names::EMPTY_POOL).is_some_and(|value| value == "true"),
        replicas: spec.and_then(|spec| spec.replicas).unwrap_or(1),
        image: image.unwrap_or_default(),
        hash: annotation(names::RESTART_HASH).unwrap_or_default(),
        restarted_at: annotation(names::RESTARTED_AT),
        is_settled: generation.is_some() && generation == set.metadata.generation,
        claim: claim.and_then(|claim| {
            Some(ClaimTemplate {
                size: size(claim)?,
                class: class(claim),
                metadata: ManagedMetadata::observed(&claim.metadata),
            })
        }),
        inter_broker: InterBroker::from_annotation(annotation(names::INTER_BROKER).as_deref()),
        recovery: annotation(names::RECOVERY_TASK).and_then(|task| task.parse().ok()),
        is_terminating: set.metadata.deletion_timestamp.is_some(),
    }
}

fn size(claim: &PersistentVolumeClaim) -> Option<String> {
    let requests = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    requests.get("storage").map(|size| size.0.clone())
}

fn class(claim: &PersistentVolumeClaim) -> Option<String> {
    claim.spec.as_ref()?.storage_class_name.clone()
}

fn resize_pending_since(claim: &PersistentVolumeClaim) -> Option<Timestamp> {
    let mut conditions = claim.status.as_ref()?.conditions.iter().flatten();
    let pending = conditions.find(|is| is.type_ == "FileSystemResizePending" && is.status == "True")?;
    Some(pending.last_transition_time.as_ref()?.0)
}

fn claim_view(claim: &PersistentVolumeClaim, cluster: &Cluster, set: Option<&StatefulSet>) -> ClaimView {
    let capacity = claim.status.as_ref().and_then(|status| status.capacity.as_ref()?.get("storage"));
    ClaimView {
        name: claim.name_any(),
        uid: claim.uid().unwrap_or_default(),
        resource_version: claim.resource_version().unwrap_or_default(),
        size: size(claim),
        capacity: capacity.map(|capacity| capacity.0.clone()),
        spec_size: claim
            .annotations()
            .get(names::SPEC_SIZE)
            .filter(|size| quantity::bytes(size).is_some())
            .cloned(),
        unreachable_from: claim.annotations().get(names::UNREACHABLE_FROM).cloned(),
        resize_pending_since: resize_pending_since(claim),
        class: class(claim),
        created_at: claim.creation_timestamp().map(|time| time.0),
        predates_set: set.is_some_and(|set| claim.creation_timestamp() < set.creation_timestamp()),
        is_bound: claim.spec.as_ref().is_none_or(|spec| {
            spec.volume_name.is_some() || spec.selector.is_some() || spec.data_source_ref.is_some()
        }),
        node_lost_seconds: None,
        metadata: ManagedMetadata::observed(&claim.metadata),
        is_owned: objects::is_owned(&claim.metadata, cluster),
        is_terminating: claim.metadata.deletion_timestamp.is_some(),
    }
}

pub(super) fn pod_view(pod: &Pod, topology: Option<&str>) -> PodView {
    let status = pod.status.as_ref();
    let is = |kind: &str| {
        let conditions = status.iter().flat_map(|status| status.conditions.iter().flatten());
        conditions.filter(|condition| condition.type_ == kind).any(|condition| condition.status == "True")
    };
    let broker = broker_container(pod);
    let running = broker.and_then(|container| container.state.as_ref()?.running.as_ref());
    let annotations = pod.metadata.annotations.as_ref();
    let annotation = |key: &str| annotations.and_then(|annotations| annotations.get(key).cloned());
    let is_terminating = pod.metadata.deletion_timestamp.is_some();
    PodView {
        name: pod.name_any(),
        uid: pod.uid().unwrap_or_default(),
        resource_version: pod.resource_version().unwrap_or_default(),
        created_at: pod.creation_timestamp().map(|time| time.0).unwrap_or_default(),
        hash: annotation(names::RESTART_HASH),
        restarted_at: annotation(names::RESTARTED_AT),
        image: pod.spec.as_ref().and_then(broker_image).unwrap_or_default(),
        is_ready: is("Ready") && !is_terminating,
        unready_since: unready_since(pod),
        is_container_ready: broker.is_some_and(|container| container.ready),
        is_running: running.is_some(),
        has_exited: broker.is_some_and(|container| {
            container.state.iter().chain(&container.last_state).any(|state| state.terminated.is_some())
        }),
        recovery: annotation(names::RECOVERY_TASK).and_then(|task| task.parse().ok()),
        volume_report: volume_report(pod),
        is_terminating,
        problem: diagnose::pod_problem(pod),
        has_volume_finalizer: pod.finalizers().iter().any(|name| name == names::VOLUME_FINALIZER),
        node: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
        node_ip: status.and_then(|status| status.host_ip.clone()),
        inter_broker: InterBroker::from_annotation(annotation(names::INTER_BROKER).as_deref()),
        certificates_hash: annotation(names::CERTIFICATES_HASH),
        rack: topology
            .and_then(|key| pod.metadata.labels.as_ref()?.get(key).cloned())
            .filter(|rack| !rack.is_empty()),
        node_rack: None,
        node_obstacle: None,
        metadata: ManagedMetadata::observed(&pod.metadata),
        requirements: pod.spec.as_ref().map(Requirements::observed).unwrap_or_default(),
    }
}

fn unready_since(pod: &Pod) -> Option<Timestamp> {
    let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
    let failed =
        conditions.find(|is| matches!(is.type_.as_str(), "Ready" | "PodScheduled") && is.status != "True")?;
    Some(failed.last_transition_time.as_ref()?.0)
}

fn volume_report(pod: &Pod) -> Option<VolumeReport> {
    let containers = pod.status.as_ref()?.init_container_statuses.as_ref()?;
    let container = containers.iter().find(|container| container.name == names::RECOVERY_CONTAINER)?;
    let exit = container.state.as_ref()?.terminated.as_ref().filter(|exit| exit.exit_code == 0)?;
    serde_json::from_str(exit.message.as_ref()?).ok()
}

fn broker_container(pod: &Pod) -> Option<&ContainerStatus> {
    let containers = pod.status.as_ref()?.container_statuses.as_ref()?;
    containers.iter().find(|container| container.name == names::CONTAINER)
}

/// A service mesh may inject its container in front of the broker's.
fn broker_image(pod: &PodSpec) -> Option<String> {
    pod.containers.iter().find(|container| container.name == names::CONTAINER)?.image.clone()
}
