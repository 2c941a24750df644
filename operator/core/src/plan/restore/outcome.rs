//! Turns the brokers' responses into a `status.restore` of bounded size.

use crate::cluster::{RestoreMode, RestorePhase, RestorePlanStatus, RestoreStatus, RestoredTopicStatus};
use crate::conditions::MESSAGE_CHARS;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use ottla_types::TimestampMs;
use ottla_types::tier::{RestorePlan, RestoreState, RestoredTopic};

const MAX_TOPICS: usize = 50;
const MAX_WARNINGS: usize = 20;
const SOURCE_IS_RUNNING: &str = "the cluster that owns the bucket is still running; set spec.tieredStorage.restore.mode \
                                 to Drill, or stop that cluster and set the mode to Preview and then back";

impl RestoreStatus {
    /// The status after [`super::RestoreStep::Run`].
    #[must_use]
    pub fn after_run(&self, response: Result<RestoreState, String>, now: Timestamp) -> Self {
        let phase =
            if self.mode == RestoreMode::Preview { RestorePhase::Planned } else { RestorePhase::Restored };
        let ended = Self { phase, ended_at: Some(Time(now)), error: None, ..self.clone() };
        match response {
            Ok(RestoreState::Running {}) => self.clone(),
            Ok(RestoreState::Finished(plan)) => {
                Self { source: Some(plan.source.clone()), plan: Some(summarize(plan)), ..ended }
            }
            // The Cluster may have been recreated on its old volumes, so a pause of retention can have another cause.
            Ok(RestoreState::AlreadyRestored { source }) => {
                Self { source: Some(source), cleanup_resumed: true, ..ended }
            }
            Ok(RestoreState::SourceIsRunning {}) => {
                Self { phase: RestorePhase::Refused, error: Some(SOURCE_IS_RUNNING.to_owned()), ..ended }
            }
            Ok(RestoreState::NotNeeded {}) => Self { phase: RestorePhase::NotNeeded, ..ended },
            Err(error) => Self { phase: RestorePhase::Failed, error: Some(shorten(&error)), ..ended },
        }
    }

    /// The status after [`super::RestoreStep::TakeOver`].
    #[must_use]
    pub fn after_take_over(&self, response: Result<(), String>) -> Self {
        match response {
            Ok(()) => Self { phase: RestorePhase::Restored, ..self.clone() },
            Err(error) => Self { error: Some(shorten(&error)), ..self.clone() },
        }
    }
}

fn summarize(mut plan: RestorePlan) -> RestorePlanStatus {
    plan.topics.sort_by_key(|topic| (!topic.is_tiered, topic.complete_until));
    let tiered = plan.topics.iter().filter(|topic| topic.is_tiered).count();
    let others = plan.topics.len() - tiered;
    RestorePlanStatus {
        summary: format!(
            "{tiered} topics with their records, {others} without, {} ACLs and {} groups",
            plan.acls, plan.groups
        ),
        metadata_time: time(plan.metadata_time),
        moment: plan.moment.and_then(time),
        topics: plan.topics.into_iter().take(MAX_TOPICS).map(topic).collect(),
        warnings: plan.warnings.iter().take(MAX_WARNINGS).map(|warning| shorten(warning)).collect(),
    }
}

fn topic(topic: RestoredTopic) -> RestoredTopicStatus {
    let count = |offsets: u64| i64::try_from(offsets).unwrap_or(i64::MAX);
    RestoredTopicStatus {
        name: topic.name,
        tiered: topic.is_tiered,
        offsets: count(topic.offsets),
        complete_until: topic.complete_until.and_then(time),
        lost_offsets: topic.lost_offsets.map(count),
        retention_ms: topic.retention_ms,
        retention_bytes: topic.retention_bytes,
    }
}

fn time(timestamp: TimestampMs) -> Option<Time> {
    Timestamp::from_second(timestamp / 1000).ok().map(Time)
}

fn shorten(message: &str) -> String {
    message.chars().take(MESSAGE_CHARS).collect()
}
