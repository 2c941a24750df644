//! The partitions of one session. The read order rotates so that no partition starves.

use foldhash::HashMap;
use ottla_types::{ErrorCode, LeaderEpoch, Offset, TopicId};
use std::any::Any;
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

/// An index of a session at which a request has changed something.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Named {
    pub index: usize,
    /// The index had another partition before, or none.
    pub is_new: bool,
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
    pub(super) first: usize,
    pub(super) named: Vec<Named>,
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
    pub(super) fn new(partitions: Vec<(PartitionKey, FetchPartition)>) -> Box<Self> {
        let mut all = Box::<Self>::default();
        all.entries.reserve_exact(partitions.len());
        all.by_key.reserve(partitions.len());
        for (key, params) in partitions {
            all.insert(key, params);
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

    #[inline]
    pub(super) fn at(&self, index: usize) -> (&PartitionKey, &FetchPartition) {
        (&self.entries[index].key, &self.entries[index].params)
    }

    pub(super) fn begin_response(&mut self) {
        self.progress = ResponseProgress::Empty;
        // The cache counts only the partitions that remain, and a request can name one many times.
        if self.named.capacity() > 4 * self.len() {
            let len = self.len();
            self.named.retain(|named| named.index < len);
            self.named.sort_unstable_by_key(|named| (named.index, named.is_new));
            self.named.dedup();
            self.named.shrink_to_fit();
        }
        if self.entries.capacity() > 4 * self.len() {
            self.entries.shrink_to_fit();
            self.by_key.shrink_to_fit();
        }
    }

    /// Returns false if the session does not have the partition.
    pub(super) fn update(&mut self, key: &PartitionKey, params: FetchPartition) -> bool {
        let Some(&index) = self.by_key.get(key) else { return false };
        self.entries[index].params = params;
        self.named.push(Named { index, is_new: false });
        true
    }

    pub(super) fn set(&mut self, key: PartitionKey, params: FetchPartition) {
        let named = self.insert(key, params);
        self.named.push(named);
    }

    fn insert(&mut self, key: PartitionKey, params: FetchPartition) -> Named {
        let index = *self.by_key.entry(key.clone()).or_insert(self.entries.len());
        let is_new = index == self.entries.len();
        if is_new {
            self.entries.push(Entry { key, params, high_watermark: -1, log_start_offset: -1 });
        } else {
            self.entries[index].params = params;
        }
        Named { index, is_new }
    }

    pub(super) fn remove(&mut self, key: &PartitionKey) {
        let Some(index) = self.by_key.remove(key) else { return };
        self.entries.swap_remove(index);
        if let Some(moved) = self.entries.get(index) {
            self.by_key.insert(moved.key.clone(), index);
            self.named.push(Named { index, is_new: true });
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
