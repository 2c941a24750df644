//! Decides when a redrive runs, and which letters it takes.
//!
//! The end of the dead-letter topic is stored before any job returns, so a job that fails again does not circle.

use super::{GroupsView, settings};
use crate::config::Properties;
use crate::group::{Group, RedrivePhase, RedriveStatus};

const KEPT_TOKENS: usize = 10;

/// The bounds of the next step of a redrive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RedriveStep {
    pub group_id: String,
    pub dead_letter_topic: String,
    pub topic_id: String,
    /// The end of the letters by partition. The first step has none, and only looks them up.
    pub end_offsets: Vec<i64>,
}

/// The result of a [`RedriveStep`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RedriveOutcome {
    Started {
        end_offsets: Vec<i64>,
    },
    Advanced {
        counts: RedriveCounts,
        is_complete: bool,
    },
    /// The step has to be repeated, for this reason.
    Postponed(String),
}

/// The amounts that one step adds to the [`RedriveStatus`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RedriveCounts {
    pub redriven: u64,
    pub skipped: u64,
}

impl RedriveStatus {
    /// Adds the outcome of a step.
    pub fn record(&mut self, step: &RedriveStep, outcome: RedriveOutcome) {
        self.message = None;
        match outcome {
            RedriveOutcome::Started { end_offsets } => {
                self.phase = RedrivePhase::Running;
                self.topic_id = Some(step.topic_id.clone());
                self.end_offsets = end_offsets;
            }
            RedriveOutcome::Advanced { counts, is_complete } => {
                self.add(counts);
                if is_complete {
                    self.phase = RedrivePhase::Completed;
                }
            }
            RedriveOutcome::Postponed(message) => self.explain(&message),
        }
    }

    const fn is_active(&self) -> bool {
        matches!(self.phase, RedrivePhase::Pending | RedrivePhase::Running)
    }

    const fn add(&mut self, counts: RedriveCounts) {
        self.redriven = self.redriven.saturating_add_unsigned(counts.redriven);
        self.skipped = self.skipped.saturating_add_unsigned(counts.skipped);
    }

    fn fail(&mut self, message: &str) {
        self.phase = RedrivePhase::Failed;
        self.explain(message);
    }

    fn explain(&mut self, message: &str) {
        self.message = Some(message.chars().take(crate::conditions::MESSAGE_CHARS).collect());
    }
}

/// The stored status, after a new token has replaced it or the loss of its token has cancelled it.
pub(super) fn requested(group: &Group) -> Option<RedriveStatus> {
    let stored = group.status.as_ref().and_then(|status| status.redrive.clone());
    if crate::decoding::spec_error(group).is_some() {
        return stored;
    }
    let token = group.spec.queue.as_ref().and_then(|queue| queue.redrive.as_ref());
    let used = stored.iter().flat_map(|last| std::iter::once(&last.token).chain(&last.earlier_tokens));
    let mut earlier_tokens: Vec<String> = used.cloned().collect();
    if let Some(token) = token.filter(|token| !earlier_tokens.contains(token)) {
        earlier_tokens.truncate(KEPT_TOKENS);
        return Some(RedriveStatus { token: token.clone(), earlier_tokens, ..RedriveStatus::default() });
    }
    let mut status = stored?;
    if status.is_active() && token != Some(&status.token) {
        status.phase = RedrivePhase::Cancelled;
        status.message = None;
    }
    Some(status)
}

/// Returns the next step for a ready Group, and fails a redrive that cannot have one.
pub(super) fn plan(
    group: &Group,
    wanted: &Properties,
    view: &GroupsView,
    status: &mut RedriveStatus,
) -> Option<RedriveStep> {
    if !status.is_active() {
        return None;
    }
    next_step(group, wanted, view, status).inspect_err(|message| status.fail(message)).ok()
}

fn next_step(
    group: &Group,
    wanted: &Properties,
    view: &GroupsView,
    status: &RedriveStatus,
) -> Result<RedriveStep, String> {
    let topic = settings::dead_letter_topic(wanted).and_then(|name| view.topics.ids.get_key_value(name));
    let (name, id) = topic.ok_or("the queue has no dead-letter topic")?;
    if status.topic_id.as_ref().is_some_and(|started| started != id) {
        return Err("the dead-letter topic was replaced during the redrive".to_owned());
    }
    Ok(RedriveStep {
        group_id: group.group_id().to_owned(),
        dead_letter_topic: name.clone(),
        topic_id: id.clone(),
        end_offsets: status.end_offsets.clone(),
    })
}
