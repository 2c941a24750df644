//! A group's coordinator samples its share-partitions, so that their records are reported without consumers too.

use super::Queues;
use super::describe::Progress;
use futures::future::join_all;
use ottla_coordinator_core::Presence;
use ottla_groups::QueueLags;
use ottla_groups_core::Topics;
use ottla_groups_core::share::each_partition;
use ottla_metadata::diagnostics::{PartitionLag, TotalLag, Unread};
use ottla_node::metrics::Exposition;
use ottla_queues_core::{ShareKey, creation_of, is_paused};
use ottla_types::share::{DueJobs, RecordCounts};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
const CONCURRENT_SAMPLES: usize = 200;

#[derive(Debug, Clone)]
pub(super) struct Sample {
    creation: Option<String>,
    pub topic: Arc<str>,
    /// A share-partition keeps its last progress while it cannot be described.
    pub progress: Option<Progress>,
    is_current: bool,
}

impl Sample {
    pub fn counts(&self) -> Option<RecordCounts> {
        self.progress.as_ref()?.counts
    }

    fn due(&self) -> Option<&DueJobs> {
        self.progress.as_ref().filter(|_| self.is_current)?.due.as_ref()
    }

    fn lag(&self) -> PartitionLag {
        match self.counts() {
            _ if !self.is_current => PartitionLag::Unanswered,
            Some(counts) => {
                let age_ms = self.due().and_then(|due| due.oldest_age_ms);
                PartitionLag::Exact(Unread { records: counts.lag(), age_ms })
            }
            None => PartitionLag::Uncommitted,
        }
    }
}

fn total_lag(samples: &[Sample]) -> TotalLag {
    TotalLag::of(samples.iter().map(Sample::lag))
}

fn total_counts(samples: &[Sample]) -> RecordCounts {
    let mut total = RecordCounts::default();
    samples.iter().filter_map(Sample::counts).for_each(|counts| total.add(&counts));
    total
}

fn by_topic(samples: &[Sample]) -> impl Iterator<Item = &[Sample]> {
    samples.chunk_by(|a, b| a.topic == b.topic)
}

impl QueueLags for Queues {
    fn group_lags(&self) -> BTreeMap<Arc<str>, TotalLag> {
        self.samples_by_group().into_iter().map(|(group, samples)| (group, total_lag(&samples))).collect()
    }

    fn polled_groups(&self) -> BTreeSet<Arc<str>> {
        let samples = self.samples.lock();
        let polled = samples.iter().filter(|(_, sample)| sample.due().is_some_and(|due| due.is_polled));
        polled.map(|(key, _)| key.group.clone()).collect()
    }
}

impl Queues {
    /// Also restores lost state.
    pub(super) async fn sample_groups(self: &Arc<Self>) {
        loop {
            ottla_runtime::beat::sleep(SAMPLE_INTERVAL).await;
            let mut keys = BTreeSet::new();
            for shard in self.broker.groups.leased_shards() {
                let inspected = shard.inspect(|machine| {
                    for (group, found) in machine.share_groups() {
                        keys.extend(
                            each_partition(&found.state.initialized)
                                .map(|id| ShareKey::of_jobs(group.clone(), id)),
                        );
                    }
                });
                let _ = inspected.await;
            }
            let mut groups: Vec<_> = keys.iter().map(|key| key.group.clone()).collect();
            groups.dedup();
            for some in self.track(keys).chunks(CONCURRENT_SAMPLES) {
                self.sample(some).await;
            }
            // The count also finishes interrupted retries, and lets retention have the letters that were dealt with.
            for some in groups.chunks(CONCURRENT_SAMPLES) {
                join_all(some.iter().map(|group| self.count_dead(group))).await;
            }
            self.unload_unused_letters();
            self.expire_recent_ids();
            self.lines.lock().retain(|_, line| line.strong_count() > 0);
        }
    }

    /// Returns the keys that can be described.
    fn track(self: &Arc<Self>, mut keys: BTreeSet<ShareKey>) -> Vec<ShareKey> {
        let image = self.broker.metadata.image();
        // The state of an unknown partition is kept, but has no leader to describe it.
        keys.retain(|key| image.partition(key.id).is_some());
        let mut samples = self.samples.lock();
        let gone = samples.extract_if(.., |key, _| !keys.contains(key));
        // The jobs of a queue that DeleteQueue has removed are no loss of the next queue with its name.
        let is_lost = |(key, sample): &(ShareKey, Sample)| {
            image.presence(key.id) == Presence::Deleted
                && sample.creation.as_deref() == creation_of(&image, &key.group)
        };
        let deleted: Vec<_> = gone.filter(is_lost).collect();
        if !deleted.is_empty() {
            ottla_runtime::spawn(self.clone().report_deleted(deleted));
        }
        for key in &keys {
            if let Some(topic) = image.topic(key.id.topic_id) {
                let new = || Sample {
                    topic: topic.name.clone(),
                    creation: creation_of(&image, &key.group).map(str::to_owned),
                    progress: None,
                    is_current: false,
                };
                samples.entry(key.clone()).or_insert_with(new);
            }
        }
        Vec::from_iter(keys)
    }

    async fn sample(self: &Arc<Self>, keys: &[ShareKey]) {
        let mut lost = BTreeMap::<_, Vec<_>>::new();
        for (key, found) in keys.iter().zip(join_all(keys.iter().map(|key| self.describe(key))).await) {
            let mut samples = self.samples.lock();
            let Some(sample) = samples.get_mut(key) else { continue };
            sample.is_current = matches!(found, Ok(Some(_)));
            match found {
                Ok(Some(progress)) => sample.progress = Some(progress),
                Ok(None) => lost.entry(&key.group).or_default().push(key.id),
                Err(_) => {}
            }
        }
        lost.into_iter().for_each(|(group, ids)| self.initialize(group, ids));
    }

    pub(super) fn samples_by_group(&self) -> BTreeMap<Arc<str>, Vec<Sample>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (key, sample) in self.samples.lock().iter() {
            groups.entry(key.group.clone()).or_default().push(sample.clone());
        }
        groups
    }

    /// The lag of each group in the partitions of each topic, at the last sample.
    pub fn lags(&self) -> BTreeMap<(Arc<str>, Arc<str>), Vec<PartitionLag>> {
        let mut lags = BTreeMap::new();
        for (group, samples) in self.samples_by_group() {
            for of_topic in by_topic(&samples) {
                lags.insert(
                    (group.clone(), of_topic[0].topic.clone()),
                    of_topic.iter().map(Sample::lag).collect(),
                );
            }
        }
        lags
    }

    /// The groups that a broker's limit holds up, each with one cause.
    pub fn blocked(&self) -> BTreeMap<Arc<str>, String> {
        let mut causes: BTreeMap<_, _> =
            self.recent_refusals().keys().map(|id| (id.clone(), super::OUT_OF_MEMORY.to_owned())).collect();
        for (key, sample) in self.samples.lock().iter() {
            if let Some(obstacle) = sample.due().and_then(|due| due.obstacle.as_ref()) {
                causes.entry(key.group.clone()).or_insert_with(|| obstacle.clone());
            }
        }
        causes
    }

    /// The paused groups that had waiting jobs at the last sample, each with their number.
    pub fn paused(&self) -> Vec<(String, u64)> {
        let groups = self.samples_by_group().into_iter();
        let waiting = groups
            .map(|(group, samples)| (group.to_string(), total_counts(&samples).available.unsigned_abs()));
        waiting.filter(|(group, jobs)| *jobs > 0 && is_paused(&self.broker.metadata.image(), group)).collect()
    }

    pub(super) fn write_group_metrics(&self, out: &mut Exposition) {
        let groups = self.samples_by_group();
        let mut shown: Vec<_> = groups
            .iter()
            .flat_map(|(group, samples)| by_topic(samples).map(move |some| (group, some)))
            .collect();
        let pairs = shown.len();
        // The limit drops the queues without a backlog first.
        shown.sort_by_cached_key(|(_, samples)| total_counts(samples).lag() == 0);
        shown.truncate(self.broker.config.metrics_groups_max);
        let name = "ottla_share_groups_left_out";
        out.family(
            name,
            "gauge",
            "Pairs of share group and topic whose series are omitted because of the limit.",
        );
        out.sample(name, &[], pairs - shown.len());
        let name = "ottla_share_group_records";
        out.family(name, "gauge", "Unfinished records of a share group, by state.");
        // An old sample, or a sum of some partitions, would pass for the present backlog.
        for (group, samples) in shown.iter().filter(|(_, samples)| total_lag(samples).records.is_some()) {
            let RecordCounts { available, in_flight, delayed, archiving, .. } = total_counts(samples);
            for (state, value) in [
                ("available", available),
                ("in_flight", in_flight),
                ("delayed", delayed),
                ("archiving", archiving),
            ] {
                out.sample(name, &[("group", group), ("topic", &samples[0].topic), ("state", state)], value);
            }
        }
        let name = "ottla_share_group_dead_records_total";
        out.family(name, "counter", "Records that a share group has given up since its last offset reset.");
        for (group, samples) in
            shown.iter().filter(|(_, samples)| samples.iter().all(|sample| sample.progress.is_some()))
        {
            out.sample(name, &[("group", group), ("topic", &samples[0].topic)], total_counts(samples).dead);
        }
        self.write_queue_metrics(
            shown.iter().map(|(group, _)| ((*group).clone(), &groups[*group][..])).collect(),
            out,
        );
    }

    fn write_queue_metrics(&self, mut groups: BTreeMap<Arc<str>, &[Sample]>, out: &mut Exposition) {
        const GAUGES: [(&str, &str); 4] = [
            ("ottla_share_group_due_records", "Records of a share group that a worker could start now."),
            ("ottla_share_group_oldest_due_seconds", "Age of the oldest due record of a share group."),
            ("ottla_share_group_paused", "1 if a share group is paused."),
            ("ottla_share_group_blocked", "1 if a limit of a broker holds up the records of a share group."),
        ];
        let blocked = self.blocked();
        for group in blocked.keys().take(self.broker.config.metrics_groups_max) {
            groups.entry(group.clone()).or_default();
        }
        let mut rows = Vec::new();
        for (group, samples) in groups {
            let status = self.status(&group);
            let due: Option<i64> = samples.iter().map(|sample| Some(sample.due()?.due)).sum();
            let due = due
                .filter(|_| !samples.is_empty())
                .map(|due| status.due(due, total_counts(samples).in_flight));
            let age = total_lag(samples).age_ms.map(|age_ms| age_ms as f64 / 1000.0);
            let is_blocked = blocked.contains_key(&group);
            let blockage = (is_blocked || due.is_some()).then_some(f64::from(is_blocked));
            rows.push((group, [due.map(|due| due as f64), age, Some(f64::from(status.is_paused)), blockage]));
        }
        for (column, (name, help)) in GAUGES.into_iter().enumerate() {
            out.family(name, "gauge", help);
            for (group, values) in &rows {
                if let Some(value) = values[column] {
                    out.sample(name, &[("group", group)], value);
                }
            }
        }
    }
}
