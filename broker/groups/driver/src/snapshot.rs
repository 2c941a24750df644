//! Samples the groups that this broker coordinates, within the limits on series.
//!
//! At most `ottla.metrics.groups.max` groups, with `ottla.metrics.group.partitions.max` partitions in total, are
//! sampled, in the order of their [`Importance`]. The rest are only counted.
//!
//! Abandoned groups and stale offsets are never sampled, so they raise no alert.

use super::GroupCoordinator;
use super::lag::{LagMeter, NO_OFFSET};
use super::positions::{Position, positions};
use ottla_groups_core::coordinator::{GroupSummary, GroupType, Stats};
use ottla_metadata::Image;
use ottla_metadata::diagnostics::{PartitionLag, Remainder, TotalLag, missed_offsets};
use ottla_node::config::BrokerConfig;
use ottla_types::{Offset, TimestampMs};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// The estimated memory of a group or a partition in a snapshot, without the group's id.
const SAMPLE_BYTES: usize = 192;
/// A longer id counts as several groups, because every series and every health report repeats it.
const USUAL_ID_BYTES: usize = 512;

/// The state of all local groups at one scrape.
#[derive(Debug, Default)]
pub(super) struct Snapshot {
    pub totals: Stats,
    pub groups: BTreeMap<Arc<str>, GroupSample>,
    /// Groups whose series, or whose lag series, were omitted because of the limits.
    pub omitted: usize,
    pub abandoned: usize,
}

/// What the limits leave for further samples.
struct Remaining {
    groups: usize,
    partitions: usize,
}

#[derive(Debug)]
pub(super) struct GroupSample {
    pub group_type: GroupType,
    pub state: &'static str,
    pub members: usize,
    /// Sorted by topic and partition; `None` if the partition limit was reached.
    pub partitions: Option<Vec<PartitionSample>>,
    /// A share group has no positions, so its lag comes from [`super::metrics::QueueLags`].
    pub queue_lag: Option<TotalLag>,
}

#[derive(Debug)]
pub(super) struct PartitionSample {
    pub position: Position,
    pub lag: PartitionLag,
    /// The high watermark at the first sample that found records but no commit.
    uncommitted_since: Option<Offset>,
    /// The last high watermark up to which the group had nothing to process from this position.
    finished_offset: Option<Offset>,
    /// The offsets that were deleted before the group had read them.
    missed: Option<Range<Offset>>,
    /// The age of the first record of the log, while the group has no position in it.
    first_record_age_ms: Option<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Importance {
    Running,
    Stopped,
    /// A group of Kafka's console consumer, which has a new id for each run and raises no alert.
    Temporary,
}

fn is_temporary(group_id: &str) -> bool {
    group_id.starts_with("console-consumer-")
}

impl Importance {
    const DESCENDING: [Self; 3] = [Self::Running, Self::Stopped, Self::Temporary];

    fn of(group: &GroupSummary<'_>) -> Self {
        if is_temporary(group.group_id) {
            Self::Temporary
        } else if group.members > 0 {
            Self::Running
        } else {
            Self::Stopped
        }
    }
}

impl GroupSample {
    /// The lag in the topics that the group has not left.
    pub fn lag(&self) -> TotalLag {
        let read = self.partitions.iter().flatten().filter(|sample| !sample.position.is_left);
        self.queue_lag.unwrap_or_else(|| TotalLag::of(read.map(|sample| sample.lag)))
    }

    /// The offsets that were deleted before the group had read them, in the topics that it has not left.
    pub fn missed(&self) -> impl Iterator<Item = (&Position, Range<Offset>)> {
        let read = self.partitions.iter().flatten().filter(|sample| !sample.position.is_left);
        read.filter_map(|sample| Some((&sample.position, sample.missed.clone()?)))
    }

    pub fn missed_records(&self) -> i64 {
        self.missed().fold(0, |sum, (_, offsets)| sum.saturating_add(offsets.end - offsets.start))
    }

    /// The age of the oldest record in the topics of a running group that has never committed an offset.
    pub fn uncommitted_age_ms(&self, id: &str) -> Option<i64> {
        if self.members == 0 || self.has_commits() || is_temporary(id) {
            return None;
        }
        self.partitions.iter().flatten().filter_map(|sample| sample.first_record_age_ms).max()
    }

    fn partition(&self, position: &Position) -> Option<&PartitionSample> {
        let partitions = self.partitions.as_ref()?;
        let wanted = (&position.topic, position.at);
        let found =
            partitions.binary_search_by(|other| (&other.position.topic, other.position.at).cmp(&wanted));
        partitions.get(found.ok()?)
    }

    /// A consumer that stores its positions elsewhere never commits, and is not behind for that reason.
    fn has_commits(&self) -> bool {
        self.partitions.iter().flatten().any(|sample| sample.position.committed.is_some())
    }
}

impl PartitionSample {
    /// The offset from which the lag is measured.
    fn offset(&self) -> Offset {
        self.position.committed.or(self.uncommitted_since).unwrap_or(NO_OFFSET)
    }

    /// A copied offset has the time of its copy, so only its unread records show that the group is long gone.
    fn is_stale_copy(&self, retention_ms: i64) -> bool {
        let is_old = self.lag.age_ms().is_some_and(|age_ms| age_ms >= retention_ms);
        self.position.is_copied && (is_old || self.missed.is_some())
    }

    fn record(&mut self, remainder: Remainder, deleted_until: Option<Offset>, now: TimestampMs) {
        let deleted = self.position.committed.zip(deleted_until);
        self.missed =
            deleted.and_then(|(committed, start)| missed_offsets(committed, self.finished_offset, start));
        if remainder.is_finished {
            self.finished_offset = Some(remainder.high_watermark);
        }
        self.lag = match self.uncommitted_since {
            Some(offset) => PartitionLag::since(offset, Some(remainder), now),
            None => PartitionLag::of(self.position.committed, Some(remainder), now),
        };
        if self.lag == PartitionLag::Uncommitted {
            self.uncommitted_since = Some(remainder.high_watermark);
            self.first_record_age_ms = PartitionLag::since(0, Some(remainder), now).age_ms();
        }
    }
}

impl Snapshot {
    /// Lists the groups and their positions. Their lag is unknown until [`Self::measure`].
    pub async fn collect(coordinator: &GroupCoordinator, image: &Image, config: &BrokerConfig) -> Self {
        let mut snapshot = Self::default();
        snapshot.totals.counters = *coordinator.retired.lock();
        let has_lease = coordinator.has_lease();
        // A shard that cannot be inspected was just unloaded, and is reported by its new coordinator.
        for shard in coordinator.shards() {
            match shard.inspect(ottla_groups_core::Shard::stats).await {
                Ok(stats) if has_lease => snapshot.totals.add(&stats),
                Ok(stats) => snapshot.totals.counters.add(&stats.counters),
                Err(_) => {}
            }
        }
        let mut remaining =
            Remaining { groups: config.metrics_groups_max, partitions: config.metrics_group_partitions_max };
        for importance in Importance::DESCENDING {
            for shard in coordinator.leased_shards() {
                let sampled = shard.inspect(|machine| {
                    for group in machine.observe().filter(|group| Importance::of(group) == importance) {
                        snapshot.add(image, &group, &mut remaining);
                    }
                });
                _ = sampled.await;
            }
        }
        snapshot
    }

    fn add(&mut self, image: &Image, group: &GroupSummary<'_>, remaining: &mut Remaining) {
        // The last member may have left since the running groups were sampled.
        if self.groups.contains_key(group.group_id) {
            return;
        }
        if group.is_abandoned() {
            self.abandoned += 1;
            return;
        }
        let Some(groups) = remaining.groups.checked_sub(1 + group.group_id.len() / USUAL_ID_BYTES) else {
            self.omitted += 1;
            return;
        };
        remaining.groups = groups;
        let mut positions = positions(image, group);
        positions.retain(|position| !position.is_stale);
        let mut partitions = None;
        if positions.len() <= remaining.partitions {
            remaining.partitions -= positions.len();
            let sample = |position| PartitionSample {
                position,
                lag: PartitionLag::Unanswered,
                uncommitted_since: None,
                finished_offset: None,
                missed: None,
                first_record_age_ms: None,
            };
            partitions = Some(positions.into_iter().map(sample).collect());
        } else {
            self.omitted += 1;
        }
        let GroupSummary { group_type, state, members, .. } = *group;
        self.groups.insert(
            group.group_id.clone(),
            GroupSample { group_type, state, members, partitions, queue_lag: None },
        );
    }

    /// Asks the leaders. A partition without an answer keeps a lower bound from `previous`, taken `elapsed_ms` ago.
    pub async fn measure(&mut self, meter: &LagMeter, previous: &Self, elapsed_ms: i64) {
        for (id, group) in &mut self.groups {
            let Some(earlier) = previous.groups.get(id) else { continue };
            let has_commits = group.has_commits();
            for sample in group.partitions.iter_mut().flatten() {
                let Some(last) = earlier.partition(&sample.position) else { continue };
                if has_commits && sample.position.committed.is_none() {
                    sample.uncommitted_since = last.uncommitted_since;
                }
                if sample.position.committed == last.position.committed {
                    sample.finished_offset = last.finished_offset;
                    sample.missed.clone_from(&last.missed);
                }
                let advanced = sample.offset().saturating_sub(last.offset());
                if sample.offset() != NO_OFFSET && last.offset() != NO_OFFSET {
                    sample.lag = last.lag.carried_forward(advanced, elapsed_ms);
                }
            }
        }
        let samples = self.groups.values().flat_map(|group| group.partitions.iter().flatten());
        let probes = samples.map(|sample| (sample.position.at, sample.offset())).collect();
        let remainders = meter.remainders(probes).await;
        let now = meter.clock.wall_ms();
        for sample in self.groups.values_mut().flat_map(|group| group.partitions.iter_mut().flatten()) {
            if let Some((remainder, deleted_until)) = remainders.get(&(sample.position.at, sample.offset())) {
                sample.record(*remainder, *deleted_until, now);
            }
        }
    }

    /// Call this after [`Self::measure`].
    pub fn remove_stale_copies(&mut self, retention_ms: i64) {
        for partitions in self.groups.values_mut().filter_map(|group| group.partitions.as_mut()) {
            partitions.retain(|sample| !sample.is_stale_copy(retention_ms));
        }
    }

    pub fn memory_bytes(&self) -> usize {
        let samples = |group: &GroupSample| 1 + group.partitions.as_ref().map_or(0, Vec::len);
        self.groups.values().map(samples).sum::<usize>() * SAMPLE_BYTES
    }
}
