//! Decides which records the declared queues keep from retention, and when a topic has no room for more of them.
//!
//! A hold begins at offset 0, and moves only when the coordinator of its progress reports another offset. Whatever is
//! unknown therefore keeps records.

use super::config::{declared_topics, group_value, groups_with};
use ottla_metadata::{Image, StaticSettings};
use ottla_types::Offset;
use ottla_types::share::{DEAD_LETTER_TOPIC, TOPICS};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const GIB: u64 = 1 << 30;
/// `ottla queue create` of 0.5.0 wrote this `ottla.retention.unfinished.bytes`, so it is nobody's choice of a limit.
const FORMER_DEFAULT_BYTES: u64 = GIB;

/// The need of a declared queue for the records of one topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Hold {
    /// The queue's start offset ends the need.
    Jobs(Arc<str>),
    /// The start offset of the queue's [`super::DeadJobs`] ends the need.
    Letters(Arc<str>),
}

impl Hold {
    #[must_use]
    pub const fn queue(&self) -> &Arc<str> {
        match self {
            Self::Jobs(queue) | Self::Letters(queue) => queue,
        }
    }
}

/// The holds of all declared queues, by the name of the topic, which need not exist.
#[must_use]
pub fn by_topic(image: &Image, file: &StaticSettings) -> BTreeMap<String, BTreeSet<Hold>> {
    let mut holds = BTreeMap::<_, BTreeSet<_>>::new();
    for name in groups_with(image, TOPICS) {
        let queue = Arc::<str>::from(name);
        for topic in declared_topics(image, name) {
            holds.entry(topic.to_owned()).or_default().insert(Hold::Jobs(queue.clone()));
        }
        let letters = group_value(image, file, name, DEAD_LETTER_TOPIC);
        // Letters that the queue reads itself are its jobs.
        if !letters.is_empty() && declared_topics(image, name).all(|topic| topic != letters) {
            holds.entry(letters).or_default().insert(Hold::Letters(queue));
        }
    }
    holds
}

/// The holds that apply to a topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicHolds {
    pub holds: BTreeSet<Hold>,
    /// There are holds, and `ottla.retention.unfinished.bytes` does not limit them.
    pub is_unlimited: bool,
}

impl TopicHolds {
    /// `own_limit_bytes` is the topic's `ottla.retention.unfinished.bytes`, if it sets one.
    #[must_use]
    pub fn new(declared: Option<&BTreeSet<Hold>>, own_limit_bytes: Option<u64>) -> Self {
        let Some(holds) = declared.filter(|_| own_limit_bytes != Some(0)) else { return Self::default() };
        let is_unlimited = own_limit_bytes.is_none_or(|bytes| bytes == FORMER_DEFAULT_BYTES);
        Self { holds: holds.clone(), is_unlimited }
    }
}

/// The first offset that each hold needs in one partition.
#[derive(Debug, Default)]
pub struct HeldOffsets {
    offsets: BTreeMap<Hold, Offset>,
    is_unlimited: bool,
}

impl HeldOffsets {
    pub fn apply(&mut self, topic: &TopicHolds) {
        self.is_unlimited = topic.is_unlimited;
        self.offsets.retain(|hold, _| topic.holds.contains(hold));
        for hold in &topic.holds {
            self.offsets.entry(hold.clone()).or_insert(0);
        }
    }

    /// Notes what a coordinator has reported. A hold that the topic does not have is ignored.
    pub fn report(&mut self, hold: &Hold, offset: Offset) {
        if let Some(held) = self.offsets.get_mut(hold) {
            *held = offset.max(0);
        }
    }

    /// The first offset that any hold needs, or `Offset::MAX`.
    #[must_use]
    pub fn first_needed(&self) -> Offset {
        self.offsets.values().copied().min().unwrap_or(Offset::MAX)
    }

    /// The holds that keep their records whatever their size is, each with its first offset.
    pub fn unlimited(&self) -> impl Iterator<Item = (&Hold, Offset)> {
        self.offsets.iter().filter(|_| self.is_unlimited).map(|(hold, offset)| (hold, *offset))
    }

    /// The offset from which neither retention nor compaction may remove any record.
    #[must_use]
    pub fn first_kept(&self) -> Option<Offset> {
        self.unlimited().map(|(_, offset)| offset).min()
    }
}

/// The space of the volume on which records are held.
#[derive(Debug, Clone, Copy)]
pub struct Space {
    pub free_bytes: u64,
    pub total_bytes: u64,
}

impl Space {
    /// True if a queue that keeps `held_bytes` of a topic here needs attention.
    #[must_use]
    pub fn is_much(self, held_bytes: u64) -> bool {
        held_bytes > (self.total_bytes / 10).min(GIB)
    }

    /// True if the volume is nearly full, and a partition that keeps `held_bytes` must leave the rest to others. A queue
    /// whose workers keep up holds too little for that.
    #[must_use]
    pub fn refuses(self, held_bytes: u64) -> bool {
        let is_nearly_full = self.free_bytes < (self.total_bytes / 10).min(5 * GIB);
        is_nearly_full && held_bytes > self.free_bytes / 64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn jobs(queue: &str) -> Hold {
        Hold::Jobs(queue.into())
    }

    fn topic(queues: &[&str], own_limit_bytes: Option<u64>) -> TopicHolds {
        TopicHolds::new(Some(&queues.iter().copied().map(jobs).collect()), own_limit_bytes)
    }

    #[test]
    fn only_a_limit_that_somebody_chose_restricts_a_hold() {
        let limits = [None, Some(GIB), Some(GIB - 1), Some(0)].map(|own_limit_bytes| {
            let mut held = HeldOffsets::default();
            held.apply(&topic(&["a"], own_limit_bytes));
            (held.first_needed(), held.first_kept())
        });
        assert_eq!(limits, [(0, Some(0)), (0, Some(0)), (0, None), (Offset::MAX, None)]);
    }

    #[test]
    fn a_queue_keeps_everything_until_its_progress_is_known() {
        let mut held = HeldOffsets::default();
        held.apply(&topic(&["a"], None));
        held.report(&jobs("a"), 7);
        held.report(&jobs("b"), 9);
        assert_eq!(held.first_kept(), Some(7));
        held.apply(&topic(&["a", "b"], None));
        assert_eq!(held.first_kept(), Some(0));
        held.report(&jobs("b"), 9);
        assert_eq!(held.first_kept(), Some(7));
        held.apply(&topic(&["b"], None));
        assert_eq!(held.first_kept(), Some(9));
        held.apply(&TopicHolds::new(None, None));
        assert_eq!(held.first_kept(), None);
    }

    #[test]
    fn only_a_backlog_on_a_nearly_full_volume_is_refused() {
        let space = |free_gib, total_gib| Space { free_bytes: free_gib * GIB, total_bytes: total_gib * GIB };
        assert!(!space(2, 20).refuses(18 * GIB));
        assert!(space(1, 20).refuses(GIB));
        assert!(!space(1, 20).refuses(1 << 20));
        assert!(!space(5, 1_000).refuses(900 * GIB));
        assert!(space(4, 1_000).refuses(GIB));
    }
}
