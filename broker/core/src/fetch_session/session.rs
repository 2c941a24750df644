//! The partitions of one session. The read order rotates so that no partition starves.

use ottla_types::{ErrorCode, LeaderEpoch, Offset, TopicId};
use std::any::Any;
use std::collections::HashMap;
use std::sync::Arc;

/// Fetch identifies a topic by id from version 13 on, and by name before.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum TopicRef {
    Id(TopicId),
    Name(Arc<str>),
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PartitionKey {
    pub topic: TopicRef,
    pub partition: i32,
}

impl PartitionKey {
    #[must_use]
    pub fn by_id(topic: TopicId, partition: i32) -> Self {
        Self { topic: TopicRef::Id(topic), partition }
    }

    pub fn by_name(topic: impl Into<Arc<str>>, partition: i32) -> Self {
        Self { topic: TopicRef::Name(topic.into()), partition }
    }
}

/// The fetch parameters of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchPartition {
    pub fetch_offset: Offset,
    /// The first offset of the fetching replica's log; -1 from consumers.
    pub log_start_offset: Offset,
    pub max_bytes: i32,
    /// The leader epoch known to the client, or `LeaderEpoch::NONE`.
    pub current_leader_epoch: LeaderEpoch,
    /// The epoch of the last record that the client fetched, or `LeaderEpoch::NONE`.
    pub last_fetched_epoch: LeaderEpoch,
}

/// The fields of a partition's response that decide whether an incremental response includes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionResponse {
    pub has_records: bool,
    pub high_watermark: Offset,
    pub log_start_offset: Offset,
    /// The response carries a preferred read replica, a diverging epoch or a new leader.
    pub has_redirect: bool,
    pub error: ErrorCode,
}

#[derive(Debug)]
struct Entry {
    key: PartitionKey,
    params: FetchPartition,
    /// The last value sent to the client, or -1 if none was sent.
    high_watermark: Offset,
    log_start_offset: Offset,
}

#[derive(Debug, Default)]
pub(super) struct Partitions {
    entries: Vec<Entry>,
    by_key: HashMap<PartitionKey, usize>,
    /// The index at which the next request starts reading.
    first: usize,
    progress: ResponseProgress,
    pub(super) attachment: Option<Box<dyn Any + Send + Sync>>,
}

/// The progress of the response that is being built.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum ResponseProgress {
    #[default]
    Empty,
    HasRecords,
    /// A partition had records that no longer fit into the response.
    Skipped,
}

impl Partitions {
    pub(super) fn new(partitions: Vec<(PartitionKey, FetchPartition)>) -> Self {
        let mut all = Self::default();
        all.entries.reserve_exact(partitions.len());
        for (key, params) in partitions {
            all.set(key, params);
        }
        all
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn check(&self) {
        assert_eq!(self.by_key.len(), self.len(), "a session contains a partition twice");
        assert!(self.first < self.len(), "a session starts reading beyond its partitions");
    }

    pub(super) fn contains(&self, key: &PartitionKey) -> bool {
        self.by_key.contains_key(key)
    }

    pub(super) fn get(&self, key: &PartitionKey) -> Option<(usize, &FetchPartition)> {
        let index = *self.by_key.get(key)?;
        Some((index, &self.entries[index].params))
    }

    pub(super) fn rank(&self, key: &PartitionKey) -> Option<usize> {
        self.by_key.get(key).map(|index| (index + self.len() - self.first) % self.len())
    }

    pub(super) fn at_rank(&self, rank: usize) -> (usize, &PartitionKey, &FetchPartition) {
        let index = (self.first + rank) % self.len();
        (index, &self.entries[index].key, &self.entries[index].params)
    }

    pub(super) fn begin_response(&mut self) {
        self.progress = ResponseProgress::Empty;
    }

    pub(super) fn set(&mut self, key: PartitionKey, params: FetchPartition) {
        match self.by_key.get(&key) {
            Some(&index) => self.entries[index].params = params,
            None => {
                self.by_key.insert(key.clone(), self.entries.len());
                self.entries.push(Entry { key, params, high_watermark: -1, log_start_offset: -1 });
            }
        }
    }

    pub(super) fn remove(&mut self, key: &PartitionKey) {
        let Some(index) = self.by_key.remove(key) else { return };
        self.entries.swap_remove(index);
        if let Some(moved) = self.entries.get(index) {
            self.by_key.insert(moved.key.clone(), index);
        }
        if self.first >= self.entries.len() {
            self.first = 0;
        }
    }

    /// Iterates over all partitions and their indexes, starting at `first`.
    pub(super) fn iter(&self) -> impl Iterator<Item = (usize, &PartitionKey, &FetchPartition)> {
        let (before, from) = self.entries.split_at(self.first);
        let from = from.iter().enumerate().map(|(index, entry)| (index + self.first, entry));
        from.chain(before.iter().enumerate()).map(|(index, entry)| (index, &entry.key, &entry.params))
    }

    /// Records the response for one partition and returns whether an incremental response must include it.
    ///
    /// The next request begins with the first partition that was skipped, because only there may a batch
    /// exceed the limits (KIP-74); otherwise it begins after the last partition that had records.
    pub(super) fn record_response(&mut self, index: usize, response: &PartitionResponse) -> bool {
        let next = if index + 1 == self.entries.len() { 0 } else { index + 1 };
        let entry = &mut self.entries[index];
        let mut changed = response.has_records || response.has_redirect;
        if response.has_records && self.progress != ResponseProgress::Skipped {
            (self.first, self.progress) = (next, ResponseProgress::HasRecords);
        } else if self.progress == ResponseProgress::HasRecords
            && response.high_watermark > entry.params.fetch_offset
        {
            (self.first, self.progress) = (index, ResponseProgress::Skipped);
        }
        if entry.high_watermark != response.high_watermark {
            entry.high_watermark = response.high_watermark;
            changed = true;
        }
        if entry.log_start_offset != response.log_start_offset {
            entry.log_start_offset = response.log_start_offset;
            changed = true;
        }
        // A follower cannot join the ISR before it has the log start offset, which it may have failed to store.
        changed |= (0..response.log_start_offset).contains(&entry.params.log_start_offset);
        if response.error != ErrorCode::None || response.has_redirect {
            // Forces the partition into the next response, because the client ignores the offsets of this one.
            entry.high_watermark = -1;
            changed = true;
        }
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDLE: PartitionResponse = PartitionResponse {
        has_records: false,
        high_watermark: 9,
        log_start_offset: 5,
        has_redirect: false,
        error: ErrorCode::None,
    };

    fn included(log_start_offset: Offset, responses: [PartitionResponse; 3]) -> [bool; 3] {
        let epoch = LeaderEpoch(1);
        let params = FetchPartition {
            fetch_offset: 9,
            log_start_offset,
            max_bytes: 1,
            current_leader_epoch: epoch,
            last_fetched_epoch: epoch,
        };
        let mut partitions = Partitions::new(vec![(PartitionKey::by_name("t", 0), params)]);
        responses.map(|response| partitions.record_response(0, &response))
    }

    #[test]
    fn offsets_are_repeated_after_a_diverging_epoch() {
        assert_eq!(
            included(5, [PartitionResponse { has_redirect: true, ..IDLE }, IDLE, IDLE]),
            [true, true, false]
        );
    }

    #[test]
    fn the_log_start_offset_is_repeated_until_the_follower_has_it() {
        assert_eq!(included(4, [IDLE; 3]), [true; 3]);
        assert_eq!(included(-1, [IDLE; 3]), [true, false, false]);
    }
}
