//! The changes of mirror topics that a broker asks the controller for.

use ottla_metadata::Image;
use ottla_types::mirror::{Failure, Handover, Step, StopPoint, StopReason};
use ottla_types::{Offset, TimestampMs, TopicId};

#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Transition {
    Pause,
    Resume,
    Recover {
        truncate: bool,
    },
    Promote {
        quiet_period_ms: u64,
    },
    CancelPromotion,
    Stop,
    /// The source no longer has this topic.
    Fail(Failure),
    /// The source copies this topic back.
    Reversed,
    /// A drill has lasted so long that its topics must be compacted. Sent only at metadata version 8 or later.
    ResumeCompaction,
}

/// The result of [`crate::handover::check`].
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct HandoverChange {
    pub handover: Handover,
    /// The id and the step of each handover that had one of the topics at the time of the check.
    pub replaces: Vec<(u32, Step)>,
    pub topics: Vec<TopicId>,
    pub transition: Option<Transition>,
    pub stop_reasons: Vec<(TopicId, StopReason)>,
}

/// The part of a local topic that the source has too.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct SharedHistory {
    pub topic_id: TopicId,
    /// The time of the local topic's last stop, or 0. A delayed request must not undo a later one.
    pub stopped_ms: TimestampMs,
    pub generation: u32,
    /// The epochs are this cluster's. Further partitions share nothing.
    pub ends: Vec<StopPoint>,
    /// For each partition, the offset below which only this cluster has records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub starts: Vec<Offset>,
    /// The time at which the two topics parted.
    pub until_ms: TimestampMs,
    pub may_truncate: bool,
    /// If the truncation needs a consent: the end of each partition that the user has seen.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub consented_ends: Vec<Offset>,
}

impl SharedHistory {
    /// True if this undoes the topic's own stop, and false for a reversal.
    #[must_use]
    pub fn undoes_stop(&self, image: &Image) -> bool {
        let copy = image.mirror_topic(self.topic_id);
        copy.is_some_and(|copy| {
            copy.record.generation == self.generation && self.ends.iter().all(|end| end.source_epoch < 0)
        })
    }

    /// True if compaction cannot have removed a shared record in favour of a later one.
    #[must_use]
    pub fn keeps_shared_part(&self, image: &Image) -> bool {
        self.undoes_stop(image)
            && image.mirror_topic(self.topic_id).is_some_and(|copy| copy.record.is_compaction_held)
    }
}
