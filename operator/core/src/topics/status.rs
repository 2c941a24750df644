//! Computes the status and the conditions of a Topic.

use super::plan_topic::TopicView;
use crate::conditions;
use crate::observed::PartitionView;
use crate::topic::{Topic, TopicPartitions, TopicStatus};

/// The reasons of a Topic's conditions, which `docs/troubleshoot/kubernetes.md` explains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    Ready,
    Creating,
    Changing,
    Moving,
    ClusterMissing,
    ClusterUnreachable,
    Paused,
    Conflict,
    Exists,
    Missing,
    Replaced,
    PartitionsCannotShrink,
    InvalidConfig,
    NoPlacement,
    Deleting,
    Offline,
    Refused,
    Invalid,
    NotAllowed,
    LimitExceeded,
    Mirrored,
}

impl Reason {
    /// True if only an administrator can end the state.
    const fn is_stalled(self) -> bool {
        matches!(
            self,
            Self::Conflict
                | Self::Exists
                | Self::Missing
                | Self::Replaced
                | Self::PartitionsCannotShrink
                | Self::InvalidConfig
                | Self::Invalid
                | Self::NotAllowed
                | Self::LimitExceeded
        )
    }

    /// The reason as it appears in conditions.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "Ready",
            Self::Creating => "Creating",
            Self::Changing => "Changing",
            Self::Moving => "Moving",
            Self::ClusterMissing => "ClusterMissing",
            Self::ClusterUnreachable => "ClusterUnreachable",
            Self::Paused => "Paused",
            Self::Conflict => "Conflict",
            Self::Exists => "Exists",
            Self::Missing => "Missing",
            Self::Replaced => "Replaced",
            Self::PartitionsCannotShrink => "PartitionsCannotShrink",
            Self::InvalidConfig => "InvalidConfig",
            Self::NoPlacement => "NoPlacement",
            Self::Deleting => "Deleting",
            Self::Offline => "Offline",
            Self::Refused => "Refused",
            Self::Invalid => "Invalid",
            Self::NotAllowed => "NotAllowed",
            Self::LimitExceeded => "LimitExceeded",
            Self::Mirrored => "Mirrored",
        }
    }

    /// True if the state resolves without an administrator's intervention.
    const fn is_progress(self) -> bool {
        matches!(self, Self::Creating | Self::Changing | Self::Moving | Self::Deleting)
    }
}

/// Updates `status` with the observed partitions and the given reason.
pub(super) fn with(
    view: &TopicView<'_>,
    mut status: TopicStatus,
    reason: Reason,
    message: &str,
) -> TopicStatus {
    let generation = view.topic.metadata.generation;
    status.observed_generation = generation;
    status.topic_name = Some(view.topic.topic_name().to_owned());
    if !view.partitions.is_empty() {
        status.partitions = Some(summary(view.partitions));
    }
    set(&mut status, generation, reason, message);
    status
}

fn set(status: &mut TopicStatus, generation: Option<i64>, reason: Reason, message: &str) {
    let is_ready = reason == Reason::Ready;
    conditions::set(&mut status.conditions, "Ready", is_ready, reason.as_str(), message, generation);
    conditions::set_or_remove(
        &mut status.conditions,
        "Stalled",
        reason.is_stalled(),
        reason.as_str(),
        message,
        generation,
    );
    let progress = if reason.is_progress() { reason.as_str() } else { "Done" };
    let message = if reason.is_progress() { message } else { "" };
    conditions::set(
        &mut status.conditions,
        "Progressing",
        reason.is_progress(),
        progress,
        message,
        generation,
    );
}

/// The status of a Topic after a change was refused.
#[must_use]
pub fn failed(topic: &Topic, message: &str) -> TopicStatus {
    let mut status = topic.status.clone().unwrap_or_default();
    status.observed_generation = topic.metadata.generation;
    let is_mirrored = message.contains("POLICY_VIOLATION") && message.contains("mirror ");
    let reason = if is_mirrored { Reason::Mirrored } else { Reason::Refused };
    set(&mut status, topic.metadata.generation, reason, message);
    status
}

/// True if the Topic waits for a mirror.
#[must_use]
pub fn is_mirrored(status: &TopicStatus) -> bool {
    conditions::find(&status.conditions, "Ready").is_some_and(|it| it.reason == Reason::Mirrored.as_str())
}

/// True if the Topic waits only for reassignments, as it does during a drain or a rebalancing.
#[must_use]
pub fn is_moving(status: &TopicStatus) -> bool {
    conditions::find(&status.conditions, "Ready").is_some_and(|it| it.reason == Reason::Moving.as_str())
}

/// True if the Topic was ready at its current generation when it was last reconciled.
#[must_use]
pub fn is_up_to_date(topic: &Topic) -> bool {
    topic.status.as_ref().is_some_and(|status| {
        status.observed_generation == topic.metadata.generation
            && conditions::is_true(&status.conditions, "Ready")
    })
}

fn summary(partitions: &[&PartitionView]) -> TopicPartitions {
    let count = |is: &dyn Fn(&PartitionView) -> bool| {
        i32::try_from(partitions.iter().filter(|partition| is(partition)).count()).unwrap_or(i32::MAX)
    };
    let fewest = partitions.iter().map(|partition| partition.replicas.len()).min().unwrap_or(0);
    TopicPartitions {
        count: count(&|_| true),
        replication_factor: i32::try_from(fewest).unwrap_or(i32::MAX),
        under_replicated: count(&|partition| partition.is_under_replicated()),
        offline: count(&|partition| partition.leader < 0),
        moving: count(&|partition| partition.is_moving),
    }
}
