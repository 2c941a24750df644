//! Sums up the progress of a mirror, and estimates its rate and remaining time from consecutive reports.

use crate::amount::{Amount, Gap};
use crate::handover::{next_action, progress, unknown_loss};
use crate::text::abbreviate;
use crate::text::{bytes, count};
use crate::time;
use ottla_client::mirror::{MirrorState, MirrorStatus, PartitionStatus, TopicStatus};
use ottla_types::mirror::Intent;
use serde_json::json;
use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

/// Rates are averaged over this many reports.
const WINDOW: usize = 30;

#[derive(Debug, Clone, Copy)]
struct Sample {
    at: Instant,
    copied_bytes: u64,
    lag: u64,
}

#[derive(Debug, Default)]
pub struct Trend {
    samples: VecDeque<Sample>,
    max_lag: u64,
}

impl Trend {
    pub fn observe(&mut self, status: &MirrorStatus) {
        match total_lag(status).lower_bound().filter(|_| status.source_error.is_none()) {
            Some(lag) => self.add(Sample { at: Instant::now(), copied_bytes: status.copied_bytes, lag }),
            None => self.samples.clear(),
        }
    }

    fn add(&mut self, sample: Sample) {
        // The count of a broker that restarts begins at zero.
        self.samples.retain(|earlier| earlier.copied_bytes <= sample.copied_bytes);
        if self.samples.len() == WINDOW {
            self.samples.pop_front();
        }
        self.samples.push_back(sample);
        self.max_lag = self.max_lag.max(sample.lag);
    }

    fn per_second(&self, change: fn(&Sample, &Sample) -> u64) -> Option<f64> {
        let (first, last) = (self.samples.front()?, self.samples.back()?);
        (last.at > first.at).then(|| change(first, last) as f64 / (last.at - first.at).as_secs_f64())
    }

    pub fn bytes_per_second(&self) -> Option<u64> {
        self.per_second(|first, last| last.copied_bytes - first.copied_bytes).map(|rate| rate as u64)
    }

    /// Uses the rate at which the lag shrinks, because the source keeps growing.
    pub fn remaining_ms(&self) -> Option<u64> {
        let rate =
            self.per_second(|first, last| first.lag.saturating_sub(last.lag)).filter(|rate| *rate > 0.0)?;
        Some((self.samples.back()?.lag as f64 / rate * 1000.0) as u64)
    }
}

/// Yields each partition with the name of its topic.
pub fn partitions(status: &MirrorStatus) -> impl Iterator<Item = (&str, &PartitionStatus)> {
    status
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|partition| (topic.name.as_str(), partition)))
}

/// Counts the topics in each state, as in `2 MIRRORING, 1 STOPPED`.
pub fn states(status: &MirrorStatus) -> String {
    let counts = MirrorState::ALL.into_iter().filter_map(|state| {
        let topics = status.topics.iter().filter(|topic| topic.state() == state).count();
        (topics > 0).then(|| format!("{topics} {state}"))
    });
    counts.reduce(|all, next| format!("{all}, {next}")).unwrap_or_else(|| "no topics".to_owned())
}

/// The offsets that remain to be copied.
pub fn total_lag(status: &MirrorStatus) -> Amount {
    status.topics.iter().map(|topic| topic_lag(status, topic)).sum()
}

pub fn topic_lag(status: &MirrorStatus, topic: &TopicStatus) -> Amount {
    topic.partitions.iter().map(|partition| partition_lag(status, partition)).sum()
}

pub fn partition_lag(status: &MirrorStatus, partition: &PartitionStatus) -> Amount {
    match partition.lag() {
        _ if partition.state >= MirrorState::Stopping => Amount::Exact(0),
        Some(lag) => Amount::of(lag, (!status.knows_source_end(partition)).then_some(Gap::SilentSource)),
        None if partition.end_offset.is_none() => Amount::Unknown(Gap::SilentLeader),
        None => Amount::Unknown(Gap::SilentSource),
    }
}

pub fn is_caught_up(status: &MirrorStatus) -> bool {
    status.source_error.is_none()
        && partitions(status).any(|(_, partition)| partition.state.is_copying())
        && status.topics.iter().all(|topic| topic.is_deleted_at_source() || topic.delay().is_none())
}

pub fn summary(status: &MirrorStatus, trend: &Trend) -> String {
    let total = total_lag(status);
    let Some(lag) = total.lower_bound().filter(|_| status.source_error.is_none() || total.gap().is_none())
    else {
        return total.explain("the lag").expect("only an amount with a gap is left out");
    };
    let obstacle = partitions(status).find_map(|it| it.1.waiting_for.as_deref());
    let outlook = match trend.remaining_ms() {
        _ if is_caught_up(status) => "caught up".to_owned(),
        _ if lag == 0 || !partitions(status).any(|it| it.1.state.is_copying()) => states(status),
        Some(ms) => {
            let percent = (100.0 * (1.0 - lag as f64 / trend.max_lag as f64)).floor();
            format!("{percent}% done, about {} remaining", time::format_duration(ms))
        }
        None if obstacle.is_some() => format!("waiting: {}", obstacle.unwrap_or_default()),
        None if trend.samples.len() < WINDOW => "estimating the time".to_owned(),
        None => "the lag is not shrinking".to_owned(),
    };
    let rate = trend.bytes_per_second().map(|rate| format!(" at {}/s", bytes(rate))).unwrap_or_default();
    let lag = total.format(|offsets| count(offsets as usize, "offset"));
    format!("{} copied{rate}, lag {lag}, {outlook}", bytes(status.copied_bytes))
}

/// One line for each condition that may need attention.
pub fn notices(status: &MirrorStatus) -> Vec<String> {
    let name = &status.name;
    let mut lines = failures(status);
    lines.extend(status.source_error.iter().map(|error| format!("source: {error}")));
    if status.is_paused {
        lines.push(format!("paused: `ottla mirror resume {name}` continues"));
    } else if status.started.is_empty() && status.topics.is_empty() {
        lines.push(format!("not started: `ottla mirror start {name}` begins to copy"));
    }
    for topic in &status.topics {
        if let late @ 1.. = topic.late_offsets() {
            lines.push(format!(
                "late writes: {}: the source has {} beyond the stop, from a forgotten producer or before a failover",
                topic.name,
                count(late as usize, "offset")
            ));
        }
        if let skipped @ 1.. = topic.partitions.iter().map(|partition| partition.skipped_offsets).sum::<u64>()
        {
            let offsets = count(skipped as usize, "offset");
            lines.push(format!("skipped: {}: the source deleted {offsets} before the copy", topic.name));
        }
    }
    for handover in &status.handovers {
        lines.extend(next_action(name, handover).map(|action| format!("{}; {action}", progress(handover))));
        if handover.intent == Intent::Failover {
            lines.extend(unknown_loss(handover));
        }
    }
    if !status.split_groups.is_empty() {
        let groups = abbreviate(&status.split_groups);
        lines.push(format!(
            "warning: groups have members in both clusters, and process records twice: {groups}"
        ));
    }
    lines.extend(aborted(status));
    lines.extend(different_starts(status));
    lines.extend(status.warnings.iter().map(|warning| format!("warning: {warning}")));
    lines.extend(
        by_reason(status, |partition| partition.waiting_for.clone()).map(|line| format!("waiting: {line}")),
    );
    lines
}

/// One line for each transaction that a stop has aborted.
pub fn aborted(status: &MirrorStatus) -> impl Iterator<Item = String> {
    partitions(status).flat_map(|(topic, partition)| {
        partition.aborted.iter().map(move |aborted| {
            format!(
                "aborted: {topic}-{}: the transaction of producer {} from offset {}, which the source may have committed",
                partition.partition, aborted.producer_id, aborted.first_offset
            )
        })
    })
}

/// Names the partitions whose oldest records only one of the clusters has.
pub fn different_starts(status: &MirrorStatus) -> impl Iterator<Item = String> {
    let reason = |it: &PartitionStatus| match (it.missing_offsets, it.kept_offsets) {
        (0, 0) => None,
        (0, _) => Some("only this cluster has the oldest records".to_owned()),
        _ => Some("only the source has the oldest records".to_owned()),
    };
    by_reason(status, reason).map(|line| format!("note: {line}"))
}

pub fn failures(status: &MirrorStatus) -> Vec<String> {
    let lines = partitions(status).filter_map(|(topic, partition)| {
        let failure = partition.failure.as_ref()?;
        let (cause, remedy) = (json!(failure.cause), failure.remedy(&status.name, topic));
        Some(format!(
            "failed: {topic}-{} ({}): {}; {remedy}",
            partition.partition,
            cause.as_str()?,
            failure.message
        ))
    });
    lines.collect()
}

/// Yields one line for all partitions that have the same reason.
pub fn by_reason(
    status: &MirrorStatus,
    reason_of: fn(&PartitionStatus) -> Option<String>,
) -> impl Iterator<Item = String> {
    let mut reasons: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (topic, partition) in partitions(status) {
        if let Some(reason) = reason_of(partition) {
            reasons.entry(reason).or_default().push(format!("{topic}-{}", partition.partition));
        }
    }
    reasons.into_iter().map(|(reason, partitions)| format!("{}: {reason}", abbreviate(&partitions)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn estimate(samples: &[(u64, u64)]) -> (Option<u64>, Option<u64>) {
        let (mut trend, start) = (Trend::default(), Instant::now());
        for (&(copied_bytes, lag), index) in samples.iter().zip(0..) {
            trend.add(Sample { at: start + std::time::Duration::from_secs(index), copied_bytes, lag });
        }
        (trend.bytes_per_second(), trend.remaining_ms())
    }

    #[test]
    fn the_remaining_time_needs_a_shrinking_lag() {
        assert_eq!(estimate(&[(0, 100)]), (None, None));
        assert_eq!(estimate(&[(0, 100), (500, 120)]), (Some(500), None));
        assert_eq!(estimate(&[(0, 100), (500, 95), (1000, 80)]), (Some(500), Some(8000)));
    }

    #[test]
    fn the_last_end_of_a_silent_source_gives_only_a_lower_bound() {
        let shown = |source_end_offset, source_age_ms, source_error: Option<&str>| {
            let (end_offset, source_age_ms) = (Some(7), Some(source_age_ms));
            let partition =
                PartitionStatus { end_offset, source_end_offset, source_age_ms, ..Default::default() };
            let topics = vec![TopicStatus { partitions: vec![partition], ..Default::default() }];
            let source_error = source_error.map(str::to_owned);
            total_lag(&MirrorStatus { topics, source_error, ..Default::default() }).to_string()
        };
        assert_eq!(shown(Some(7), 500, None), "0");
        assert_eq!(shown(Some(7), 500, Some("refused")), "unknown");
        assert_eq!(shown(Some(7), 60_000, None), "unknown");
        assert_eq!(shown(Some(9), 60_000, None), "at least 2");
        assert_eq!(shown(None, 0, None), "unknown");
    }

    #[test]
    fn a_restarted_broker_restarts_the_estimate() {
        assert_eq!(estimate(&[(9000, 500), (0, 100), (500, 50)]), (Some(500), Some(1000)));
    }
}
