//! Measures the replicas once in each interval, and those that are moving every few seconds.

use ottla_controller::balance::{Call, Histories, Outcome, Report, Traffic, View, Volumes};
use ottla_metadata::Image;
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::Metadata;
use ottla_node::process::blocking;
use ottla_node::process::clock::Clock;
use ottla_replication::replicas::Replicas;
use ottla_storage::LogDirs;
use ottla_types::{ErrorCode, TopicIdPartition, broker_key};
use std::sync::Arc;
use std::time::Duration;

const MAX_PAUSE_MS: u64 = 5_000;
/// Visiting more replicas would delay the connections of the thread.
const FEW_REPLICAS: usize = 500;

pub struct LoadReporter {
    pub config: Arc<BrokerConfig>,
    pub clock: Clock,
    pub metadata: Arc<Metadata>,
    pub replicas: Arc<Replicas>,
    pub dirs: Arc<LogDirs>,
}

impl LoadReporter {
    fn interval_ms(&self) -> u64 {
        View { image: &self.metadata.image(), file: &self.config.static_settings, now_ms: 0 }.interval_ms()
    }

    pub fn pause(&self) -> Duration {
        Duration::from_millis(MAX_PAUSE_MS.min(self.interval_ms() / 2))
    }

    pub async fn run(self: Arc<Self>) {
        let mut sampled_ms = self.clock.now_ms();
        let mut traffic = None;
        let mut histories = Histories::new();
        let mut informed_term = None;
        let mut is_refused = false;
        loop {
            self.metadata.wait_until(|image| self.is_needed(image)).await;
            let image = self.metadata.image();
            let is_heavy = image.replica_count(self.config.node_id) > FEW_REPLICAS;
            let term = Some(self.metadata.controller().term);
            let elapsed_ms = self.clock.now_ms() - sampled_ms;
            let ends_interval = elapsed_ms >= self.interval_ms();
            if ends_interval {
                sampled_ms += elapsed_ms;
                traffic = Some(blocking::run_if(is_heavy, || self.sample_traffic(elapsed_ms)));
            }
            let is_whole = ends_interval || term != informed_term;
            let has_news = is_whole || image.unfinished_plans().next().is_some();
            if ends_interval || has_news && !is_refused {
                let report = blocking::run_if(is_heavy, || Report {
                    broker: self.config.node_id,
                    weight: image.broker_config(
                        broker_key!("ottla.balance.weight"),
                        self.config.node_id,
                        &self.config.static_settings,
                    ),
                    volumes: self.volumes(),
                    sizes: self.sizes(&image, is_whole),
                    traffic: traffic.as_ref().filter(|_| is_whole).cloned(),
                    histories: if term == informed_term { Histories::new() } else { histories.clone() },
                });
                let outcome = self.metadata.call_balancer(Call::Report(report)).await;
                informed_term = None;
                is_refused = outcome.as_ref().is_err_and(|error| error.code == ErrorCode::PolicyViolation);
                if let Ok(Outcome::Histories(returned)) = outcome {
                    informed_term = term;
                    // A controller that was elected during the call has not received the histories yet.
                    if ends_interval && term == Some(self.metadata.controller().term) {
                        histories = returned;
                    }
                }
            }
            drop(image);
            ottla_runtime::beat::sleep(self.pause()).await;
        }
    }

    fn is_needed(&self, image: &Image) -> bool {
        let serves =
            image.broker(self.config.node_id).is_some_and(|me| me.is_active() && !me.is_controller_only());
        serves && image.data_brokers().nth(1).is_some()
    }

    fn sample_traffic(&self, elapsed_ms: u64) -> Vec<(TopicIdPartition, Traffic)> {
        let rate = |bytes: u64| bytes * 1_000 / elapsed_ms;
        let samples = self.replicas.partitions().into_iter().filter_map(|replica| {
            let state = replica.lock_unless_hung()?;
            let sample = replica.load.sample(state.high_watermark());
            let mut traffic =
                Traffic { produced: rate(sample.produced), is_queue: sample.is_queue, ..Traffic::default() };
            // A replica that was produced to has led during the interval.
            if state.leader().is_ok() || sample.produced > 0 {
                traffic.read_from_leader = rate(sample.consumed);
            } else {
                traffic.read_from_followers = rate(sample.consumed);
            }
            (traffic.total() > 0).then_some((replica.id, traffic))
        });
        samples.collect()
    }

    fn sizes(&self, image: &Image, is_whole: bool) -> Vec<(TopicIdPartition, u64)> {
        let me = self.config.node_id;
        let is_planned = |key: &TopicIdPartition| {
            image
                .unfinished_plans()
                .any(|plan| plan.moving.contains_key(key) || plan.pending.contains_key(key))
        };
        let sizes = image.partitions_of(me).filter(|key| is_whole || is_planned(key)).filter_map(|key| {
            image
                .partition(key)
                .filter(|partition| partition.leader == me || partition.adding.contains(&me))?;
            let bytes = self.replicas.get(key)?.lock_unless_hung()?.log().ok()?.size_bytes();
            Some((key, bytes))
        });
        sizes.collect()
    }

    fn volumes(&self) -> Option<Volumes> {
        let mut sum = Volumes::default();
        for dir in self
            .dirs
            .describe_without_logs()
            .iter()
            .filter(|dir| dir.takes_partitions && dir.offline.is_none())
        {
            sum.total_bytes += u64::try_from(dir.total_bytes).ok()?;
            sum.free_bytes += u64::try_from(dir.free_bytes).ok()?;
        }
        Some(sum)
    }
}
