//! A handover changes which of two clusters accepts the writes of some topics.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The numbers are stored in the metadata.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Intent {
    /// The topics become writable here without loss.
    #[default]
    Move = 0,
    /// A move, after which the source copies the topics back.
    Switch = 1,
    /// The topics become writable for a test, while the source stays in use.
    Drill = 2,
    /// The topics become writable at once, and replace the source's.
    Failover = 3,
    /// Writable topics become copies.
    Failback = 4,
}

impl Intent {
    pub const ALL: [Self; 5] = [Self::Move, Self::Switch, Self::Drill, Self::Failover, Self::Failback];

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Move => "move",
            Self::Switch => "switch",
            Self::Drill => "drill",
            Self::Failover => "failover",
            Self::Failback => "failback",
        }
    }
}

/// The numbers are stored in the metadata.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// A fence would stop the producers for too long, or a drain could skip the oldest jobs of a queue.
    #[default]
    CatchUp = 0,
    Fence = 1,
    /// The brokers copy the last records, and the last positions of groups and queues.
    Drain = 2,
    /// The replicas agree on the end of each log.
    Stop = 3,
    Reverse = 4,
    /// The topics of a drill are writable.
    Test = 5,
    /// The leaders compare formerly writable logs with the source's.
    Align = 6,
    /// The handover was cancelled, and the source may still be fenced.
    Unfence = 7,
    Cancelled = 8,
    Done = 9,
}

impl Step {
    pub const ALL: [Self; 10] = [
        Self::CatchUp,
        Self::Fence,
        Self::Drain,
        Self::Stop,
        Self::Reverse,
        Self::Test,
        Self::Align,
        Self::Unfence,
        Self::Cancelled,
        Self::Done,
    ];

    #[must_use]
    pub const fn is_final(self) -> bool {
        matches!(self, Self::Cancelled | Self::Done)
    }

    /// True for a step that changes the source, for which the brokers have no credentials.
    #[must_use]
    pub const fn needs_caller(self) -> bool {
        matches!(self, Self::Fence | Self::Reverse | Self::Unfence)
    }
}

/// Says why a copy became writable. The numbers are stored in the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StopReason {
    Promotion = 1,
    Failover = 2,
    Drill = 3,
    /// A stop that named no intent, while the source answered.
    PresumedDrill = 4,
    /// The topic stays writable, but nobody has given up the source. Both clusters may be in use.
    Kept = 5,
}

impl StopReason {
    pub const ALL: [Self; 5] =
        [Self::Promotion, Self::Failover, Self::Drill, Self::PresumedDrill, Self::Kept];

    #[must_use]
    pub const fn is_drill(self) -> bool {
        matches!(self, Self::Drill | Self::PresumedDrill)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Handover {
    pub id: u32,
    pub intent: Intent,
    pub step: Step,
    /// The time at which the step began.
    pub step_ms: i64,
    /// A topic belongs only to its latest handover.
    pub topics: BTreeSet<String>,
    /// The first of the source's consumer groups and share groups that read the topics.
    pub groups: Vec<String>,
    pub queues: Vec<String>,
    /// A caller was asked to fence the source.
    pub may_be_fenced: bool,
    /// A caller has confirmed the fence of all topics.
    pub is_fenced: bool,
    /// The source's topics whose loss the offsets do not show, each with the reason.
    pub unknown_loss: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HandoverMode {
    /// A dry run, which changes nothing.
    #[default]
    Check,
    Run,
    /// Ends a move or a switch.
    Cancel,
}

/// Takes a handover as far as the brokers can. A caller repeats the request after each [`SourceTask`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HandoverRequest {
    pub mode: HandoverMode,
    /// `None` is a drill if the source answers, and otherwise a failover.
    pub intent: Option<Intent>,
    /// Regular expressions, each of which must match a topic of the mirror.
    pub topics: Vec<String>,
    pub quiet_period_ms: u64,
    /// The caller can set and lift the source's fence. A switch implies this.
    pub fence_source: bool,
    /// A move keeps the topics that a stop has made writable.
    pub accept_stopped: bool,
    /// The caller has begun this handover, and must not begin it again if another has cancelled it.
    pub has_begun: bool,
    /// The topics that this caller has fenced.
    pub fenced: BTreeSet<String>,
    /// This caller has performed [`SourceTask::Unfence`] or [`SourceTask::Reverse`].
    pub has_released_source: bool,
}

/// A change at the source. The caller makes it with credentials that the brokers never see.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SourceTask {
    Fence {
        topics: Vec<String>,
    },
    Unfence {
        topics: Vec<String>,
    },
    /// Creates the source's mirror of this cluster.
    CreateMirror {
        name: String,
        cluster_id: String,
    },
    /// Starts the request's topics in that mirror, and then those of `new_topics` that it has not started.
    Reverse {
        name: String,
        new_topics: Vec<String>,
    },
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HandoverReport {
    /// The handover, with all topics that the request applies to.
    pub handover: Handover,
    /// The request has reached the controller.
    pub has_begun: bool,
    /// If there is one, nothing was changed.
    pub blockers: Vec<String>,
    /// Everything that is lost, left behind, or was not compared.
    pub warnings: Vec<String>,
    /// The condition after which a repeated request gets further.
    pub waiting_for: Option<String>,
    pub source_task: Option<SourceTask>,
}
