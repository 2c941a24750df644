//! Computes a log's cleanable range and its priority for compaction (Kafka's `LogCleanerManager`).

use ottla_types::{Offset, TimestampMs};
use std::cmp::Ordering;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct InactiveSegment {
    pub(crate) base_offset: Offset,
    /// The base offset of the next segment.
    pub(crate) end_offset: Offset,
    pub(crate) bytes: u64,
    /// The timestamp of the first batch; negative if it has none or was not read.
    pub(crate) first_timestamp: TimestampMs,
    /// The largest record timestamp, or the modification time if there is none or it was not read.
    pub(crate) newest_ms: TimestampMs,
}

/// The inputs from which [`LogToClean`] is computed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CleanableInputs<'a> {
    /// All segments except the active one, in offset order.
    pub(crate) sealed: &'a [InactiveSegment],
    /// The base offset of the active segment.
    pub(crate) active_offset: Offset,
    pub(crate) log_end_offset: Offset,
    pub(crate) log_start_offset: Offset,
    /// The log's entry in the cleaner checkpoint.
    pub(crate) cleaned_to: Option<Offset>,
    pub(crate) last_stable_offset: Offset,
    pub(crate) min_lag_ms: i64,
    pub(crate) max_lag_ms: i64,
    pub(crate) now: TimestampMs,
}

/// The cleanable range of a log and how dirty it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogToClean {
    /// Records at or above this offset have never been cleaned.
    pub first_dirty_offset: Offset,
    /// The first uncleanable offset, which is a segment boundary.
    pub end_offset: Offset,
    /// Bytes below the first dirty offset.
    pub clean_bytes: u64,
    /// Bytes from the first dirty offset to `end_offset`.
    pub dirty_bytes: u64,
    /// The time by which `max.compaction.lag.ms` is exceeded, or 0.
    pub overdue_ms: i64,
}

impl LogToClean {
    pub(crate) fn of(inputs: &CleanableInputs<'_>) -> Self {
        let first_dirty_offset = first_dirty(inputs);
        let end_offset = end(inputs, first_dirty_offset);
        let below = |segment: &&InactiveSegment| segment.end_offset <= end_offset;
        let bytes = |clean: bool| {
            let wanted = |segment: &&InactiveSegment| {
                (segment.end_offset <= first_dirty_offset.min(end_offset)) == clean
            };
            inputs.sealed.iter().filter(below).filter(wanted).map(|segment| segment.bytes).sum()
        };
        Self {
            first_dirty_offset,
            end_offset,
            clean_bytes: bytes(true),
            dirty_bytes: bytes(false),
            overdue_ms: overdue(inputs, first_dirty_offset),
        }
    }

    #[must_use]
    pub fn dirty_ratio(&self) -> f64 {
        let total = self.clean_bytes + self.dirty_bytes;
        if total == 0 { 0.0 } else { self.dirty_bytes as f64 / total as f64 }
    }

    /// True if the dirty ratio or the maximum compaction lag is exceeded.
    #[must_use]
    pub fn is_due(&self, min_cleanable_ratio: f64) -> bool {
        self.dirty_bytes > 0 && (self.overdue_ms > 0 || self.dirty_ratio() > min_cleanable_ratio)
    }

    /// Orders logs so that the greater is cleaned first: overdue logs, then dirtier ones.
    #[must_use]
    pub fn urgency(&self, other: &Self) -> Ordering {
        let overdue = |cleanable: &Self| cleanable.overdue_ms > 0 && cleanable.dirty_bytes > 0;
        overdue(self)
            .cmp(&overdue(other))
            .then(self.dirty_ratio().total_cmp(&other.dirty_ratio()))
            .then(self.dirty_bytes.cmp(&other.dirty_bytes))
    }
}

/// The checkpointed offset, or the log start offset if the checkpoint is out of range.
fn first_dirty(inputs: &CleanableInputs<'_>) -> Offset {
    let start = inputs.log_start_offset;
    inputs.cleaned_to.filter(|at| (start..=inputs.log_end_offset).contains(at)).unwrap_or(start)
}

fn end(inputs: &CleanableInputs<'_>, first_dirty: Offset) -> Offset {
    let mut end = inputs.last_stable_offset.min(inputs.active_offset);
    if inputs.min_lag_ms > 0 {
        let dirty = inputs.sealed.iter().filter(|segment| segment.end_offset > first_dirty);
        let young =
            |segment: &&InactiveSegment| segment.newest_ms > inputs.now.saturating_sub(inputs.min_lag_ms);
        end = dirty.clone().find(young).map_or(end, |segment| end.min(segment.base_offset));
    }
    // Round down to a segment boundary.
    let whole = inputs.sealed.iter().take_while(|segment| segment.end_offset <= end);
    whole.last().map_or(inputs.log_start_offset.min(end), |segment| segment.end_offset)
}

fn overdue(inputs: &CleanableInputs<'_>, first_dirty: Offset) -> i64 {
    let dirty = inputs.sealed.iter().filter(|segment| segment.end_offset > first_dirty);
    let oldest = dirty.map(|segment| segment.first_timestamp).filter(|&timestamp| timestamp > 0).min();
    let limit = inputs.now.saturating_sub(inputs.max_lag_ms.max(0));
    oldest.map_or(0, |oldest| limit.saturating_sub(oldest).max(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEALED: [InactiveSegment; 4] = [
        inactive_segments(0, 400),
        inactive_segments(100, 300),
        inactive_segments(200, 200),
        inactive_segments(300, 100),
    ];

    const fn inactive_segments(base_offset: Offset, bytes: u64) -> InactiveSegment {
        InactiveSegment {
            base_offset,
            end_offset: base_offset + 100,
            bytes,
            first_timestamp: base_offset * 10 + 1,
            newest_ms: base_offset * 10 + 1_000,
        }
    }

    fn inputs() -> CleanableInputs<'static> {
        CleanableInputs {
            sealed: &SEALED,
            active_offset: 400,
            log_end_offset: 500,
            log_start_offset: 0,
            cleaned_to: None,
            last_stable_offset: 500,
            min_lag_ms: 0,
            max_lag_ms: i64::MAX,
            now: 5_000,
        }
    }

    #[test]
    fn a_log_that_was_never_cleaned_is_dirty_up_to_its_active_segment() {
        let cleanable = LogToClean::of(&inputs());
        assert_eq!((cleanable.first_dirty_offset, cleanable.end_offset), (0, 400));
        assert_eq!((cleanable.clean_bytes, cleanable.dirty_bytes), (0, 1_000));
        assert!(cleanable.is_due(0.99));
    }

    #[test]
    fn the_dirty_ratio_decides_whether_cleaning_is_due() {
        let cleanable = LogToClean::of(&CleanableInputs { cleaned_to: Some(200), ..inputs() });
        assert_eq!((cleanable.clean_bytes, cleanable.dirty_bytes), (700, 300));
        assert!(cleanable.is_due(0.29) && !cleanable.is_due(0.3));
        let done = LogToClean::of(&CleanableInputs { cleaned_to: Some(400), ..inputs() });
        assert!(!done.is_due(0.0));
    }

    #[test]
    fn only_whole_segments_of_committed_records_are_cleaned() {
        let cleanable = LogToClean::of(&CleanableInputs { last_stable_offset: 250, ..inputs() });
        assert_eq!((cleanable.end_offset, cleanable.dirty_bytes), (200, 700));
        let nothing = LogToClean::of(&CleanableInputs { last_stable_offset: 50, ..inputs() });
        assert_eq!(nothing.dirty_bytes, 0);
        assert!(!nothing.is_due(0.0));
    }

    #[test]
    fn segments_within_the_min_compaction_lag_are_uncleanable() {
        let cleanable = LogToClean::of(&CleanableInputs { min_lag_ms: 2_500, ..inputs() });
        assert_eq!(cleanable.end_offset, 200, "newer than 2500 at 5000: those of the segment at 200");
    }

    #[test]
    fn exceeding_the_max_compaction_lag_forces_cleaning() {
        let mostly_clean = CleanableInputs { cleaned_to: Some(300), max_lag_ms: 1_000, ..inputs() };
        let cleanable = LogToClean::of(&mostly_clean);
        assert_eq!(cleanable.overdue_ms, 5_000 - 1_000 - 3_001);
        assert!(cleanable.is_due(0.9));
        assert!(!LogToClean::of(&CleanableInputs { max_lag_ms: 3_000, ..mostly_clean }).is_due(0.9));
    }

    #[test]
    fn an_out_of_range_checkpoint_is_ignored() {
        for cleaned_to in [5, 501] {
            let inputs = CleanableInputs { log_start_offset: 10, cleaned_to: Some(cleaned_to), ..inputs() };
            assert_eq!(LogToClean::of(&inputs).first_dirty_offset, 10);
        }
    }
}
