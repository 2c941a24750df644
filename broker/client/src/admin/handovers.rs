//! Submits a handover, also to the brokers of 0.4.0, which know only single actions.

use super::Admin;
use super::control::unexpected;
use crate::ClientError;
use crate::mirror::{Altered, Patterns};
use ottla_protocol::cluster_admin::{AdminRequest, AdminResponse};
use ottla_types::ErrorCode;
use ottla_types::mirror::{
    HandoverMode, HandoverReport, HandoverRequest, Intent, MirrorAction, MirrorRequest, MirrorResponse,
    MirrorState, SourceTask, Step, TopicStatus,
};

const OLD_BROKERS: &str = "the brokers run 0.4.0, so each partition gets a transaction marker, and only a switch \
                           checks groups and queues; upgrade them first if you can";

impl Admin {
    /// Returns a refusal as the report's blockers.
    pub async fn hand_over(
        &self,
        mirror: &str,
        request: &HandoverRequest,
    ) -> Result<HandoverReport, ClientError> {
        let what = format!("mirror {mirror}");
        let body = MirrorRequest::HandOver { name: mirror.to_owned(), request: request.clone() };
        match self.control_if_known(&what, &AdminRequest::Mirror(body)).await? {
            Some(AdminResponse::Mirror(MirrorResponse::Handover(report))) => Ok(*report),
            Some(other) => Err(unexpected(&what, &other)),
            None => self.hand_over_by_actions(mirror, request).await,
        }
    }

    /// False if the steps of such a handover are left to the caller, because a broker runs 0.4.0.
    pub async fn knows_handovers(&self, intent: Option<Intent>) -> Result<bool, ClientError> {
        // This is a dry run, and no mirror has the empty name.
        let probe = MirrorRequest::HandOver {
            name: String::new(),
            request: HandoverRequest { intent, ..HandoverRequest::default() },
        };
        match self.control_if_known("a handover", &AdminRequest::Mirror(probe)).await {
            Err(error) if error.code() == Some(ErrorCode::ResourceNotFound) => Ok(true),
            response => Ok(response?.is_some()),
        }
    }

    async fn hand_over_by_actions(
        &self,
        mirror: &str,
        request: &HandoverRequest,
    ) -> Result<HandoverReport, ClientError> {
        let patterns = Patterns::new(&request.topics).map_err(ClientError::Misuse)?;
        let all = self.mirror(mirror).await?.topics;
        let selected: Vec<_> = all.iter().filter(|topic| patterns.matches(&topic.name)).collect();
        let mut report = HandoverReport::default();
        let topics = request.topics.clone();
        match (request.mode, request.intent) {
            (HandoverMode::Cancel, _) => {
                self.alter_mirror(mirror, MirrorAction::CancelPromotion { topics }).await?;
                let was_draining = |name: &str| {
                    all.iter().any(|old| old.name == name && old.state() == MirrorState::Draining)
                };
                let mut after = self.mirror(mirror).await?.topics;
                after.retain(|topic| {
                    topic.state() < MirrorState::Draining
                        && (patterns.matches(&topic.name) || was_draining(&topic.name))
                });
                cancelled(request, after.into_iter().map(|topic| topic.name).collect(), &mut report);
            }
            (HandoverMode::Run, None | Some(Intent::Drill | Intent::Failover)) => {
                report.warnings.push(OLD_BROKERS.to_owned());
                for topic in selected.iter().filter(|topic| topic.state() == MirrorState::Failed) {
                    let reason = "the copy has failed, and may have other records than the source";
                    report.handover.unknown_loss.insert(topic.name.clone(), reason.to_owned());
                }
                add(&mut report, self.alter_mirror(mirror, MirrorAction::Stop { topics }).await?);
                report.handover.step = Step::Stop;
            }
            (HandoverMode::Run, Some(Intent::Move)) => {
                report.warnings.push(OLD_BROKERS.to_owned());
                if may_drain(request, &selected, &mut report) {
                    let promote = MirrorAction::Promote { topics, quiet_period_ms: request.quiet_period_ms };
                    add(&mut report, self.alter_mirror(mirror, promote).await?);
                    let stopped =
                        selected.iter().filter(|topic| topic.state() == MirrorState::Stopped).count();
                    report.handover.step =
                        if stopped == report.handover.topics.len() { Step::Done } else { Step::Drain };
                    // The promotion may have found further topics at the source.
                    let topics: Vec<_> =
                        report.handover.topics.difference(&request.fenced).cloned().collect();
                    if request.fence_source && !topics.is_empty() {
                        report.source_task = Some(SourceTask::Fence { topics });
                    }
                }
            }
            _ => {
                report.blockers.push("a broker runs 0.4.0, which cannot do this; upgrade it first".to_owned())
            }
        }
        Ok(report)
    }
}

fn add(report: &mut HandoverReport, altered: Altered) {
    report.handover.topics.extend(altered.topics);
    report.warnings.extend(altered.warnings);
}

fn cancelled(request: &HandoverRequest, topics: Vec<String>, report: &mut HandoverReport) {
    report.handover.step = Step::Cancelled;
    report.handover.topics.extend(topics.clone());
    if topics.is_empty() {
        report.blockers.push("the topics are already promoted".to_owned());
    } else if request.fence_source && !request.has_released_source {
        report.source_task = Some(SourceTask::Unfence { topics });
    }
}

/// The checks that 0.4.0 leaves to its callers.
fn may_drain(request: &HandoverRequest, topics: &[&TopicStatus], report: &mut HandoverReport) -> bool {
    if let Some(stopped) = topics.iter().find(|topic| topic.has_failed_over && !request.accept_stopped) {
        report.blockers.push(format!(
            "stopped without a promotion: {}; end its drill, or add --accept-stopped",
            stopped.name
        ));
        return false;
    }
    if let Some(stuck) = topics.iter().find(|topic| topic.state() < MirrorState::Mirroring) {
        report.blockers.push(format!("topic {} is {} and cannot drain", stuck.name, stuck.state()));
        return false;
    }
    if !request.fence_source || topics.iter().all(|topic| request.fenced.contains(&topic.name)) {
        return true;
    }
    report.waiting_for = topics.iter().find_map(|topic| topic.delay());
    if report.waiting_for.is_none() {
        let unfenced =
            topics.iter().map(|topic| topic.name.clone()).filter(|name| !request.fenced.contains(name));
        report.source_task = Some(SourceTask::Fence { topics: unfenced.collect() });
    }
    false
}
