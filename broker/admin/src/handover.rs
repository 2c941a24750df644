//! Puts the handovers of a mirror into words, and makes the changes at the source that the brokers ask for.

use crate::text::abbreviate;
use ottla_client::ClientError;
use ottla_client::mirror::{ExistingTopics, MirrorAction, Source};
use ottla_types::mirror::{Handover, HandoverRequest, Intent, SourceTask, Step};
use std::collections::BTreeMap;

/// Says what a handover does or waits for, as in `the move of orders drains`.
pub fn progress(handover: &Handover) -> String {
    let step = match handover.step {
        Step::CatchUp => "waits to catch up",
        Step::Fence => "waits for a caller to fence the source",
        Step::Drain => "drains",
        Step::Stop => "waits for its replicas",
        Step::Reverse => "waits for a caller to make the source a standby",
        Step::Test => "is under way, without a current copy",
        Step::Align => "compares the logs",
        Step::Unfence => "was cancelled, and the source may still be fenced",
        Step::Cancelled => "was cancelled",
        Step::Done => "is done",
    };
    let topics: Vec<_> = handover.topics.iter().cloned().collect();
    format!("the {} of {} {step}", handover.intent.name(), abbreviate(&topics))
}

/// Says how an unfinished handover continues.
pub fn next_action(mirror: &str, handover: &Handover) -> Option<String> {
    let promote = format!("ottla mirror promote {mirror} --topics TOPICS");
    let flag = if handover.intent == Intent::Switch { "--reverse" } else { "--fence-source" };
    Some(match handover.step {
        Step::CatchUp if handover.intent == Intent::Move && !handover.may_be_fenced => {
            format!("`{promote}` with its earlier flags continues it, and `--cancel` ends it")
        }
        Step::CatchUp | Step::Fence | Step::Reverse => {
            format!("`{promote} {flag}` continues it, and `--cancel --fence-source` ends it")
        }
        Step::Unfence => format!("`{promote} --cancel --fence-source` lifts the fence"),
        Step::Test => format!(
            "`ottla mirror start {mirror} --topics TOPICS --truncate` ends it, and `stop --failover` keeps its records"
        ),
        Step::Drain | Step::Stop | Step::Align => "the brokers continue it".to_owned(),
        Step::Cancelled | Step::Done => return None,
    })
}

/// One line for each reason why the offsets do not show a loss.
pub fn unknown_loss(handover: &Handover) -> Vec<String> {
    let mut by_reason: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (topic, reason) in &handover.unknown_loss {
        by_reason.entry(reason).or_default().push(topic.clone());
    }
    by_reason
        .into_iter()
        .map(|(reason, topics)| format!("unknown loss: {}: {reason}", abbreviate(&topics)))
        .collect()
}

/// Performs a task, and notes that in `request`. Returns the source's warnings.
///
/// # Errors
/// Refuses [`SourceTask::CreateMirror`], for which only the caller has the settings.
pub async fn perform(
    source: &Source,
    task: &SourceTask,
    request: &mut HandoverRequest,
) -> Result<Vec<String>, ClientError> {
    let mut warnings = Vec::new();
    match task {
        SourceTask::CreateMirror { name, .. } => {
            return Err(ClientError::Misuse(format!("the source lacks mirror {name}")));
        }
        SourceTask::Fence { topics } => {
            source.fence(topics).await?;
            request.fenced.extend(topics.iter().cloned());
        }
        SourceTask::Unfence { topics } => {
            source.unfence(topics).await?;
            request.has_released_source = true;
        }
        SourceTask::Reverse { name, new_topics } => {
            let admin = source.admin();
            let start =
                MirrorAction::Start { topics: request.topics.clone(), existing: ExistingTopics::Align };
            warnings = admin.alter_mirror(name, start).await?.warnings;
            // A repeated pattern would bring back the topics that were deleted there after a stop.
            let started = admin.mirror(name).await?.started;
            let topics: Vec<_> =
                new_topics.iter().filter(|pattern| !started.contains(pattern)).cloned().collect();
            if !topics.is_empty() {
                admin
                    .alter_mirror(name, MirrorAction::Start { topics, existing: ExistingTopics::Keep })
                    .await?;
            }
            request.has_released_source = true;
        }
    }
    Ok(warnings)
}
