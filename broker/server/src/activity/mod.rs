//! Samples traffic, latency and lag for the console's graphs. The samples are kept only in memory.

mod current;
pub mod groups;
mod history;
pub mod managed;
mod topic_lag;

use history::{Busiest, History};
use ottla_groups::GroupCoordinator;
use ottla_groups::lag::LagMeter;
use ottla_metadata::memory::Ledger;
use ottla_node::metrics::{BucketCounts, Metrics, OTHER_TOPICS};
use ottla_protocol::cluster_admin::activity::{Activity, Period, merge};
use ottla_queues::Queues;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use topic_lag::TopicLag;

const INTERVAL_MS: u64 = Period::TenMinutes.step_ms();
/// Measuring lag asks every leader. Beyond this many committed offsets, it is done only once a minute unless
/// someone looks at it,
const FEW_OFFSETS: usize = 200;
/// and beyond this many only after the console has first been used.
const MANY_OFFSETS: usize = 1_000;
const WATCHED_FOR_MS: u64 = 600_000;
const MAX_WATCHED: usize = 32;
/// With these limits, all histories take 0.8 MB.
const MAX_TOPICS: usize = 128;
const MAX_LAGS: usize = 256;

#[derive(Debug)]
pub struct Monitor {
    metrics: Arc<Metrics>,
    groups: Arc<GroupCoordinator>,
    queues: Arc<Queues>,
    lag: LagMeter,
    ledger: Arc<Ledger>,
    /// Locked while the list is built.
    group_list: tokio::sync::Mutex<Option<Arc<groups::GroupList>>>,
    state: Mutex<State>,
    enabled: Notify,
    pub managed: managed::Declarations,
}

#[derive(Debug, Default)]
struct State {
    /// The wall-clock time of the last sample.
    sampled_ms: u64,
    /// The bytes per second in and out of each topic during the last interval.
    rates: BTreeMap<String, [u64; 2]>,
    /// Bytes in, bytes out, and the median and p99 of Produce.
    broker: Box<[History; 4]>,
    topics: Busiest<String, 2, MAX_TOPICS>,
    /// The key is a group and a topic, because a client may be allowed to see only some of the topics.
    lags: Busiest<(Arc<str>, Arc<str>), 1, MAX_LAGS>,
    /// The topics and groups whose graphs were requested last.
    watched: VecDeque<String>,
    lag_watched_until_ms: u64,
    was_queried: bool,
}

impl State {
    fn is_lag_due(&self, offsets: usize, now_ms: u64, begins_minute: bool) -> bool {
        offsets <= FEW_OFFSETS
            || now_ms < self.lag_watched_until_ms
            || begins_minute && (self.was_queried || offsets <= MANY_OFFSETS)
    }

    fn watch(&mut self, name: &str) {
        self.watched.retain(|other| other != name);
        self.watched.push_front(name.to_owned());
        self.watched.truncate(MAX_WATCHED);
    }
}

struct Counters {
    now_ms: u64,
    traffic: BTreeMap<String, [u64; 2]>,
    produce_times: BucketCounts,
}

impl Monitor {
    pub fn new(
        metrics: Arc<Metrics>,
        groups: Arc<GroupCoordinator>,
        queues: Arc<Queues>,
        lag: LagMeter,
        ledger: Arc<Ledger>,
    ) -> Arc<Self> {
        let (group_list, state, enabled, managed) = Default::default();
        Arc::new(Self { metrics, groups, queues, lag, ledger, group_list, state, enabled, managed })
    }

    /// Lets [`Self::run`] begin, so that a cluster without any console takes no samples.
    pub fn enable(&self) {
        self.enabled.notify_one();
    }

    pub fn record_query(&self) {
        self.state.lock().was_queried = true;
        self.enable();
    }

    pub async fn run(self: Arc<Self>) {
        self.enabled.notified().await;
        let (clock, mut before, mut offsets) = (self.lag.clock, self.counters(), 0);
        loop {
            // All brokers sample at the same moments, so that their series line up.
            tokio::time::sleep(Duration::from_millis(
                INTERVAL_MS + 50 - clock.wall_ms().unsigned_abs() % INTERVAL_MS,
            ))
            .await;
            let (time_ms, counters) = (clock.wall_ms().unsigned_abs(), self.counters());
            self.record_traffic(time_ms, &before, &counters);
            before = counters;
            let begins_minute = time_ms % Period::TwoHours.step_ms() < INTERVAL_MS;
            if begins_minute || offsets <= FEW_OFFSETS {
                offsets = self.count_offsets().await;
            }
            if self.state.lock().is_lag_due(offsets, clock.now_ms(), begins_minute) {
                self.record_lags(time_ms).await;
            }
            self.state.lock().sampled_ms = time_ms;
            self.forget_groups();
        }
    }

    fn counters(&self) -> Counters {
        Counters {
            now_ms: self.lag.clock.now_ms(),
            traffic: self.metrics.traffic(),
            produce_times: self.metrics.produce_times(),
        }
    }

    fn record_traffic(&self, time_ms: u64, before: &Counters, now: &Counters) {
        let elapsed_ms = (now.now_ms - before.now_ms).max(1);
        let State { rates, broker, topics, watched, .. } = &mut *self.state.lock();
        let rate = |(name, bytes): (&String, &[u64; 2])| {
            let earlier = before.traffic.get(name).copied().unwrap_or_default();
            (
                name.clone(),
                [0, 1].map(|side| (bytes[side].saturating_sub(earlier[side]) * 1_000).div_ceil(elapsed_ms)),
            )
        };
        *rates = now.traffic.iter().map(rate).collect();
        let totals = [0, 1].map(|side| Some(rates.values().map(|rate| rate[side]).sum()));
        let latencies =
            [0.5, 0.99].map(|quantile| now.produce_times.quantile_us(&before.produce_times, quantile));
        broker
            .iter_mut()
            .zip(totals.into_iter().chain(latencies))
            .for_each(|(history, value)| history.record(time_ms, value));
        rates.remove(OTHER_TOPICS);
        topics.record(time_ms, rates.iter().map(|(name, rate)| (name.clone(), rate.map(Some))), |name| {
            watched.contains(name)
        });
    }

    async fn record_lags(&self, time_ms: u64) {
        let groups = self.groups().await;
        let samples = groups.rows.iter().flat_map(|group| {
            // A graph adds up the topics, and cannot tell one that was never known from one that is new.
            let is_known = TopicLag::can_add_up(&group.lags);
            let records = move |lag: &TopicLag| lag.records.filter(|_| is_known);
            group.lags.iter().map(move |lag| ((group.id.clone(), lag.topic.clone()), [records(lag)]))
        });
        let State { lags, watched, .. } = &mut *self.state.lock();
        lags.record(time_ms, samples, |(group, _)| watched.iter().any(|name| **name == **group));
    }

    /// The history of the whole broker.
    pub fn broker_traffic(&self, period: Period) -> Activity {
        let state = self.state.lock();
        let [bytes_in, bytes_out, produce_p50_us, produce_p99_us] =
            state.broker.each_ref().map(|it| it.series(period, state.sampled_ms));
        Activity { bytes_in, bytes_out, produce_p50_us, produce_p99_us, ..Activity::default() }
    }

    /// The history of one topic, or the sum of all that are visible.
    pub fn topic_traffic(
        &self,
        topic: Option<&str>,
        period: Period,
        is_visible: impl Fn(&str) -> bool,
    ) -> Activity {
        let (mut state, mut sum) = (self.state.lock(), Activity::default());
        if let Some(topic) = topic.filter(|name| state.rates.contains_key(*name) && is_visible(name)) {
            state.watch(topic);
        }
        for (_, [bytes_in, bytes_out]) in
            state.topics.iter().filter(|(name, _)| topic.is_none_or(|it| it == *name) && is_visible(name))
        {
            merge(&mut sum.bytes_in, &bytes_in.series(period, state.sampled_ms), u64::saturating_add);
            merge(&mut sum.bytes_out, &bytes_out.series(period, state.sampled_ms), u64::saturating_add);
        }
        sum
    }

    /// The history of a group's lag in the visible topics.
    pub fn group_lag(&self, group: &str, period: Period, is_visible: impl Fn(&str) -> bool) -> Activity {
        let (mut state, mut sum) = (self.state.lock(), Activity::default());
        let mut unknown = Vec::new();
        state.watch(group);
        state.lag_watched_until_ms = self.lag.clock.now_ms() + WATCHED_FOR_MS;
        for (_, [lag]) in state.lags.iter().filter(|((id, topic), _)| **id == *group && is_visible(topic)) {
            let series = lag.series(period, state.sampled_ms);
            unknown.extend(
                series
                    .iter()
                    .enumerate()
                    .skip_while(|(_, it)| it.is_none())
                    .filter_map(|(at, it)| it.is_none().then_some(at)),
            );
            merge(&mut sum.lag, &series, u64::saturating_add);
        }
        // A sum without one of the topics would look like progress.
        unknown.into_iter().for_each(|at| sum.lag[at] = None);
        sum
    }
}
