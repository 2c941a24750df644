//! Compares the partitions of a mirror with their source, while both may be written.
//!
//! Only the offsets that both logs hold, below the stop offset, are compared. Memory does not grow with a log.

mod batches;
mod keys;

use super::window::{self, LongRanges};
use super::{MirrorStatus, Source};
use crate::{Admin, ClientError, ConfigResource, Isolation};
use futures::{StreamExt, stream};
use ottla_types::{ErrorCode, Offset, TopicPartition};
use std::ops::Range;

/// Retention can overtake a comparison, which then begins again.
const ATTEMPTS: usize = 3;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Comparison {
    pub offsets: Range<Offset>,
    /// Whether the last value of each key was compared, instead of the batches.
    pub is_by_key: bool,
    /// The number of equal records, without transaction markers.
    pub records: u64,
    /// The first difference that was found.
    pub difference: Option<String>,
    /// A phrase for each part of the logs that was left out.
    pub not_compared: Vec<String>,
}

/// One partition in both clusters.
struct Pair<'a> {
    source: &'a Admin,
    copy: &'a Admin,
    at: TopicPartition,
    stop_offset: Option<Offset>,
}

/// Passes the result for each partition of `status` to `report`, in order.
pub async fn compare(
    copy: &Admin,
    source: &Source,
    status: &MirrorStatus,
    mut report: impl FnMut(TopicPartition, Result<Comparison, ClientError>),
) {
    let pairs = status.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| {
            let at = TopicPartition::new(&topic.name, partition.partition);
            Pair { source: source.admin(), copy, at, stop_offset: partition.stop_offset }
        })
    });
    let long_ranges = &LongRanges::new();
    let comparisons = pairs.map(|pair| async move { (pair.compare(long_ranges).await, pair.at) });
    let mut results = stream::iter(comparisons).buffered(window::WIDTH);
    while let Some((result, at)) = results.next().await {
        report(at, result);
    }
}

impl Pair<'_> {
    async fn compare(&self, long_ranges: &LongRanges) -> Result<Comparison, ClientError> {
        for _ in 1..ATTEMPTS {
            match self.attempt(long_ranges).await {
                Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {}
                result => return result,
            }
        }
        self.attempt(long_ranges).await
    }

    async fn ranges(&self) -> Result<Comparison, ClientError> {
        // The copy is read first, so that a growing source is never behind it.
        let copy = self.copy.log_range(&self.at, Isolation::ReadUncommitted).await?;
        let source = self.source.log_range(&self.at, Isolation::ReadUncommitted).await?;
        Ok(Comparison::of_ranges(&source, &copy, self.stop_offset))
    }

    async fn attempt(&self, long_ranges: &LongRanges) -> Result<Comparison, ClientError> {
        let mut comparison = self.ranges().await?;
        let turn = long_ranges.admit(&comparison.offsets).await;
        if turn.is_some() {
            // Retention may have moved the start of a log during the wait.
            comparison = self.ranges().await?;
        }
        comparison.is_by_key = is_compacted(self.source, &self.at.topic).await?
            || is_compacted(self.copy, &self.at.topic).await?;
        let difference = if comparison.is_by_key {
            keys::compare(self, &mut comparison).await?
        } else {
            batches::compare(self, &mut comparison).await?
        };
        Ok(Comparison { difference: difference.or(comparison.difference), ..comparison })
    }
}

pub(super) async fn is_compacted(admin: &Admin, topic: &str) -> Result<bool, ClientError> {
    let (topic, keys) = (ConfigResource::topic(topic), ["cleanup.policy".to_owned()]);
    let policy =
        admin.describe_configs(&topic, Some(&keys), false).await?.pop().and_then(|entry| entry.value);
    Ok(policy.is_some_and(|policy| policy.contains("compact")))
}

impl Comparison {
    fn of_ranges(source: &Range<Offset>, copy: &Range<Offset>, stop_offset: Option<Offset>) -> Self {
        let copied_end = stop_offset.unwrap_or(copy.end).min(copy.end);
        let end = copied_end.min(source.end);
        let start = source.start.max(copy.start).min(end);
        let mut comparison = Self { offsets: start..end, ..Self::default() };
        comparison.leave_out(source.start..start, "precede the start of the copy");
        comparison.leave_out(copy.start..start, "were deleted at the source");
        let later =
            if stop_offset.is_some() { "of the source follow the stop" } else { "are not copied yet" };
        comparison.leave_out(end.max(source.start)..source.end, later);
        if copied_end > source.end {
            comparison.difference =
                Some(format!("the source ends at offset {end}, and the copy at {copied_end}"));
        }
        comparison
    }

    /// Ends the comparison where a leader has stopped returning records.
    fn stall_at(&mut self, offset: Option<Offset>) {
        if let Some(offset) = offset.filter(|offset| *offset < self.offsets.end) {
            self.leave_out(offset..self.offsets.end, "were not returned by a leader");
            self.offsets.end = offset;
        }
    }

    fn leave_out(&mut self, offsets: Range<Offset>, reason: &str) {
        if !offsets.is_empty() {
            self.not_compared.push(format!("offsets {} to {} {reason}", offsets.start, offsets.end - 1));
        }
    }
}
