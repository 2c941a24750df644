//! Plans the recovery of a cluster whose volumes were lost or restored.
//!
//! Invariants: no broker is stopped unless the spec names the current incident, and no volume is changed
//! unless it also names the current plan. A new quorum is proposed only after every volume was inspected with
//! its broker stopped, so no member of the old quorum can still be running.

mod incident;
mod proposal;

use super::comeback::{self, Comeback};
use super::size::Size;
use super::{Disruption, Operation, OperationKind, Plan, WaitReason, deleted_claims};
use crate::cluster::{Recovery, RecoveryPhase, RecoveryPlan, RecoveryStatus};
use crate::objects::RecoveryTask;
use crate::observed::{Observed, PodView};
use crate::status::RefusalReason;
use incident::Incident;
use k8s_openapi::jiff::SignedDuration;

/// The time that brokers get to form a quorum before the Cluster is reported as stalled.
const QUORUM_TIMEOUT: SignedDuration = SignedDuration::from_secs(30);

/// The incident to report while the spec is not applied. Incidents begin and end then too.
pub(super) fn status(observed: &Observed<'_>) -> Option<RecoveryStatus> {
    incident::detect(observed).map(|(_, status)| status)
}

pub(super) fn plan(observed: &Observed<'_>, size: &Size, plan: &mut Plan) {
    let task = incident::detect(observed).and_then(|(incident, status)| {
        let request = observed.cluster.spec.recovery.as_ref().filter(|one| one.incident == status.incident);
        let mut planner = Planner { observed, size, status, plan };
        let task = match (incident, request) {
            (Incident::UnusableMetadata(broker), _) => planner.rejoin(broker, request),
            (Incident::NoQuorum, Some(request)) => Some(planner.new_quorum(request)),
            (Incident::NoQuorum, None) => {
                planner.await_request();
                None
            }
        };
        planner.plan.recovery = Some(planner.status);
        task
    });
    plan.shapes.values_mut().for_each(|shape| shape.recovery.clone_from(&task));
    let is_template_current = plan.shapes.iter().all(|(pool, shape)| {
        observed
            .sets
            .get(pool)
            .is_some_and(|set| set.is_active() && set.hash == shape.hash && set.recovery == task)
    });
    let due = outdated_pods(observed, task.as_ref(), plan, size);
    if due.is_empty() || observed.cluster.spec.hibernate {
        return;
    }
    // A recovery needs every one of these pods to be new, so stopping only some would achieve nothing.
    let at_risk: Vec<i32> =
        due.iter().copied().filter(|id| deleted_claims::is_at_risk(observed, *id)).collect();
    if !at_risk.is_empty() {
        plan.recovery_blocked = Some(RefusalReason::RecoveryBlocked.with(format!(
            "a recovery recreates pods, which would release the volumes of the deleted claims {}; retain those \
             volumes and bind them to new claims, or delete their pods to give them up",
            deleted_claims::names(observed, &at_risk)
        )));
        return;
    }
    let message = "starting the brokers that waited for a recovery".to_owned();
    plan.report(Operation::new(OperationKind::Recovery, None, None, message, due.len()));
    let comebacks: Vec<Comeback> = due.iter().map(|broker| comeback::ask(observed, *broker, plan)).collect();
    if comebacks.contains(&Comeback::OnNewVolume) {
        let message = "a recovery needs the volumes that spec.podTemplate leaves behind; revert it for now";
        plan.recovery_blocked = Some(RefusalReason::RecoveryBlocked.with(message));
    }
    if is_template_current && comebacks.iter().all(|comeback| *comeback == Comeback::WithData) {
        plan.disruption = Some(Disruption::Recreate(due));
    }
}

/// The brokers whose pods have to be recreated now, to begin `task` or to abandon an earlier one.
fn outdated_pods(observed: &Observed<'_>, task: Option<&RecoveryTask>, plan: &Plan, size: &Size) -> Vec<i32> {
    let is_current = |id: i32, pod: &PodView| {
        pod.recovery.as_ref() == task && pod.hash.as_ref() == plan.shape_of(id).map(|shape| &shape.hash)
    };
    let is_waiting =
        |id| observed.pods.get(&id).is_some_and(|pod| is_current(id, pod) && pod.volume_report.is_some());
    let is_due = |id: i32, pod: &PodView| match (task, &pod.recovery) {
        // The survivor is last, so that the others can offer their logs as soon as it elects leaders.
        (Some(RecoveryTask::NewQuorum { broker, .. }), _) if *broker == id => {
            !is_current(id, pod) && size.planned().all(|other| other == id || is_waiting(other))
        }
        (Some(RecoveryTask::Rejoin { broker, .. }), _) if *broker == id => !is_current(id, pod),
        (Some(RecoveryTask::Inspect { .. } | RecoveryTask::NewQuorum { .. }), _) => !is_current(id, pod),
        (_, None) => false,
        (_, Some(RecoveryTask::Inspect { .. })) => true,
        (_, Some(_)) => !pod.is_running && (observed.brokers.is_err() || pod.problem.is_some()),
    };
    let pods = observed.pods.iter().filter(|(id, pod)| !pod.is_terminating && is_due(**id, pod));
    pods.map(|(id, _)| *id).collect()
}

struct Planner<'a> {
    observed: &'a Observed<'a>,
    size: &'a Size,
    status: RecoveryStatus,
    plan: &'a mut Plan,
}

impl Planner<'_> {
    fn await_request(&mut self) {
        (self.status.phase, self.status.plan) = (RecoveryPhase::Waiting, None);
        self.status.volumes.clear();
        if self.observed.now.duration_since(self.status.since.0) < QUORUM_TIMEOUT {
            return;
        }
        let message = format!(
            "the brokers have no metadata quorum. If they are only down or starting, no recovery is needed. If \
             volumes were lost or restored, keep the remaining ones and set spec.recovery.incident to {}: this \
             stops the brokers and shows a plan, but changes no data{}",
            self.status.incident,
            self.problem(self.size.planned())
        );
        self.stall(RefusalReason::NoQuorum, message);
    }

    fn new_quorum(&mut self, request: &Recovery) -> RecoveryTask {
        let backup = request.metadata_backup.clone();
        let inspection = RecoveryTask::Inspect { incident: request.incident.clone(), backup: backup.clone() };
        let propose = |status: &RecoveryStatus| {
            proposal::new_quorum(&status.incident, request.metadata_backup.as_deref(), &status.volumes)
        };
        let is_accepted = |proposed: &RecoveryPlan| request.accept_plan.as_ref() == Some(&proposed.id);
        // The execution replaces the pods that reported, so it continues from the stored reports.
        let is_executing = self.status.phase == RecoveryPhase::Executing
            && propose(&self.status).is_ok_and(|proposed| is_accepted(&proposed));
        if !is_executing && !self.collect_reports(&inspection) {
            return inspection;
        }
        match propose(&self.status) {
            Err(message) => self.stall(RefusalReason::RecoveryBlocked, message),
            Ok(proposed) if is_accepted(&proposed) => {
                let (cluster, broker) = (self.observed.cluster, proposed.broker);
                let survivor = self.status.volumes.iter().find(|volume| volume.broker == broker);
                let fingerprint = survivor.map(|volume| volume.fingerprint()).unwrap_or_default();
                let address = cluster.broker_address(broker);
                let has_other_logs =
                    self.status.volumes.iter().any(|one| one.broker != broker && one.logs > 0);
                let plan = self.execute(proposed);
                return RecoveryTask::NewQuorum {
                    plan,
                    broker,
                    fingerprint,
                    address,
                    backup,
                    has_other_logs,
                };
            }
            Ok(proposed) => {
                let RecoveryPlan { id, summary, .. } = &proposed;
                let message = format!(
                    "all brokers are stopped. Remove spec.recovery to start them unchanged, or set \
                     spec.recovery.acceptPlan to {id} to accept this plan: {summary}"
                );
                self.stall(RefusalReason::RecoveryPlanned, message);
                (self.status.phase, self.status.plan) = (RecoveryPhase::Planned, Some(proposed));
            }
        }
        inspection
    }

    /// Copies the pods' reports to the status. Returns true if every volume has one.
    fn collect_reports(&mut self, inspection: &RecoveryTask) -> bool {
        let pods = &self.observed.pods;
        let report = |id: i32| {
            let pod = pods.get(&id).filter(|pod| !pod.is_terminating)?;
            pod.volume_report.clone().filter(|_| pod.recovery.as_ref() == Some(inspection))
        };
        (self.status.phase, self.status.plan) = (RecoveryPhase::Inspecting, None);
        self.status.volumes = self.size.planned().filter_map(report).collect();
        let missing: Vec<i32> = self.size.planned().filter(|id| report(*id).is_none()).collect();
        let Some(&broker) = missing.first() else { return true };
        let message = format!(
            "waiting for new pods to inspect the volumes of brokers {missing:?}{}",
            self.problem(missing.iter().copied())
        );
        let wait = Some(WaitReason::PodMissing);
        self.plan.report(Operation::new(OperationKind::Recovery, Some(broker), wait, message, missing.len()));
        false
    }

    fn rejoin(&mut self, broker: i32, request: Option<&Recovery>) -> Option<RecoveryTask> {
        let proposed = proposal::rejoin(&self.status.incident, broker);
        if request.is_some_and(|request| request.accept_plan.as_ref() == Some(&proposed.id)) {
            return Some(RecoveryTask::Rejoin { plan: self.execute(proposed), broker });
        }
        let message = format!(
            "broker {broker} cannot join the quorum with its metadata log. Set spec.recovery.incident to {} and \
             spec.recovery.acceptPlan to {} to accept this plan: {}",
            self.status.incident, proposed.id, proposed.summary
        );
        self.stall(RefusalReason::RecoveryPlanned, message);
        (self.status.phase, self.status.plan) = (RecoveryPhase::Planned, Some(proposed));
        None
    }

    /// Reports the execution of a plan, and returns its id.
    fn execute(&mut self, accepted: RecoveryPlan) -> String {
        let (id, broker) = (accepted.id.clone(), accepted.broker);
        let message = format!("executing {id} on broker {broker}{}", self.problem(self.size.planned()));
        let wait = Some(WaitReason::BrokerNotBack);
        self.plan.report(Operation::new(OperationKind::Recovery, Some(broker), wait, message, 1));
        (self.status.phase, self.status.plan) = (RecoveryPhase::Executing, Some(accepted));
        id
    }

    fn stall(&mut self, reason: RefusalReason, message: String) {
        self.plan.recovery_blocked = Some(reason.with(message));
    }

    /// The first problem among the pods of `brokers`, as the end of a message.
    fn problem(&self, brokers: impl Iterator<Item = i32>) -> String {
        let mut pods = brokers.filter_map(|id| self.observed.pods.get(&id));
        pods.find_map(|pod| Some(format!("; {}: {}", pod.name, pod.problem.as_ref()?))).unwrap_or_default()
    }
}
