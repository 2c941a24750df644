//! Compares the partitions of a mirror with their source, while both may be written.
//!
//! Only the offsets that both logs hold, below the stop offset, are compared. Memory does not grow with a log.
//!
//! A comparison is complete if it covers all that the source had when it began. A running copy gets some time to
//! reach that end.

mod batches;
mod keys;

use super::window::{self, LongRanges};
use super::{MirrorConfig, MirrorState, MirrorStatus, Properties, Source, StartPosition};
use crate::{Admin, ClientError, ConfigResource, Isolation, OffsetSpec};
use futures::{StreamExt, stream};
use ottla_types::mirror::settings::RETENTION;
use ottla_types::{ErrorCode, Offset, TopicPartition};
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;

/// Retention can overtake a comparison, which then begins again.
const ATTEMPTS: usize = 3;
/// A mirror that is further behind does not count as caught up.
const CATCH_UP_TIME: Duration = Duration::from_secs(10);
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(200);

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
    /// Those of `not_compared` that make the comparison incomplete.
    pub missing: Vec<String>,
    /// The offsets that a complete comparison covers.
    pub required: Range<Offset>,
}

/// One partition in both clusters.
struct Pair<'a> {
    source: &'a Admin,
    copy: &'a Admin,
    at: TopicPartition,
    stop_offset: Option<Offset>,
    /// The source's end when the comparison of the mirror began, unless that lookup failed.
    first_source_end: Option<Offset>,
    /// Until this time, a copy that lacks records may still get them.
    catches_up_until: Option<Instant>,
    may_start_later: bool,
}

/// Passes the result for each partition of `status` to `report`, in order.
pub async fn compare(
    copy: &Admin,
    source: &Source,
    status: &MirrorStatus,
    mut report: impl FnMut(TopicPartition, Result<Comparison, ClientError>),
) {
    let partitions = status.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|partition| (TopicPartition::new(&topic.name, partition.partition), partition))
    });
    let (all, statuses): (Vec<_>, Vec<_>) = partitions.unzip();
    let source_ends = source.admin().offsets_of(&all, OffsetSpec::Latest, Isolation::ReadUncommitted).await;
    let deadline = Instant::now() + CATCH_UP_TIME;
    let may_start_later = may_start_later(status);
    let pairs = all.into_iter().zip(statuses).map(|(at, partition)| {
        let is_running = !matches!(partition.state, MirrorState::Failed | MirrorState::Paused);
        Pair {
            source: source.admin(),
            copy,
            stop_offset: partition.stop_offset,
            first_source_end: source_ends.get(&at).and_then(|end| end.ok()),
            catches_up_until: (is_running && partition.stop_offset.is_none()).then_some(deadline),
            may_start_later,
            at,
        }
    });
    let long_ranges = &LongRanges::new();
    let comparisons = pairs.map(|pair| async move { (pair.compare(long_ranges).await, pair.at) });
    let mut results = stream::iter(comparisons).buffered(window::WIDTH);
    while let Some((result, at)) = results.next().await {
        report(at, result);
    }
}

/// Whether the settings ask for a copy without the source's oldest records.
fn may_start_later(status: &MirrorStatus) -> bool {
    let keys = ["bootstrap.servers", "ottla.mirror.start", "topic.properties.exclude"];
    let settings =
        keys.into_iter().filter_map(|key| Some((key.to_owned(), status.config.get(key)?.clone()?)));
    MirrorConfig::parse(&Properties(settings.collect())).is_ok_and(|config| {
        config.start != StartPosition::Earliest
            || RETENTION.iter().any(|key| config.excluded_settings.matches(key))
    })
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
        let start = if self.may_start_later { source.start.max(copy.start) } else { source.start };
        let required = start..self.first_source_end.unwrap_or(source.end);
        Ok(Comparison::of_ranges(&source, &copy, self.stop_offset, required))
    }

    async fn await_copy(&self, isolation: Isolation) -> Result<(), ClientError> {
        let Some((end, deadline)) = self.first_source_end.zip(self.catches_up_until) else { return Ok(()) };
        let TopicPartition { topic, partition } = &self.at;
        while Instant::now() < deadline
            && self.copy.offset(topic, *partition, OffsetSpec::Latest, isolation).await?.offset < end
        {
            tokio::time::sleep(CATCH_UP_INTERVAL).await;
        }
        Ok(())
    }

    async fn attempt(&self, long_ranges: &LongRanges) -> Result<Comparison, ClientError> {
        let is_by_key = is_compacted(self.source, &self.at.topic).await?
            || is_compacted(self.copy, &self.at.topic).await?;
        self.await_copy(if is_by_key { Isolation::ReadCommitted } else { Isolation::ReadUncommitted })
            .await?;
        let mut comparison = self.ranges().await?;
        let turn = long_ranges.admit(&comparison.offsets).await;
        if turn.is_some() {
            // Retention may have moved the start of a log during the wait.
            comparison = self.ranges().await?;
        }
        comparison.is_by_key = is_by_key;
        let difference = if is_by_key {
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
    fn of_ranges(
        source: &Range<Offset>,
        copy: &Range<Offset>,
        stop_offset: Option<Offset>,
        required: Range<Offset>,
    ) -> Self {
        let copied_end = stop_offset.unwrap_or(copy.end).min(copy.end);
        let end = copied_end.min(source.end);
        let start = source.start.max(copy.start).min(end);
        let mut comparison = Self { offsets: start..end, required, ..Self::default() };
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
        if offsets.is_empty() {
            return;
        }
        let phrase = format!("offsets {} to {} {reason}", offsets.start, offsets.end - 1);
        if offsets.start.max(self.required.start) < offsets.end.min(self.required.end) {
            self.missing.push(phrase.clone());
        }
        self.not_compared.push(phrase);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_source_had_at_the_start_can_be_missing() {
        let missing = |source, copy, stop| Comparison::of_ranges(&source, &copy, stop, 10..100).missing;
        assert_eq!(missing(10..120, 0..100, None), [""; 0]);
        assert_eq!(missing(10..100, 10..99, None), ["offsets 99 to 99 are not copied yet"]);
        assert_eq!(missing(10..100, 20..100, None), ["offsets 10 to 19 precede the start of the copy"]);
        assert_eq!(missing(10..100, 10..200, Some(50)), ["offsets 50 to 99 of the source follow the stop"]);
    }

    #[test]
    fn a_stalled_leader_makes_a_comparison_incomplete() {
        let mut comparison = Comparison::of_ranges(&(0..100), &(0..100), None, 0..100);
        comparison.stall_at(Some(40));
        assert_eq!(comparison.missing, ["offsets 40 to 99 were not returned by a leader"]);
    }
}
