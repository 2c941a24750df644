//! Finds out why a broker does not run, from the status of its pod and from Events.

use super::observe::Observation;
use crate::context::{Context, ReconcileError};
use k8s_openapi::api::core::v1::{ContainerStatus, Event, Pod};
use kube::api::ListParams;
use ottla_operator_core::cluster::{Cluster, Storage};
use ottla_operator_core::names;
use ottla_operator_core::observed::ClaimView;
use ottla_operator_core::quantity::is_larger;
use ottla_operator_core::status::RefusalReason;

/// The exit code of a program that does not know its arguments.
const USAGE_ERROR: i32 = 2;

/// Explains why a pod is not scheduled or one of its containers is not running.
pub(super) fn pod_problem(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref().filter(|_| pod.metadata.deletion_timestamp.is_none())?;
    if let Some(condition) =
        status.conditions.iter().flatten().find(|is| is.type_ == "PodScheduled" && is.status == "False")
    {
        return Some(format!("Unschedulable: {}", condition.message.as_deref().unwrap_or_default()));
    }
    status
        .init_container_statuses
        .iter()
        .chain(&status.container_statuses)
        .flatten()
        .find_map(container_problem)
}

fn container_problem(container: &ContainerStatus) -> Option<String> {
    let (name, state) = (&container.name, container.state.as_ref().filter(|_| !container.ready)?);
    let previous = container.last_state.as_ref().and_then(|state| state.terminated.as_ref());
    if let Some(exit) = state.terminated.as_ref().or(previous).filter(|exit| exit.exit_code != 0) {
        if name == names::RECOVERY_CONTAINER && exit.exit_code == USAGE_ERROR {
            return Some(
                "the brokers' image cannot recover volumes; set spec.image to a newer one".to_owned(),
            );
        }
        let last_line = exit.message.as_deref().and_then(|log| log.lines().next_back());
        let cause = exit
            .reason
            .as_deref()
            .filter(|reason| *reason == "OOMKilled")
            .map(|_| "OOMKilled; raise its memory limit")
            .or(last_line)
            .unwrap_or("no message");
        let exited = format!("container {name} exited with code {}: {cause}", exit.exit_code);
        // A running container may be unready for a reason that has nothing to do with its last exit.
        return Some(match state.running.as_ref().and_then(|running| running.started_at.as_ref()) {
            Some(since) => format!("not ready, and running since {}; before that, {exited}", since.0),
            None => exited,
        });
    }
    let waiting = state.waiting.as_ref()?;
    let reason = waiting
        .reason
        .as_deref()
        .filter(|reason| !matches!(*reason, "ContainerCreating" | "PodInitializing"))?;
    Some(format!("container {name}: {reason}: {}", waiting.message.as_deref().unwrap_or_default()))
}

/// Adds the failures that Kubernetes reports only as Events. Of each kind of object, only the first suspect
/// is examined.
pub(super) async fn read_events(
    context: &Context,
    cluster: &Cluster,
    observation: &mut Observation,
) -> Result<(), ReconcileError> {
    let mut claims = Vec::new();
    for (pool, set) in &observation.sets {
        claims.extend(observation.claims.range(pool.ids(set.replicas)));
        let missing: Vec<String> = pool
            .ids(set.replicas)
            .filter(|id| !observation.pods.contains_key(id))
            .map(|id| cluster.pod_name(id))
            .collect();
        if !missing.is_empty() {
            let events = events_of(context, cluster, &set.uid).await?;
            let failure = missing.iter().find_map(|pod| creation_failure(&events, pod));
            observation.refusals.extend(failure.map(|message| RefusalReason::FailedCreate.with(message)));
        }
    }
    let pending = claims
        .into_iter()
        .find(|(broker, claim)| is_awaited(&cluster.spec.for_broker(**broker).storage, claim));
    if let Some((_, claim)) = pending {
        let reasons = if claim.capacity.is_some() {
            &["VolumeResizeFailed"][..]
        } else {
            &["ProvisioningFailed", "FailedBinding"]
        };
        let failure = latest(&events_of(context, cluster, &claim.uid).await?, reasons);
        observation.refusals.extend(
            failure.map(|message| RefusalReason::StorageBlocked.with(format!("{}: {message}", claim.name))),
        );
    }
    if let Some(pod) = observation
        .pods
        .values_mut()
        .find(|pod| !pod.is_running && !pod.is_terminating && pod.problem.is_none())
    {
        pod.problem = start_failure(context, cluster, &pod.uid).await?;
    }
    Ok(())
}

/// True if the spec needs a volume that Kubernetes has yet to provide or to expand.
fn is_awaited(storage: &Storage, claim: &ClaimView) -> bool {
    let Some(capacity) = &claim.capacity else { return true };
    let largest = storage.auto_grow.as_ref().map_or(&storage.size, |growth| &growth.limit);
    is_larger(largest, capacity) && claim.size.as_ref().is_some_and(|size| is_larger(size, capacity))
}

/// The last failure of the kubelet that precedes the containers of a pod.
pub(super) async fn start_failure(
    context: &Context,
    cluster: &Cluster,
    uid: &str,
) -> Result<Option<String>, ReconcileError> {
    let reasons = ["FailedMount", "FailedAttachVolume", "FailedCreatePodSandBox"];
    Ok(latest(&events_of(context, cluster, uid).await?, &reasons))
}

/// The Events of an object, newest first. Within one second, a success counts as newer than a warning.
async fn events_of(context: &Context, cluster: &Cluster, uid: &str) -> Result<Vec<Event>, ReconcileError> {
    let params = ListParams::default().fields(&format!("involvedObject.uid={uid}"));
    let mut events = context.api::<Event>(cluster).list(&params).await?.items;
    events.sort_by(|a, b| b.last_timestamp.cmp(&a.last_timestamp).then(a.type_.cmp(&b.type_)));
    Ok(events)
}

fn latest(events: &[Event], reasons: &[&str]) -> Option<String> {
    events.iter().find_map(|event| {
        let reason = event.reason.as_deref().filter(|reason| reasons.contains(reason))?;
        Some(format!("{reason}: {}", event.message.as_ref()?))
    })
}

/// The error of the last attempt to create `pod`, unless that attempt succeeded or only waits for an old
/// claim.
fn creation_failure<'a>(events: &'a [Event], pod: &str) -> Option<&'a str> {
    let attempt = format!("create pod {pod} in ");
    let last = events
        .iter()
        .find(|event| event.message.as_ref().is_some_and(|text| text.to_lowercase().contains(&attempt)))?;
    last.message
        .as_deref()
        .filter(|text| last.reason.as_deref() == Some("FailedCreate") && !text.contains("is being deleted"))
}
