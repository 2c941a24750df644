//! Metrics of the groups that this broker coordinates: state, members and lag.
//!
//! Only the last snapshot is kept between scrapes. At most `ottla.metrics.groups.max` groups, with
//! `ottla.metrics.group.partitions.max` partitions in total, get their own series; the rest are only counted.

use super::lag::{Lag, LagMeter, committed_offsets};
use crate::config::BrokerConfig;
use crate::groups::GroupCoordinator;
use crate::metadata::Metadata;
use crate::metrics::{Exposition, Metrics};
use arc_swap::ArcSwap;
use ottla_core::group::Counters;
use ottla_core::group::coordinator::{GroupSummary, GroupType, Stats};
use ottla_core::metadata::Image;
use ottla_protocol::cluster_admin::GroupReport;
use ottla_types::{Offset, TopicIdPartition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// A snapshot is reused for this long, so that several scrapers cost no more than one.
const MAX_AGE: Duration = Duration::from_secs(1);

/// The state of all local groups at one scrape.
#[derive(Debug, Default)]
struct Snapshot {
    totals: Stats,
    groups: Vec<GroupSample>,
    /// Groups whose series, or whose lag series, were omitted because of the limits.
    omitted: usize,
}

#[derive(Debug)]
struct GroupSample {
    id: Arc<str>,
    group_type: GroupType,
    state: &'static str,
    members: usize,
    /// `None` if the partition limit was reached.
    partitions: Option<Vec<PartitionSample>>,
}

#[derive(Debug)]
struct PartitionSample {
    topic: Arc<str>,
    at: TopicIdPartition,
    committed: Offset,
    /// `None` if the partition's leader has not answered since this broker became the coordinator.
    lag: Option<Lag>,
    /// The leader did not answer this time, and `lag` is derived from its last answer.
    is_stale: bool,
}

impl GroupSample {
    fn lag(&self) -> Option<Lag> {
        total(self.partitions.as_ref()?)
    }
}

/// The sum of the records and the greatest age; `None` if one is unknown, because a partial sum would look like progress.
fn total(partitions: &[PartitionSample]) -> Option<Lag> {
    partitions.iter().try_fold(Lag { records: 0, age_ms: 0 }, |sum, sample| {
        Some(Lag {
            records: sum.records.saturating_add(sample.lag?.records),
            age_ms: sum.age_ms.max(sample.lag?.age_ms),
        })
    })
}

impl PartitionSample {
    /// A lower bound for the lag `elapsed` later, when the group has reached `committed`.
    fn carried_forward(&self, committed: Offset, elapsed: Duration) -> Option<Lag> {
        let last = self.lag?;
        let records = last.records.saturating_add(self.committed).saturating_sub(committed).max(0);
        Some(Lag {
            records,
            age_ms: if records > 0 { last.age_ms.saturating_add(elapsed.as_millis() as i64) } else { 0 },
        })
    }
}

type CounterRow = (&'static str, &'static str, fn(&Counters) -> u64);

const COUNTERS: [CounterRow; 6] = [
    ("ottla_group_offset_commits_total", "Offsets committed.", |all| all.offset_commits),
    ("ottla_group_offset_deletions_total", "Committed offsets deleted by request.", |all| {
        all.offset_deletions
    }),
    ("ottla_group_offset_expirations_total", "Committed offsets that expired.", |all| all.offset_expirations),
    ("ottla_group_classic_rebalances_total", "Rebalances of classic groups completed.", |all| {
        all.classic_rebalances
    }),
    ("ottla_group_consumer_rebalances_total", "New epochs of consumer groups.", |all| {
        all.consumer_rebalances
    }),
    ("ottla_group_expired_members_total", "Members removed after a session or rebalance timeout.", |all| {
        all.expired_members
    }),
];

type PartitionRow = (&'static str, &'static str, fn(&PartitionSample) -> Option<f64>);

const PARTITION_ROWS: [PartitionRow; 3] = [
    ("ottla_group_partition_committed_offset", "The group's committed offset.", |sample| {
        Some(sample.committed as f64)
    }),
    ("ottla_group_partition_lag", "Records the group has not read.", |sample| {
        Some(sample.lag?.records as f64)
    }),
    ("ottla_group_partition_lag_seconds", "Age of the first record the group has not read.", |sample| {
        Some(seconds(sample.lag?.age_ms))
    }),
];

/// Samples the groups on demand and caches the result.
#[derive(Debug)]
pub struct GroupMetrics {
    config: Arc<BrokerConfig>,
    metadata: Arc<Metadata>,
    groups: Arc<GroupCoordinator>,
    lag: LagMeter,
    /// Locked during a refresh, so that concurrent scrapes share it.
    taken_at: Mutex<Option<Instant>>,
    last: ArcSwap<Snapshot>,
}

impl GroupMetrics {
    pub fn new(
        config: Arc<BrokerConfig>,
        metadata: Arc<Metadata>,
        groups: Arc<GroupCoordinator>,
        lag: LagMeter,
    ) -> Arc<Self> {
        Arc::new(Self { config, metadata, groups, lag, taken_at: Mutex::default(), last: ArcSwap::default() })
    }

    /// Adds the group metrics to every scrape of `metrics`.
    pub fn register(self: &Arc<Self>, metrics: &Metrics) {
        let this = self.clone();
        metrics.set_pre_scrape_hook(move || {
            let this = this.clone();
            Box::pin(async move { this.refresh().await })
        });
        let this = self.clone();
        metrics.add_source(move |out| this.expose(out));
    }

    /// Reports the same groups and values as the metrics, for `ottla cluster health`.
    pub async fn report(&self) -> Vec<GroupReport> {
        self.refresh().await;
        let describe = |group: &GroupSample| {
            let (lag, lag_ms) = group.lag().map(|lag| (lag.records, lag.age_ms)).unzip();
            GroupReport { group: group.id.to_string(), members: group.members, lag, lag_ms }
        };
        self.last.load().groups.iter().map(describe).collect()
    }

    /// Takes a new snapshot unless the last one is still fresh.
    async fn refresh(&self) {
        let mut taken_at = self.taken_at.lock().await;
        if taken_at.is_some_and(|taken_at| taken_at.elapsed() < MAX_AGE) {
            return;
        }
        let mut snapshot = self.collect().await;
        let all = snapshot.groups.iter().flat_map(|group| group.partitions.iter().flatten());
        let lags = self.lag.measure(all.map(|sample| (sample.at, sample.committed)).collect()).await;
        let (previous, elapsed) =
            (self.last.load_full(), taken_at.map(|taken_at| taken_at.elapsed()).unwrap_or_default());
        let previous: BTreeMap<_, _> = previous
            .groups
            .iter()
            .flat_map(|group| {
                group.partitions.iter().flatten().map(move |sample| ((&*group.id, sample.at), sample))
            })
            .collect();
        for group in &mut snapshot.groups {
            for sample in group.partitions.iter_mut().flatten() {
                let measured = lags.get(&(sample.at, sample.committed)).copied();
                sample.is_stale = measured.is_none();
                sample.lag = measured.or_else(|| {
                    previous.get(&(&*group.id, sample.at))?.carried_forward(sample.committed, elapsed)
                });
            }
        }
        self.last.store(Arc::new(snapshot));
        *taken_at = Some(Instant::now());
    }

    async fn collect(&self) -> Snapshot {
        let groups_max = self.config.metrics_groups_max;
        let mut remaining = self.config.metrics_group_partitions_max;
        let image = self.metadata.image();
        let mut snapshot = Snapshot::default();
        snapshot.totals.counters = *self.groups.retired.lock();
        for shard in self.groups.shards() {
            // A shard that was just unloaded is reported by its new coordinator.
            let _ = shard
                .inspect(|machine| {
                    snapshot.totals.add(&machine.stats());
                    for group in machine.observe() {
                        if snapshot.groups.len() < groups_max {
                            let group = sample_group(&image, &group, &mut remaining);
                            snapshot.omitted += usize::from(group.partitions.is_none());
                            snapshot.groups.push(group);
                        } else {
                            snapshot.omitted += 1;
                        }
                    }
                })
                .await;
        }
        snapshot
    }

    fn expose(&self, out: &mut Exposition) {
        let snapshot = self.last.load();
        write_totals(&snapshot, out);
        write_groups(&snapshot, out);
        write_lags(&snapshot, out);
        if self.config.partition_metrics {
            write_partitions(&snapshot, out);
        }
    }
}

fn sample_group(image: &Image, group: &GroupSummary<'_>, remaining: &mut usize) -> GroupSample {
    let count: usize = group.offsets.into_iter().flatten().map(|(_, partitions)| partitions.len()).sum();
    let partitions = (count <= *remaining).then(|| {
        *remaining -= count;
        let each = committed_offsets(image, group).map(|(topic, at, committed)| PartitionSample {
            topic: topic.clone(),
            at,
            committed,
            lag: None,
            is_stale: true,
        });
        each.collect()
    });
    GroupSample {
        id: group.group_id.clone(),
        group_type: group.group_type,
        state: group.state,
        members: group.members,
        partitions,
    }
}

fn write_totals(snapshot: &Snapshot, out: &mut Exposition) {
    out.family("ottla_groups", "gauge", "Groups coordinated here, by type and state.");
    for ((group_type, state), count) in &snapshot.totals.groups {
        out.sample("ottla_groups", &[("type", group_type.name()), ("state", state)], count);
    }
    let gauges = [
        ("ottla_groups_members", "Members of the groups coordinated here.", snapshot.totals.members),
        (
            "ottla_groups_offsets",
            "Offsets committed by the groups coordinated here.",
            snapshot.totals.offsets,
        ),
        (
            "ottla_groups_left_out",
            "Groups whose series are omitted because of the metrics limits.",
            snapshot.omitted,
        ),
    ];
    for (name, help, value) in gauges {
        out.family(name, "gauge", help);
        out.sample(name, &[], value);
    }
    for (name, help, read) in COUNTERS {
        out.family(name, "counter", help);
        out.sample(name, &[], read(&snapshot.totals.counters));
    }
}

fn write_groups(snapshot: &Snapshot, out: &mut Exposition) {
    out.family("ottla_group_state", "gauge", "Always 1; the labels carry the group's type and state.");
    for group in &snapshot.groups {
        let labels = [("group", &*group.id), ("type", group.group_type.name()), ("state", group.state)];
        out.sample("ottla_group_state", &labels, 1);
    }
    out.family("ottla_group_members", "gauge", "Members of the group.");
    for group in &snapshot.groups {
        out.sample("ottla_group_members", &[("group", &group.id)], group.members);
    }
    let name = "ottla_group_lag_unknown_partitions";
    out.family(name, "gauge", "Partitions of the group whose leader did not report its high watermark.");
    for group in &snapshot.groups {
        if let Some(partitions) = &group.partitions {
            out.sample(
                name,
                &[("group", &group.id)],
                partitions.iter().filter(|sample| sample.is_stale).count(),
            );
        }
    }
}

fn write_lags(snapshot: &Snapshot, out: &mut Exposition) {
    let (mut by_group, mut by_topic) = (Vec::new(), Vec::new());
    for group in &snapshot.groups {
        by_group.extend(group.lag().map(|lag| (vec![("group", &*group.id)], lag)));
        for topic in group.partitions.iter().flat_map(|all| all.chunk_by(|a, b| a.topic == b.topic)) {
            by_topic.extend(
                total(topic).map(|lag| (vec![("group", &*group.id), ("topic", &*topic[0].topic)], lag)),
            );
        }
    }
    for (records, age, rows) in [
        ("ottla_group_lag", "ottla_group_lag_seconds", by_group),
        ("ottla_group_topic_lag", "ottla_group_topic_lag_seconds", by_topic),
    ] {
        out.family(records, "gauge", "Records the group has not read, in the partitions it commits to.");
        rows.iter().for_each(|(labels, lag)| out.sample(records, labels, lag.records));
        out.family(age, "gauge", "Age of the oldest record the group has not read.");
        rows.iter().for_each(|(labels, lag)| out.sample(age, labels, seconds(lag.age_ms)));
    }
}

fn write_partitions(snapshot: &Snapshot, out: &mut Exposition) {
    for (name, help, read) in PARTITION_ROWS {
        out.family(name, "gauge", help);
        for group in &snapshot.groups {
            for sample in group.partitions.iter().flatten() {
                if let Some(value) = read(sample) {
                    let partition = sample.at.partition.to_string();
                    let labels =
                        [("group", &*group.id), ("topic", &*sample.topic), ("partition", &*partition)];
                    out.sample(name, &labels, value);
                }
            }
        }
    }
}

fn seconds(ms: i64) -> f64 {
    ms as f64 / 1000.0
}
