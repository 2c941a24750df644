//! Finds the waits that have lasted too long to end by themselves.

use super::{Refusal, RefusalReason};
use crate::cluster::ClusterStatus;
use crate::members::Member;
use crate::observed::Observed;
use crate::plan::WaitReason;
use k8s_openapi::jiff::SignedDuration;

/// A node reboots, or an autoscaler adds one, within this time.
const POD_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);
const WAIT_TIMEOUT: SignedDuration = SignedDuration::from_mins(30);

pub(super) fn find(status: &ClusterStatus, observed: &Observed<'_>) -> Option<Refusal> {
    let down = observed.members().in_set().find_map(|member| broker_down(observed, member));
    down.or_else(|| no_progress(status, observed))
}

fn broker_down(observed: &Observed<'_>, member: Member<'_>) -> Option<Refusal> {
    let pod = member.pod?;
    let since = pod.unready_since.filter(|since| observed.now.duration_since(*since) >= POD_TIMEOUT)?;
    // A running broker may be recovering its logs or catching up. A ready container in an unready pod is the last
    // report of a lost node.
    let is_working = pod.is_running && !pod.is_container_ready;
    if is_working || member.registration.is_some_and(|registration| registration.is_active) {
        return None;
    }
    Some(RefusalReason::BrokerDown.with(format!(
        "pod {} has not been ready since {since}: repair its node, correct the spec, or give up its volume ({})",
        pod.name,
        pod.problem.as_deref().unwrap_or("its node reports no cause")
    )))
}

fn no_progress(status: &ClusterStatus, observed: &Observed<'_>) -> Option<Refusal> {
    let step = status.step.as_ref()?;
    let since = step.waiting_since.as_ref()?.0;
    let wait = WaitReason::ALL.into_iter().find(|wait| step.waiting_for.as_deref() == Some(wait.as_str()))?;
    // Copying may take days, and has an alert of its own if it stops.
    let is_copying = observed.brokers.as_ref().is_ok_and(|view| {
        view.moving() > 0 || view.brokers.values().any(|broker| broker.is_active && !broker.is_caught_up)
    });
    if is_copying || observed.now.duration_since(since) < WAIT_TIMEOUT {
        return None;
    }
    let message = format!("{} has waited since {since}: {} ({})", step.kind, remedy(wait)?, step.message);
    Some(RefusalReason::NoProgress.with(message))
}

/// `None` for a wait that was asked for, or whose length depends on the amount of data.
const fn remedy(wait: WaitReason) -> Option<&'static str> {
    Some(match wait {
        WaitReason::Paused | WaitReason::Moving | WaitReason::ClientRefresh => return None,
        WaitReason::PodStopping | WaitReason::PodMissing | WaitReason::Scheduling => {
            "check the Events of the pods and of the StatefulSet"
        }
        WaitReason::BrokersUnreachable => "let the operator reach port 9092 of the brokers",
        WaitReason::BrokerNotBack
        | WaitReason::LeadersNotBack
        | WaitReason::OtherPermit
        | WaitReason::Quorum
        | WaitReason::NotEnoughInSync => "follow the advice of `ottla cluster health`",
        WaitReason::SingleReplica => "add replicas, or set spec.rollout.singleReplica",
        WaitReason::ReplicationFactor
        | WaitReason::Placement
        | WaitReason::ZoneTolerance
        | WaitReason::Space => "restore spec.replicas",
        WaitReason::Bucket => "remove the cause of the condition BucketProblem",
        WaitReason::Refused => "remove the cause, or revert the change",
        WaitReason::AddressPending => "check the Events of the listener's Services and routes",
        WaitReason::CertificatePending => "provide the Secret, or check the Events of its Certificate",
        WaitReason::CertificateReload => "check the broker's log",
        WaitReason::Expansion => "check the Events of the claims, or revert spec.storage.size",
    })
}
