//! Restarts a broker: obtains its permit, reads its pod again, and deletes the pod with preconditions on
//! uid and `resourceVersion`. An error or a timeout never counts as a permit.

use super::observe::{Observation, pod_view};
use super::volumes;
use crate::brokers::{PERMIT_DURATION_MS, PERMIT_PREFIX};
use crate::context::{Context, ReconcileError, ignore_not_found};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::{Api, DeleteParams, Preconditions};
use ottla_client::{PermitDecision, PermitRequest, ReasonKind, Reasons, SingleReplicaPolicy};
use ottla_operator_core::cluster::{Cluster, SingleReplica};
use ottla_operator_core::plan::{Restart, WaitReason};

/// A broker without a quorum would wait in vain for a permit. Killing it loses no written record.
const NO_QUORUM_GRACE_SECONDS: u32 = 5;

/// Deletes the pods of brokers that no controller can give a permit. A pod that has changed since the
/// observation may have found a quorum, and causes a conflict.
pub(super) async fn without_quorum(
    context: &Context,
    cluster: &Cluster,
    observation: &Observation,
    brokers: &[i32],
) -> Result<(), ReconcileError> {
    for &broker in brokers {
        volumes::check_kept(context, cluster, observation, broker).await?;
    }
    let api = context.api::<Pod>(cluster);
    for pod in brokers.iter().filter_map(|broker| observation.pods.get(broker)) {
        let (uid, resource_version) = (Some(pod.uid.clone()), Some(pod.resource_version.clone()));
        let params = DeleteParams::default()
            .preconditions(Preconditions { uid, resource_version })
            .grace_period(NO_QUORUM_GRACE_SECONDS);
        ignore_not_found(context.write("Pod", api.delete(&pod.name, &params)).await)?;
    }
    Ok(())
}

/// The reason why a broker was not restarted.
type Wait = (WaitReason, String);

/// Restarts the first of `choices` that gets a permit, and then the others of its zone that get one. If none
/// does, returns the first refusal.
pub(super) async fn permitted(
    context: &Context,
    cluster: &Cluster,
    observation: &Observation,
    choices: &[Restart],
) -> Result<Option<Wait>, ReconcileError> {
    let mut reason = None;
    for (index, choice) in choices.iter().enumerate() {
        let epoch = match permit(context, cluster, observation, choice).await? {
            Ok(epoch) => epoch,
            Err(refused) => {
                reason.get_or_insert(refused);
                continue;
            }
        };
        if let Some(wait) = delete(context, cluster, observation, choice, epoch).await? {
            return Ok(Some(wait));
        }
        let later = choices.iter().skip(index + 1);
        for other in later.filter(|other| other.zone.is_some() && other.zone == choice.zone) {
            // A broker that is refused now gets its turn once these are back.
            if let Ok(epoch) = permit(context, cluster, observation, other).await? {
                delete(context, cluster, observation, other, epoch).await?;
            }
        }
        return Ok(None);
    }
    Ok(reason)
}

/// Returns the epoch of the permit (`None` if no permit is needed), or the reason for its refusal.
async fn permit(
    context: &Context,
    cluster: &Cluster,
    observation: &Observation,
    choice: &Restart,
) -> Result<Result<Option<i64>, Wait>, ReconcileError> {
    // A broker with a permit is not ready, so none is requested for a deletion that admission refuses.
    context.api::<Pod>(cluster).delete(&choice.pod, &DeleteParams::default().dry_run()).await?;
    if choice.replaces_volume {
        volumes::check_deletable(context, cluster, &cluster.claim_name(choice.broker)).await?;
    }
    let Some(broker_epoch) = choice.broker_epoch else { return Ok(Ok(None)) };
    let Some(admin) = &observation.admin else {
        return Ok(Err((WaitReason::BrokersUnreachable, "the brokers are unreachable".to_owned())));
    };
    let request = PermitRequest {
        broker: choice.broker,
        broker_epoch: Some(broker_epoch),
        duration_ms: PERMIT_DURATION_MS,
        force: false,
        dry_run: false,
        reason: format!("{PERMIT_PREFIX}{}", choice.reason),
        single_replica: Some(match choice.single_replica {
            SingleReplica::Allow => SingleReplicaPolicy::Allow,
            SingleReplica::Refuse => SingleReplicaPolicy::Refuse,
            SingleReplica::MoveAway => SingleReplicaPolicy::MoveAway,
        }),
    };
    Ok(match context.write("permit", admin.ask_permit(request)).await {
        Ok(PermitDecision::Granted { epoch, .. } | PermitDecision::Held { epoch, .. }) => Ok(Some(epoch)),
        Ok(PermitDecision::NotNeeded {}) => Ok(None),
        Ok(PermitDecision::Refused(reasons)) => Err(refusal(choice.broker, &reasons)),
        Err(error @ ReconcileError::NotLeader) => return Err(error),
        Err(error) => Err((WaitReason::BrokersUnreachable, error.to_string())),
    })
}

async fn delete(
    context: &Context,
    cluster: &Cluster,
    observation: &Observation,
    choice: &Restart,
    permit: Option<i64>,
) -> Result<Option<Wait>, ReconcileError> {
    let namespace = cluster.namespace().unwrap_or_default();
    let pods: Api<Pod> = Api::namespaced(context.client.clone(), &namespace);
    let deleted = match pods.get_opt(&choice.pod).await? {
        Some(pod) if is_unchanged(&pod, choice) => {
            delete_pod(context, cluster, observation, pod, choice).await
        }
        _ => Err(ReconcileError::Brokers(format!(
            "pod {} changed after it was observed; retrying",
            choice.pod
        ))),
    };
    match deleted {
        Ok(()) => {
            let note = format!("restarting broker {}: {}", choice.broker, choice.reason);
            context.metrics.restarts.with_label_values(&[&namespace, &cluster.name_any()]).inc();
            context.events.normal(cluster, "BrokerRestart", &note).await;
            Ok(None)
        }
        Err(error @ ReconcileError::NotLeader) => Err(error),
        Err(error) => {
            if let (Some(epoch), Some(admin)) = (permit, &observation.admin) {
                // If the release fails too, the permit expires.
                let released = context.write("release", admin.release_permit(choice.broker, epoch)).await;
                tracing::info!(
                    broker = choice.broker,
                    epoch,
                    ok = released.is_ok(),
                    "released unused restart permit"
                );
            }
            Ok(Some((WaitReason::Refused, error.to_string())))
        }
    }
}

async fn delete_pod(
    context: &Context,
    cluster: &Cluster,
    observation: &Observation,
    mut pod: Pod,
    choice: &Restart,
) -> Result<(), ReconcileError> {
    volumes::check_kept(context, cluster, observation, choice.broker).await?;
    if choice.replaces_volume {
        pod = volumes::add_finalizer(context, &pod).await?;
    }
    let preconditions = Preconditions { uid: pod.uid(), resource_version: pod.resource_version() };
    let params = DeleteParams::default().preconditions(preconditions);
    context.write("restart", context.api::<Pod>(&pod).delete(&choice.pod, &params)).await.map(drop)
}

/// True if the decision to restart still applies to `pod`.
fn is_unchanged(pod: &Pod, choice: &Restart) -> bool {
    let now = pod_view(pod, None);
    let is_same = now.uid == choice.uid && !now.is_terminating;
    // Without a permit, any change to the pod may mean that its broker has started serving clients.
    is_same && (choice.broker_epoch.is_some() || now.resource_version == choice.resource_version)
}

fn refusal(broker: i32, reasons: &Reasons) -> Wait {
    let wait = match reasons.named.first().map(|reason| reason.kind) {
        Some(ReasonKind::OtherPermit) => WaitReason::OtherPermit,
        Some(ReasonKind::Quorum) => WaitReason::Quorum,
        Some(ReasonKind::NotEnoughInSync) => WaitReason::NotEnoughInSync,
        Some(ReasonKind::NoSpareReplica | ReasonKind::MoveAwayFirst) => WaitReason::SingleReplica,
        _ => WaitReason::Refused,
    };
    let first = reasons.named.first().map(|reason| reason.message.clone()).unwrap_or_default();
    let message = match reasons.total {
        0 | 1 => first,
        total => format!("{first} (and {} more reasons)", total - 1),
    };
    (wait, format!("broker {broker}: {message}"))
}
