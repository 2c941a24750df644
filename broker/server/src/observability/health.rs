//! Samples the broker's state for the readiness probe and for metrics.

use crate::observability::diagnostics::Diagnostics;
use crate::observability::http::Health;
use ottla_metadata::Image;
use ottla_metadata::diagnostics::{PartitionHealth, Replication};
use ottla_metadata::tolerance::{self, Layout};
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::Metadata;
use ottla_node::metrics::{
    ClusterSample, ControllerSample, DirSample, LeaderSample, PartitionSample, PartitionSource,
};
use ottla_node::process::clock::Clock;
use ottla_replication::membership::registration::Registration;
use ottla_replication::replicas::{Replicas, Role};
use ottla_storage::LogDirs;
use ottla_types::{BrokerId, Offset, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A read-only view of the components whose state is exported.
#[derive(Debug)]
pub struct BrokerHealth {
    pub config: Arc<BrokerConfig>,
    pub metadata: Arc<Metadata>,
    pub registration: Arc<Registration>,
    pub replicas: Arc<Replicas>,
    pub dirs: Arc<LogDirs>,
    pub diagnostics: Arc<Diagnostics>,
    pub clock: Clock,
}

impl Health for BrokerHealth {
    fn live(&self) -> Result<(), String> {
        Ok(())
    }

    fn ready(&self) -> Result<(), String> {
        let (image, me) = (self.metadata.image(), self.config.node_id);
        if self.registration.is_hung.load(std::sync::atomic::Ordering::Acquire) {
            return Err("a log directory hangs".to_owned());
        }
        if !self.registration.is_active_in(&image) {
            return Err("not registered with the controller".to_owned());
        }
        if self.registration.is_stale(&image) {
            return Err(
                "fenced, and receives no metadata: the controller must be able to reach advertised.listeners"
                    .to_owned(),
            );
        }
        if self.registration.isolation.is_left_behind() {
            return Err("cut off from the controller, and receives no metadata".to_owned());
        }
        if image.permits().contains_key(&me) {
            return Err("holds a permit to restart".to_owned());
        }
        // A replica that a move adds does not count, or a drain would make every other broker unready.
        let is_behind = |id: &TopicIdPartition| {
            image.partition(*id).is_some_and(|it| !it.isr.contains(&me) && !it.adding.contains(&me))
                || self.replicas.get(*id).is_some_and(|replica| replica.is_offline())
        };
        match image.partitions_of(me).find(is_behind) {
            None => Ok(()),
            Some(first) => {
                let behind = image.partitions_of(me).filter(is_behind).count();
                let name =
                    image.topic(first.topic_id).map_or_else(String::new, |topic| topic.name.to_string());
                Err(format!("{behind} replicas are not in sync, among them {name}-{}", first.partition))
            }
        }
    }
}

impl PartitionSource for BrokerHealth {
    fn visit(&self, show: &mut dyn FnMut(&PartitionSample<'_>)) {
        let image = self.metadata.image();
        for replica in self.replicas.partitions() {
            let adding = image.partition(replica.id).map_or(&[][..], |partition| &partition.adding);
            let Some(state) = replica.lock_unless_hung() else { continue };
            let leader = match &state.role {
                // Another broker has probably taken over, and the partition must not be counted twice.
                Role::Leader(leader)
                    if self.registration.isolation.is_isolated() && leader.isr().len() > 1 =>
                {
                    None
                }
                Role::Leader(leader) => Some(LeaderSample {
                    replicas: u32::try_from(leader.replicas().len()).unwrap_or(0),
                    in_sync_replicas: u32::try_from(leader.isr().len()).unwrap_or(0),
                    min_insync_replicas: u32::try_from(leader.required_in_sync()).unwrap_or(0),
                    health: Replication {
                        has_leader: true,
                        replicas: leader.replicas(),
                        adding,
                        isr: leader.isr(),
                    }
                    .health(leader.required_in_sync()),
                    late_transaction: state.late_transaction,
                }),
                Role::Follower { .. } => None,
            };
            let high_watermark = state.high_watermark();
            let Ok(mut log) = state.log() else { continue };
            show(&PartitionSample {
                topic: &replica.topic,
                partition: replica.id.partition,
                log_start_offset: log.log_start_offset(),
                log_end_offset: log.log_end_offset(),
                high_watermark,
                last_stable_offset: log.last_stable_offset(high_watermark),
                size_bytes: log.size_bytes(),
                segments: log.segment_count() as u64,
                leader,
            });
        }
    }

    fn knows_isrs(&self) -> bool {
        !self.registration.isolation.is_isolated()
    }
}

impl BrokerHealth {
    /// Samples the log directories and, on the active controller, the whole cluster.
    pub fn cluster_sample(&self) -> ClusterSample {
        let dirs = self.dirs.describe().into_iter().map(|view| DirSample {
            path: view.path,
            is_offline: view.offline.is_some(),
            is_full: view.full,
            free_bytes: view.free_bytes,
            total_bytes: view.total_bytes,
        });
        let controller = self.metadata.controller().is_local.then(|| self.controller_sample());
        let events = self.diagnostics.cluster.lock().counts();
        let mut sample =
            ClusterSample { controller, dirs: dirs.collect(), events, ..ClusterSample::default() };
        // A leader that is cut off would blame its healthy followers, which have turned to its successor.
        if self.knows_isrs() {
            let image = self.metadata.image();
            sample.followers = self.diagnostics.followers.lock().current();
            sample.out_of_sync = brokers_out_of_sync(&image);
            sample.copied_offsets = self.copied_offsets(&image);
            sample.throttled_followers = self.replicas.quotas.moves.throttled_followers(self.clock.now_ms());
            sample.has_controller_session = self.registration.is_active_in(&image);
        }
        sample
    }

    /// Sums, for each follower, the end offsets of the replicas that a move is adding and that are not in sync yet.
    fn copied_offsets(&self, image: &Image) -> BTreeMap<BrokerId, Offset> {
        let mut sums = BTreeMap::<BrokerId, Offset>::new();
        for id in image.partitions_of(self.config.node_id) {
            let Some(partition) = image.partition(id).filter(|partition| !partition.adding.is_empty()) else {
                continue;
            };
            let Some(replica) = self.replicas.get(id) else { continue };
            let Some(state) = replica.lock_unless_hung() else { continue };
            let Role::Leader(leader) = &state.role else { continue };
            for follower in leader.followers() {
                if partition.adding.contains(&follower.broker) && !partition.isr.contains(&follower.broker) {
                    let sum = sums.entry(follower.broker).or_default();
                    *sum = sum.saturating_add(follower.log_end_offset.unwrap_or(0));
                }
            }
        }
        sums
    }

    fn controller_sample(&self) -> ControllerSample {
        let image = self.metadata.image();
        let partitions = || image.topics().values().flat_map(|topic| topic.partitions.iter());
        let mut unhealthy = BTreeMap::new();
        for topic in image.topics().values() {
            for partition in &topic.partitions {
                match PartitionHealth::of(partition, topic, &image, &self.config.static_settings) {
                    PartitionHealth::InSync => {}
                    health => *unhealthy.entry((health, topic.name.clone())).or_default() += 1,
                }
            }
        }
        let full_directories = self.metadata.full_directories.lock().clone();
        let layout = Layout::of(&image, &self.config.static_settings, |_| false)
            .with_full_directories(&full_directories);
        ControllerSample {
            // The bound drops the least severe states first.
            unhealthy: unhealthy.into_iter().rev().take(self.config.metrics_topics_max).collect(),
            not_preferred_leaders: partitions().filter(|partition| !partition.has_preferred_leader()).count(),
            active_brokers: image.data_brokers().filter(|broker| broker.is_active()).count(),
            is_fenced: image.brokers().values().map(|other| (other.id, other.fenced)).collect(),
            restarting: image.permits().keys().copied().collect(),
            voters: image.membership().voters.len(),
            topics: image.topics().len(),
            tolerance: tolerance::assess(&layout),
            partitions: partitions().count(),
            offline_partitions: partitions().filter(|partition| partition.leader.is_none()).count(),
        }
    }
}

fn brokers_out_of_sync(image: &Image) -> BTreeSet<BrokerId> {
    let mut brokers = BTreeSet::new();
    for partition in image.topics().values().flat_map(|topic| topic.partitions.iter()) {
        brokers.extend(partition.replicas.iter().filter(|id| !partition.isr.contains(id)));
    }
    brokers
}
