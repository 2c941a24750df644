//! The metrics of share groups. A group's coordinator samples its records, so they are reported without consumers too.

use super::Queues;
use crate::metrics::Exposition;
use futures::future::join_all;
use ottla_core::diagnostics::{PartitionLag, TotalLag};
use ottla_core::group::share::each_partition;
use ottla_core::share::{Counters, ShareKey};
use ottla_types::share::RecordCounts;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
const CONCURRENT_SAMPLES: usize = 200;
const OUTCOMES: [&str; 6] = ["accepted", "released", "lock_expired", "rejected", "delivery_limit", "expired"];

#[derive(Debug, Default)]
pub(super) struct QueueMetrics {
    deliveries: AtomicI64,
    outcomes: [AtomicI64; OUTCOMES.len()],
    pub dead_letters: AtomicI64,
    pub dead_letter_failures: AtomicI64,
    pub state_failures: AtomicI64,
    /// A share-partition keeps its last counts while it cannot be described. It has none before its first fetch.
    samples: Mutex<BTreeMap<ShareKey, Option<RecordCounts>>>,
    /// The share-partitions whose last measurement failed. Locked after `samples`.
    unmeasured: Mutex<BTreeSet<ShareKey>>,
}

impl QueueMetrics {
    pub fn add(&self, counters: Counters) {
        let Counters { delivered, accepted, released, lock_expired, given_up } = counters;
        let totals = std::iter::once(&self.deliveries).chain(&self.outcomes);
        for (total, count) in
            totals.zip([delivered, accepted, released, lock_expired].into_iter().chain(given_up))
        {
            if count > 0 {
                total.fetch_add(count, Relaxed);
            }
        }
    }
}

impl Queues {
    /// Samples the groups that this broker coordinates, and restores their lost state, until the task is aborted.
    pub async fn monitor(self: Arc<Self>) {
        loop {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let mut keys = BTreeSet::new();
            for shard in self.broker.groups.leased_shards() {
                let inspected = shard.inspect(|machine| {
                    for (group, found) in machine.share_groups() {
                        keys.extend(
                            each_partition(&found.state.initialized)
                                .map(|id| ShareKey { group: group.clone(), id }),
                        );
                    }
                });
                let _ = inspected.await;
            }
            // The state of an unknown partition is kept, but has no leader to describe it.
            let image = self.broker.metadata.image();
            keys.retain(|key| image.partition(key.id).is_some());
            drop(image);
            self.metrics.samples.lock().retain(|key, _| keys.contains(key));
            self.metrics.unmeasured.lock().retain(|key| keys.contains(key));
            for some in Vec::from_iter(keys).chunks(CONCURRENT_SAMPLES) {
                self.sample(some).await;
            }
        }
    }

    async fn sample(self: &Arc<Self>, keys: &[ShareKey]) {
        let mut lost = BTreeMap::<_, Vec<_>>::new();
        for (key, found) in keys.iter().zip(join_all(keys.iter().map(|key| self.describe(key))).await) {
            if found.is_err() {
                self.metrics.unmeasured.lock().insert(key.clone());
            } else {
                self.metrics.unmeasured.lock().remove(key);
            }
            match found {
                Ok(Some(progress)) => _ = self.metrics.samples.lock().insert(key.clone(), progress.counts),
                Ok(None) => lost.entry(&key.group).or_default().push(key.id),
                Err(_) => {}
            }
        }
        lost.into_iter().for_each(|(group, ids)| self.initialize(group, ids));
    }

    /// The unfinished records of each group in each topic at the last sample, if they are known.
    pub fn lags(&self) -> BTreeMap<(Arc<str>, Arc<str>), Option<i64>> {
        let image = self.broker.metadata.image();
        let samples = self.metrics.samples.lock();
        let unmeasured = self.metrics.unmeasured.lock();
        let measured = samples.iter().filter(|(key, _)| !unmeasured.contains(*key));
        let known = measured.map(|(key, counts)| (key, PartitionLag::of_queue(counts.map(|it| it.lag()))));
        let unknown = unmeasured.iter().map(|key| (key, PartitionLag::Unanswered));
        let mut lags = BTreeMap::<_, Vec<PartitionLag>>::new();
        for (key, lag) in known.chain(unknown) {
            if let Some(topic) = image.topic(key.id.topic_id) {
                lags.entry((key.group.clone(), topic.name.clone())).or_default().push(lag);
            }
        }
        lags.into_iter().map(|(names, lags)| (names, TotalLag::of(lags).records)).collect()
    }

    pub fn write_metrics(&self, out: &mut Exposition) {
        let metrics = &self.metrics;
        let (sessions, partitions) = ({ self.sessions.lock().count() }, { self.partitions.lock().len() });
        let gauges = [
            ("ottla_share_sessions", "Open share sessions.", sessions),
            ("ottla_share_partitions", "Share-partitions that this leader has in memory.", partitions),
            ("ottla_share_memory_bytes", "Estimated memory of share groups.", self.quota.used_bytes()),
            ("ottla_share_memory_limit_bytes", "Memory limit of share groups.", self.quota.limit_bytes),
        ];
        for (name, help, value) in gauges {
            out.family(name, "gauge", help);
            out.sample(name, &[], value);
        }
        let counters = [
            (
                "ottla_share_deliveries_total",
                "Deliveries of records to share consumers.",
                &metrics.deliveries,
            ),
            ("ottla_share_dead_letters_total", "Dead letters written.", &metrics.dead_letters),
            (
                "ottla_share_dead_letter_failures_total",
                "Failed writes of dead letters.",
                &metrics.dead_letter_failures,
            ),
            (
                "ottla_share_state_failures_total",
                "Failed calls to a share coordinator.",
                &metrics.state_failures,
            ),
        ];
        for (name, help, value) in counters {
            out.family(name, "counter", help);
            out.sample(name, &[], value.load(Relaxed));
        }
        let name = "ottla_share_outcomes_total";
        out.family(
            name,
            "counter",
            "Records by the end of a delivery, or by the reason why they were given up.",
        );
        OUTCOMES
            .iter()
            .zip(&metrics.outcomes)
            .for_each(|(outcome, it)| out.sample(name, &[("outcome", outcome)], it.load(Relaxed)));
        self.write_group_metrics(out);
    }

    fn write_group_metrics(&self, out: &mut Exposition) {
        let lags = self.lags();
        let (image, samples) = (self.broker.metadata.image(), self.metrics.samples.lock());
        let mut totals = BTreeMap::<(&str, &str), RecordCounts>::new();
        for (key, counts) in samples.iter() {
            if let Some(topic) = image.topic(key.id.topic_id) {
                totals.entry((&key.group, &topic.name)).or_default().add(&counts.unwrap_or_default());
            }
        }
        // The limit drops the queues without a backlog first.
        let mut shown = Vec::from_iter(&totals);
        shown.sort_by_key(|(_, counts)| counts.lag() == 0);
        shown.truncate(self.broker.config.metrics_groups_max);
        let name = "ottla_share_groups_left_out";
        out.family(
            name,
            "gauge",
            "Pairs of share group and topic whose series are omitted because of the limit.",
        );
        out.sample(name, &[], totals.len() - shown.len());
        let shown = shown.into_iter();
        let name = "ottla_share_group_records";
        out.family(name, "gauge", "Unfinished records of a share group, by state.");
        // An old sample, or a sum of some partitions, would pass for the present backlog.
        let is_known =
            |group: &str, topic: &str| lags.get(&(group.into(), topic.into())).is_some_and(Option::is_some);
        for ((group, topic), it) in shown.clone().filter(|((group, topic), _)| is_known(group, topic)) {
            let states = ["available", "in_flight", "delayed", "archiving"].into_iter();
            for (state, value) in states.zip([it.available, it.in_flight, it.delayed, it.archiving]) {
                out.sample(name, &[("group", group), ("topic", topic), ("state", state)], value);
            }
        }
        let name = "ottla_share_group_dead_records_total";
        out.family(name, "counter", "Records that a share group has given up since its last offset reset.");
        shown.for_each(|((group, topic), it)| {
            out.sample(name, &[("group", group), ("topic", topic)], it.dead)
        });
    }
}
