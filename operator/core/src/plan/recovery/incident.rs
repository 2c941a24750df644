//! Detects the incidents that may need a recovery, and gives each an id.
//!
//! The id derives from the Cluster's uid and the start of the incident. A request that stays in the spec, or
//! is copied to another Cluster together with the status, therefore matches no later incident.

use crate::cluster::{RecoveryAction, RecoveryPhase, RecoveryStatus};
use crate::objects::stable_hash;
use crate::observed::{BrokersView, Observed, PodView};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

/// A broker that cannot use its metadata log names this option of `ottla recover` in its last error.
const REJOIN_ADVICE: &str = "--rejoin";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Incident {
    NoQuorum,
    /// The quorum works, but this broker exits because of its own metadata log.
    UnusableMetadata(i32),
}

/// The current incident, with its stored status or else a new one.
pub(super) fn detect(observed: &Observed<'_>) -> Option<(Incident, RecoveryStatus)> {
    let spec = &observed.cluster.spec;
    // A recovery recreates pods, which would erase ephemeral volumes.
    if spec.hibernate || spec.storage.ephemeral {
        return None;
    }
    let stored = observed.cluster.status.as_ref().and_then(|status| status.recovery.as_ref());
    let stored_for =
        |incident| stored.filter(|stored| stored.incident == id(observed, incident, stored.since.0));
    let incident = match &observed.brokers {
        Ok(view) => Incident::UnusableMetadata(unusable_metadata(observed, view, stored)?),
        Err(_) if has_ready_majority(observed) => {
            // One failed request must not invalidate a plan that the administrator is reading.
            let incident = Incident::UnusableMetadata(stored?.plan.as_ref()?.broker);
            stored_for(incident).map(|_| incident)?
        }
        Err(_) if stored_for(Incident::NoQuorum).is_some() || has_tried(observed) => Incident::NoQuorum,
        Err(_) => return None,
    };
    let status = stored_for(incident).cloned().unwrap_or_else(|| RecoveryStatus {
        incident: id(observed, incident, observed.now),
        since: Time(observed.now),
        phase: RecoveryPhase::Waiting,
        volumes: Vec::new(),
        plan: None,
    });
    Some((incident, status))
}

fn id(observed: &Observed<'_>, incident: Incident, since: Timestamp) -> String {
    let broker = match incident {
        Incident::NoQuorum => -1,
        Incident::UnusableMetadata(broker) => broker,
    };
    let inputs = format!("{}/{broker}/{}", observed.cluster.uid().unwrap_or_default(), since.as_second());
    format!("incident-{}", stable_hash(inputs.as_bytes()))
}

/// With most voters ready, it is the operator that is cut off. A survivor stays ready without a quorum.
fn has_ready_majority(observed: &Observed<'_>) -> bool {
    let mut voters = observed.cluster.status.as_ref().map(|status| status.voters.clone()).unwrap_or_default();
    if voters.is_empty() {
        voters.extend(observed.members().wanted().map(|member| member.id));
    }
    let ready = voters.iter().filter(|id| observed.pods.get(id).is_some_and(|pod| pod.is_ready));
    ready.count() * 2 > voters.len()
}

/// True if brokers have had the chance to form a quorum. A new cluster needs all of them.
fn has_tried(observed: &Observed<'_>) -> bool {
    let has_started = |pod: &PodView| pod.is_running || pod.has_exited;
    if observed.is_founded() {
        observed.pods.values().any(has_started)
    } else {
        observed.members().wanted().all(|member| member.pod.is_some_and(has_started))
    }
}

fn unusable_metadata(
    observed: &Observed<'_>,
    view: &BrokersView,
    stored: Option<&RecoveryStatus>,
) -> Option<i32> {
    let executing = stored.filter(|stored| stored.phase == RecoveryPhase::Executing);
    let rejoining = executing
        .and_then(|stored| stored.plan.as_ref())
        .filter(|plan| plan.action == RecoveryAction::Rejoin)
        .map(|plan| plan.broker);
    let is_advised = |pod: &PodView| pod.problem.as_ref().is_some_and(|text| text.contains(REJOIN_ADVICE));
    let failing = observed.pods.iter().filter(|(_, pod)| is_advised(pod)).map(|(id, _)| *id);
    rejoining.into_iter().chain(failing).find(|id| !view.brokers.get(id).is_some_and(|one| one.is_active))
}
