//! Tracks how far a copy is behind in time, which also decides whether it can have missed a tombstone.
//!
//! Record timestamps play no part, because producers choose them.

use ottla_types::mirror::PartitionStatus;
use ottla_types::{Offset, TimestampMs};

const MIN_CHECKPOINT_INTERVAL_MS: i64 = 10_000;
/// A complete copy reports no lag for this long after the last response.
const FRESH_MS: i64 = 2_000;

/// The knowledge of one leader about one partition.
#[derive(Debug, Clone, Default)]
pub struct Progress {
    source_end: Option<(Offset, TimestampMs)>,
    /// An earlier end of the source that the copy has yet to reach.
    target: Option<(Offset, TimestampMs)>,
    complete_ms: TimestampMs,
    is_first_copy: bool,
    pub skipped_offsets: u64,
    pub missing_offsets: u64,
    pub kept_offsets: u64,
    pub waiting_for: Option<String>,
}

impl Progress {
    #[must_use]
    pub fn from_checkpoint(complete_ms: TimestampMs) -> Self {
        Self { complete_ms, ..Self::default() }
    }

    #[must_use]
    pub fn complete_ms(&self) -> TimestampMs {
        self.complete_ms
    }

    /// An empty log has no record that a missed tombstone could concern.
    pub fn begin_empty(&mut self, now: TimestampMs) {
        (self.complete_ms, self.is_first_copy) = (now, true);
        self.target = self.source_end.map(|(offset, _)| (offset, now));
    }

    /// Records the high watermarks of both clusters. `at` is no later than the source's was read.
    pub fn observe(&mut self, source_end: Offset, local_end: Offset, at: TimestampMs) {
        self.source_end = Some((source_end, at));
        for (offset, at) in self.target.take().into_iter().chain(self.source_end) {
            if offset <= local_end {
                (self.complete_ms, self.is_first_copy) = (self.complete_ms.max(at), false);
            } else {
                self.target.get_or_insert((offset, at));
            }
        }
    }

    /// True if the source, which keeps a tombstone for `retention_ms`, can have removed one that was not copied.
    #[must_use]
    pub fn may_miss_tombstone(&self, retention_ms: i64, now: TimestampMs) -> bool {
        now - self.complete_ms > retention_ms
    }

    /// True if the next leader would otherwise lose more than a quarter of the tombstones' retention.
    #[must_use]
    pub fn needs_checkpoint(&self, stored_ms: TimestampMs, retention_ms: Option<i64>) -> bool {
        retention_ms.is_some_and(|it| self.complete_ms - stored_ms > (it / 4).max(MIN_CHECKPOINT_INTERVAL_MS))
    }

    #[must_use]
    pub fn status(&self, local_end: Offset, now: TimestampMs) -> PartitionStatus {
        let age = |since: TimestampMs| (now - since).max(0).unsigned_abs();
        let is_first_copy = self.is_first_copy || local_end == 0;
        PartitionStatus {
            end_offset: Some(local_end),
            source_end_offset: self.source_end.map(|it| it.0),
            source_age_ms: self.source_end.map(|it| age(it.1)),
            lag_ms: self.source_end.filter(|it| !is_first_copy || it.0 <= local_end).map(
                |(end, at)| match end <= local_end {
                    true if now - at <= FRESH_MS => 0,
                    true => age(at),
                    false => age(self.complete_ms),
                },
            ),
            skipped_offsets: self.skipped_offsets,
            missing_offsets: self.missing_offsets,
            kept_offsets: self.kept_offsets,
            waiting_for: self.waiting_for.clone(),
            ..PartitionStatus::default()
        }
    }
}
