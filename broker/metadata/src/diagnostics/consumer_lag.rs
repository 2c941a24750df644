//! The definition of consumer lag, for metrics, the health check, the CLI and the console.
//!
//! Lag in records is the high watermark minus the committed offset, as in Kafka's tools, but 0 if only markers
//! and aborted records remain. A lag that was not measured is never 0: it is a positive lower bound, or absent.

use ottla_types::{Offset, TimestampMs};
use std::ops::Range;

/// The contents of a partition from a group's position on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Remainder {
    pub high_watermark: Offset,
    /// The leader has found no record to process below the high watermark.
    pub is_finished: bool,
    /// The timestamp of the first record to process, if it is known.
    pub time_ms: Option<TimestampMs>,
}

/// The records that a group has not read in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unread {
    /// Includes the records that retention has already deleted.
    pub records: i64,
    /// The age of the first of them, or 0 if there is none.
    pub age_ms: Option<i64>,
}

impl Unread {
    const NOTHING: Self = Self { records: 0, age_ms: Some(0) };

    fn from_offset(offset: Offset, remainder: Remainder, now: TimestampMs) -> Self {
        if remainder.is_finished || offset >= remainder.high_watermark {
            return Self::NOTHING;
        }
        // A record without a timestamp has -1, and a producer's clock may be ahead.
        let since = remainder.time_ms.filter(|time_ms| *time_ms >= 0);
        let age_ms = since.map(|since| now.saturating_sub(since).max(0));
        Self { records: remainder.high_watermark - offset, age_ms }
    }
}

/// The lag of a group in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartitionLag {
    Exact(Unread),
    AtLeast(Unread),
    /// The partition has records but no committed offset. Only the consumer knows where it has started.
    Uncommitted,
    /// The log has been cut below the committed offset. Only the consumer knows where it will resume.
    BeyondEnd,
    /// The partition's leader has not answered.
    Unanswered,
}

/// A stored offset as a position. Clients commit -1 to say that they have none.
#[must_use]
pub fn committed_position(offset: Offset) -> Option<Offset> {
    (offset >= 0).then_some(offset)
}

/// The offsets that were deleted before a group had read them. `finished_offset` is a high watermark up to which only
/// markers and aborted records followed the position, if one has been seen.
#[must_use]
pub fn missed_offsets(
    committed: Offset,
    finished_offset: Option<Offset>,
    log_start_offset: Offset,
) -> Option<Range<Offset>> {
    let first_unread = finished_offset.map_or(committed, |finished| finished.max(committed));
    (first_unread < log_start_offset).then_some(first_unread..log_start_offset)
}

impl PartitionLag {
    /// `remainder` begins at `committed`, or without a commit at the log start offset.
    #[must_use]
    pub fn of(committed: Option<Offset>, remainder: Option<Remainder>, now: TimestampMs) -> Self {
        let Some(remainder) = remainder else { return Self::Unanswered };
        match committed.and_then(committed_position) {
            Some(offset) if offset > remainder.high_watermark => Self::BeyondEnd,
            Some(offset) => Self::Exact(Unread::from_offset(offset, remainder, now)),
            None if remainder.is_finished || remainder.high_watermark == 0 => Self::Exact(Unread::NOTHING),
            None => Self::Uncommitted,
        }
    }

    /// The lag in a partition of a share group whose leader has answered. The number of `unfinished` records is
    /// absent until the first fetch has chosen a start offset.
    #[must_use]
    pub fn of_queue(unfinished: Option<i64>) -> Self {
        match unfinished {
            Some(records) => Self::Exact(Unread { records: records.max(0), age_ms: None }),
            None => Self::Uncommitted,
        }
    }

    /// The lag in a partition without a commit, which ended at `offset` when the group was already reading it.
    /// Wherever the consumer has started, the later records are its to process.
    #[must_use]
    pub fn since(offset: Offset, remainder: Option<Remainder>, now: TimestampMs) -> Self {
        match remainder {
            Some(remainder) => Self::AtLeast(Unread::from_offset(offset, remainder, now)),
            None => Self::Unanswered,
        }
    }

    /// A lower bound for the lag `elapsed_ms` later, when the group's position has moved by `advanced` offsets.
    #[must_use]
    pub fn carried_forward(self, advanced: i64, elapsed_ms: i64) -> Self {
        let (Self::Exact(last) | Self::AtLeast(last)) = self else { return self };
        let records = last.records.saturating_sub(advanced).max(0);
        let has_same_first_record = advanced == 0 && records > 0;
        let age_ms = last.age_ms.filter(|_| has_same_first_record);
        Self::AtLeast(Unread { records, age_ms: age_ms.map(|age_ms| age_ms.saturating_add(elapsed_ms)) })
    }

    #[must_use]
    pub fn records(self) -> Option<i64> {
        TotalLag::of([self]).records
    }

    #[must_use]
    pub fn age_ms(self) -> Option<i64> {
        TotalLag::of([self]).age_ms
    }
}

/// The lag of a group over several partitions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TotalLag {
    /// The sum. It is absent while a leader has not answered, because a partial sum would look like progress.
    pub records: Option<i64>,
    /// The greatest known age, so that one unknown partition does not hide another that is stuck.
    pub age_ms: Option<i64>,
    /// While this is not 0, the other values are lower bounds.
    pub unknown_partitions: usize,
}

impl TotalLag {
    /// A group without any partition has no lag, not a lag of 0.
    #[must_use]
    pub fn of(partitions: impl IntoIterator<Item = PartitionLag>) -> Self {
        let mut partitions = partitions.into_iter().peekable();
        if partitions.peek().is_none() {
            return Self::default();
        }
        let mut records = 0_i64;
        let mut age_ms = 0;
        let mut unknown_partitions = 0;
        let mut has_all_answers = true;
        let mut has_all_ages = true;
        for lag in partitions {
            unknown_partitions += usize::from(!matches!(lag, PartitionLag::Exact(_)));
            has_all_answers &= lag != PartitionLag::Unanswered;
            if let PartitionLag::Exact(unread) | PartitionLag::AtLeast(unread) = lag {
                records = records.saturating_add(unread.records);
                age_ms = age_ms.max(unread.age_ms.unwrap_or(0));
                has_all_ages &= unread.age_ms.is_some();
            }
        }
        let is_exact = unknown_partitions == 0;
        Self {
            records: (has_all_answers && (is_exact || records > 0)).then_some(records),
            age_ms: (is_exact && has_all_ages || age_ms > 0).then_some(age_ms),
            unknown_partitions,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::PartitionLag::{Unanswered, Uncommitted};
    use super::*;

    const TEN: Remainder = Remainder { high_watermark: 10, is_finished: false, time_ms: Some(1_000) };
    const FINISHED: Remainder = Remainder { is_finished: true, time_ms: None, ..TEN };

    fn at(committed: Offset, remainder: Remainder) -> PartitionLag {
        PartitionLag::of(Some(committed), Some(remainder), 5_000)
    }

    fn shown(lag: PartitionLag) -> (Option<i64>, Option<i64>) {
        (lag.records(), lag.age_ms())
    }

    #[test]
    fn lag_is_the_subtraction_unless_nothing_is_left_to_process() {
        assert_eq!(shown(at(7, TEN)), (Some(3), Some(4_000)));
        for caught_up in [at(10, TEN), at(7, FINISHED)] {
            assert_eq!(shown(caught_up), (Some(0), Some(0)));
        }
    }

    #[test]
    fn deleted_offsets_are_missed_unless_they_are_known_to_have_held_no_record() {
        assert_eq!(missed_offsets(10, None, 100), Some(10..100));
        assert_eq!(missed_offsets(10, None, 10), None);
        assert_eq!(missed_offsets(10, Some(11), 11), None);
        assert_eq!(missed_offsets(10, Some(11), 100), Some(11..100));
    }

    #[test]
    fn an_offset_beyond_the_end_has_an_unknown_lag() {
        assert_eq!(at(11, FINISHED), PartitionLag::BeyondEnd);
        assert_eq!(shown(at(11, TEN)), (None, None));
    }

    #[test]
    fn a_record_without_a_timestamp_has_no_age() {
        for time_ms in [None, Some(-1)] {
            assert_eq!(shown(at(7, Remainder { time_ms, ..TEN })), (Some(3), None));
        }
        assert_eq!(shown(at(7, Remainder { time_ms: Some(9_000), ..TEN })), (Some(3), Some(0)));
    }

    #[test]
    fn without_a_commit_only_an_empty_partition_has_a_known_lag() {
        assert_eq!(at(-1, TEN), Uncommitted);
        assert_eq!(PartitionLag::of(None, Some(TEN), 0), Uncommitted);
        assert_eq!(shown(at(-1, FINISHED)), (Some(0), Some(0)));
        assert_eq!(shown(PartitionLag::since(10, Some(TEN), 5_000)), (None, None));
        assert_eq!(shown(PartitionLag::since(8, Some(TEN), 5_000)), (Some(2), Some(4_000)));
    }

    #[test]
    fn an_old_measurement_is_a_lower_bound_and_never_zero() {
        assert_eq!(shown(at(7, TEN).carried_forward(0, 500)), (Some(3), Some(4_500)));
        assert_eq!(shown(at(7, TEN).carried_forward(1, 500)), (Some(2), None));
        assert_eq!(shown(at(10, TEN).carried_forward(0, 500)), (None, None));
    }

    #[test]
    fn an_unknown_partition_neither_counts_as_zero_nor_hides_a_stuck_one() {
        let total = |records, age_ms| TotalLag { records, age_ms, unknown_partitions: 1 };
        assert_eq!(TotalLag::of([at(10, TEN), Uncommitted]), total(None, None));
        assert_eq!(TotalLag::of([at(7, TEN), Uncommitted]), total(Some(3), Some(4_000)));
        assert_eq!(TotalLag::of([at(7, TEN), Unanswered]), total(None, Some(4_000)));
        assert_eq!(TotalLag::of([]).records, None);
    }
}
