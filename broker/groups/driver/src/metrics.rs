//! Metrics of the groups that this broker coordinates: state, members and lag.
//!
//! Only the last snapshot is kept between scrapes.

use super::lag::LagMeter;
use super::snapshot::{PartitionSample, Snapshot};
use crate::GroupCoordinator;
use arc_swap::ArcSwap;
use ottla_groups_core::Counters;
use ottla_groups_core::coordinator::GroupType;
use ottla_metadata::diagnostics::TotalLag;
use ottla_metadata::memory::{Charge, Use};
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::Metadata;
use ottla_node::metrics::{Exposition, Metrics};
use ottla_protocol::cluster_admin::{BrokerReport, GroupReport};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// A snapshot is reused for this long, so that several scrapers cost no more than one.
const MAX_AGE: Duration = Duration::from_secs(1);
/// The partitions of one group whose missed offsets a health report names.
const MISSED_RANGES_LISTED: usize = 3;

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
        Some(sample.position.committed? as f64)
    }),
    ("ottla_group_partition_lag", "Records the group has not read.", |sample| {
        Some(sample.lag.records()? as f64)
    }),
    ("ottla_group_partition_lag_seconds", "Age of the first record the group has not read.", |sample| {
        sample.lag.age_ms().filter(|_| !sample.position.is_left).map(seconds)
    }),
];

/// The source of the lag of share groups, which commit no offsets.
pub trait QueueLags: std::fmt::Debug + Send + Sync {
    /// The unfinished records of each group, with the age of the oldest due one.
    fn group_lags(&self) -> BTreeMap<Arc<str>, TotalLag>;

    /// The groups that have SQS workers, which together count as one member.
    fn polled_groups(&self) -> std::collections::BTreeSet<Arc<str>>;
}

/// Samples the groups on demand and caches the result.
#[derive(Debug)]
pub struct GroupMetrics {
    config: Arc<BrokerConfig>,
    metadata: Arc<Metadata>,
    groups: Arc<GroupCoordinator>,
    queues: Arc<dyn QueueLags>,
    lag: LagMeter,
    /// Locked during a refresh, so that concurrent scrapes share it.
    taken_at: Mutex<Option<Instant>>,
    last: ArcSwap<Snapshot>,
    last_memory: parking_lot::Mutex<Charge>,
}

impl GroupMetrics {
    pub fn new(
        config: Arc<BrokerConfig>,
        metadata: Arc<Metadata>,
        groups: Arc<GroupCoordinator>,
        queues: Arc<dyn QueueLags>,
        lag: LagMeter,
    ) -> Arc<Self> {
        Arc::new(Self {
            last_memory: config.memory.ledger.charge(Use::Reports, 0).into(),
            config,
            metadata,
            groups,
            queues,
            lag,
            taken_at: Mutex::default(),
            last: ArcSwap::default(),
        })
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

    /// Adds the same groups and values as the metrics have, for `ottla cluster health`.
    pub async fn add_to(&self, report: &mut BrokerReport) {
        self.refresh().await;
        let snapshot = self.last.load();
        report.groups_left_out = snapshot.omitted;
        for (id, group) in &snapshot.groups {
            let TotalLag { records, age_ms, unknown_partitions } = group.lag();
            let missed_ranges = group.missed().take(MISSED_RANGES_LISTED).map(|(position, offsets)| {
                (position.topic.to_string(), position.at.partition, offsets.start, offsets.end - 1)
            });
            report.groups.push(GroupReport {
                group: id.to_string(),
                members: group.members,
                lag: records,
                lag_ms: age_ms,
                uncommitted_age_ms: group.uncommitted_age_ms(id),
                missed_records: group.missed_records(),
                missed_ranges: missed_ranges.collect(),
            });
            if unknown_partitions > 0 && group.group_type != GroupType::Share {
                report.groups_with_unknown_lag.push(id.to_string());
            }
        }
    }

    /// Takes a new snapshot unless the last one is still fresh.
    async fn refresh(&self) {
        let mut taken_at = self.taken_at.lock().await;
        if taken_at.is_some_and(|taken_at| taken_at.elapsed() < MAX_AGE) {
            return;
        }
        let mut snapshot = Snapshot::collect(&self.groups, &self.metadata.image(), &self.config).await;
        let elapsed_ms = taken_at.map_or(0, |taken_at| taken_at.elapsed().as_millis() as i64);
        snapshot.measure(&self.lag, &self.last.load_full(), elapsed_ms).await;
        snapshot.remove_stale_copies(self.groups.settings.load().broker.offsets_retention_ms);
        let polled = self.queues.polled_groups();
        for (id, lag) in self.queues.group_lags() {
            if let Some(group) =
                snapshot.groups.get_mut(&id).filter(|group| group.group_type == GroupType::Share)
            {
                group.queue_lag = Some(lag);
                group.members += usize::from(polled.contains(&id));
            }
        }
        self.last_memory.lock().set(snapshot.memory_bytes());
        self.last.store(Arc::new(snapshot));
        *taken_at = Some(Instant::now());
    }

    fn expose(&self, out: &mut Exposition) {
        let snapshot = self.last.load();
        write_totals(&snapshot, out);
        let name = "ottla_group_evictions_total";
        out.family(name, "counter", "Abandoned groups that were deleted because memory was short.");
        out.sample(name, &[], self.groups.evictions.load(Relaxed));
        write_groups(&snapshot, out);
        write_lags(&snapshot, out);
        if self.config.partition_metrics {
            write_partitions(&snapshot, out);
        }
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
        (
            "ottla_groups_abandoned",
            "Groups that have been unused for offsets.retention.minutes.",
            snapshot.abandoned,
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
    for (id, group) in &snapshot.groups {
        let labels = [("group", &**id), ("type", group.group_type.name()), ("state", group.state)];
        out.sample("ottla_group_state", &labels, 1);
    }
    out.family(
        "ottla_group_members",
        "gauge",
        "Members of the group. All SQS workers of a queue count as one.",
    );
    for (id, group) in &snapshot.groups {
        out.sample("ottla_group_members", &[("group", id)], group.members);
    }
    let name = "ottla_group_lag_unknown_partitions";
    out.family(
        name,
        "gauge",
        "Partitions in which the group's lag is unknown, for lack of a commit or a leader.",
    );
    // The lag of a share group is measured elsewhere.
    let of_logs = snapshot.groups.iter().filter(|(_, group)| group.group_type != GroupType::Share);
    for (id, group) in of_logs.filter(|(_, group)| group.partitions.is_some()) {
        out.sample(name, &[("group", id)], group.lag().unknown_partitions);
    }
    let name = "ottla_group_missed_records";
    out.family(name, "gauge", "Records that were deleted before the group had read them; absent if none.");
    for (id, group) in snapshot.groups.iter().filter(|(_, group)| group.missed_records() > 0) {
        out.sample(name, &[("group", id)], group.missed_records());
    }
}

fn write_lags(snapshot: &Snapshot, out: &mut Exposition) {
    let (mut by_group, mut by_topic) = (Vec::new(), Vec::new());
    for (id, group) in &snapshot.groups {
        by_group.push((vec![("group", &**id)], group.lag()));
        for samples in
            group.partitions.iter().flat_map(|all| all.chunk_by(|a, b| a.position.topic == b.position.topic))
        {
            let position = &samples[0].position;
            let mut lag = TotalLag::of(samples.iter().map(|sample| sample.lag));
            // Nobody waits for the records of a topic that the group has left.
            lag.age_ms = lag.age_ms.filter(|_| !position.is_left);
            by_topic.push((vec![("group", &**id), ("topic", &*position.topic)], lag));
        }
    }
    for (records_name, age_name, rows) in [
        ("ottla_group_lag", "ottla_group_lag_seconds", by_group),
        ("ottla_group_topic_lag", "ottla_group_topic_lag_seconds", by_topic),
    ] {
        out.family(records_name, "gauge", "Records the group has not read.");
        for (labels, lag) in &rows {
            if let Some(records) = lag.records {
                out.sample(records_name, labels, records);
            }
        }
        out.family(age_name, "gauge", "Age of the oldest record the group has not read.");
        for (labels, lag) in &rows {
            if let Some(age_ms) = lag.age_ms {
                out.sample(age_name, labels, seconds(age_ms));
            }
        }
    }
}

fn write_partitions(snapshot: &Snapshot, out: &mut Exposition) {
    for (name, help, read) in PARTITION_ROWS {
        out.family(name, "gauge", help);
        for (id, group) in &snapshot.groups {
            for sample in group.partitions.iter().flatten() {
                if let Some(value) = read(sample) {
                    let partition = sample.position.at.partition.to_string();
                    let labels =
                        [("group", &**id), ("topic", &*sample.position.topic), ("partition", &*partition)];
                    out.sample(name, &labels, value);
                }
            }
        }
    }
}

fn seconds(ms: i64) -> f64 {
    ms as f64 / 1000.0
}
