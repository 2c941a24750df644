//! Applies metadata changes to the local replicas.
//!
//! Runs on the publisher's thread and touches only what changed. A replica whose log cannot be created or
//! opened stays registered without a log and returns `KAFKA_STORAGE_ERROR`; it is never silently recreated
//! empty.

mod mirror;
mod open;
mod reconcile;
mod tier;

use super::following::{Fetchers, follower_log};
use super::partition::{Partition, ReplicaState, Role, lock_log};
use super::{Outbox, Replicas, Topic};
use crate::replicas::topic_settings::TopicSettings;
use ottla_metadata::{ConfigResourceKind, Image, ImageDelta, PartitionImage, TopicImage};
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::publisher::Apply;
use ottla_node::metrics::Metrics;
use ottla_node::process::clock::Clock;
use ottla_protocol::fetch_response::Replicated;
use ottla_queues_core::holds::{self, Hold};
use ottla_replication_core::{InitialFetchState, Leader, LogPosition, UpdateResult};
use ottla_storage::LogDirs;
use ottla_types::{
    BrokerEpoch, BrokerId, ErrorCode, Offset, TopicId, TopicIdPartition, TopicPartition, Uuid, broker_key,
    fail_point,
};
use parking_lot::MutexGuard;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Creates, deletes and reconfigures this broker's replicas, and switches them between leader and follower.
#[derive(Debug)]
pub struct ReplicaApplier {
    me: BrokerId,
    /// Distinguishes this process's registration from those of earlier runs.
    incarnation_id: Uuid,
    config: Arc<BrokerConfig>,
    clock: Clock,
    dirs: Arc<LogDirs>,
    replicas: Arc<Replicas>,
    metrics: Arc<Metrics>,
    outbox: Outbox,
    fetchers: Arc<dyn Fetchers>,
    /// Checkpointed before the last shutdown. Each entry is consumed by its replica's first role change.
    high_watermarks: BTreeMap<TopicPartition, Offset>,
    /// Set once an image containing this incarnation's registration has been applied.
    is_caught_up: bool,
    /// Replicas whose log creation failed with a transient error.
    retries: BTreeSet<TopicIdPartition>,
    /// Newly assigned replicas whose logs have not been created yet.
    to_create: BTreeSet<TopicIdPartition>,
    /// Replicas in a hung directory that missed a change because a write held their lock, or that wait to follow.
    outdated: BTreeSet<TopicIdPartition>,
    /// The holds of the declared queues, by the name of their topic.
    holds: BTreeMap<String, BTreeSet<Hold>>,
}

/// The broker components that a [`ReplicaApplier`] updates.
#[derive(Debug)]
pub struct ApplierTargets {
    pub dirs: Arc<LogDirs>,
    pub replicas: Arc<Replicas>,
    pub metrics: Arc<Metrics>,
    pub outbox: Outbox,
    pub fetchers: Arc<dyn Fetchers>,
}

impl ReplicaApplier {
    pub fn new(
        config: Arc<BrokerConfig>,
        incarnation_id: Uuid,
        clock: Clock,
        targets: ApplierTargets,
    ) -> Self {
        let ApplierTargets { dirs, replicas, metrics, outbox, fetchers } = targets;
        let high_watermarks = dirs.high_watermarks();
        let me = config.node_id;
        let applier = Self {
            me,
            incarnation_id,
            config,
            clock,
            dirs,
            replicas,
            metrics,
            outbox,
            fetchers,
            high_watermarks,
            is_caught_up: false,
            retries: BTreeSet::new(),
            to_create: BTreeSet::new(),
            outdated: BTreeSet::new(),
            holds: BTreeMap::new(),
        };
        // Static quotas apply until the metadata overrides them.
        applier.apply_broker_settings(&Image::default());
        applier
    }
}

impl Apply for ReplicaApplier {
    fn apply(&mut self, image: &Image, delta: &ImageDelta) {
        fail_point!("act-on-old-metadata", self.is_caught_up = true);
        if self.is_caught_up {
            return self.apply_delta(image, delta);
        }
        // Earlier images are older than the logs on disk. Acting on them could delete a replica that was
        // assigned again later, or lead a partition that has another leader.
        if self.is_registered_in(image) {
            self.is_caught_up = true;
            self.reconcile_logs(image);
            self.apply_delta(image, &ImageDelta::everything(image));
            // Lost logs must be reported before this image is published, because the broker then asks to be unfenced.
            while self.create_next(image) {}
            super::flush::flush_recovered(self.replicas.partitions(), self.clock.now());
        }
    }

    fn create_next(&mut self, image: &Image) -> bool {
        fail_point!(
            "failover-waits-for-replicas",
            while let Some(id) = self.to_create.pop_first() {
                self.apply_partition(image, id)
            }
        );
        if let Some(id) = self.to_create.pop_first() {
            self.apply_partition(image, id);
        }
        !self.to_create.is_empty()
    }

    fn has_retries(&self) -> bool {
        !self.retries.is_empty() || !self.outdated.is_empty()
    }

    fn retry(&mut self, image: &Image) {
        for id in std::mem::take(&mut self.outdated) {
            self.apply_partition(image, id);
            if let (Some(topic), Some(replica)) =
                (self.replicas.topic_by_id(id.topic_id), self.replicas.get(id))
            {
                self.apply_settings(&topic, vec![replica.clone()]);
                self.apply_brokers(image, vec![replica]);
            }
        }
        for id in self.retries.clone() {
            self.apply_partition(image, id);
        }
    }
}

impl ReplicaApplier {
    /// False if the image predates this process, or if another process has taken over its broker id.
    fn is_registered_in(&self, image: &Image) -> bool {
        fail_point!("act-on-old-metadata", return true);
        image.broker(self.me).is_some_and(|me| me.incarnation_id == self.incarnation_id)
    }

    fn apply_delta(&mut self, image: &Image, delta: &ImageDelta) {
        // A new replica gets its budget before its leader accepts fetches from it.
        if delta.move_plans || image.unfinished_plans().next().is_some() {
            self.replicas.quotas.moves.apply(image, self.me);
        }
        for topic in delta.topics_deleted.values() {
            self.delete_topic(image, topic);
        }
        // Resolve settings first, so that a changed partition applies its new settings and state in one step.
        let reconfigured = self.resolve_settings(image, delta);
        for &id in &delta.partitions {
            if self.replicas.get(id).is_some() {
                self.apply_partition(image, id);
            } else if image.partition(id).is_some_and(|partition| partition.replicas.contains(&self.me)) {
                self.to_create.insert(id);
            }
        }
        for topic in reconfigured {
            self.apply_settings(&topic, topic.partitions());
        }
        if !delta.brokers.is_empty() {
            let concerned = self.replicas_shared_with(image, &delta.brokers);
            self.apply_brokers(image, concerned.clone());
            self.retry_offline_replicas(image, &concerned);
        }
    }

    /// The local replicas of the partitions that have a replica on one of `brokers`.
    fn replicas_shared_with(&self, image: &Image, brokers: &BTreeSet<BrokerId>) -> Vec<Arc<Partition>> {
        let is_shared = |id: &TopicIdPartition| brokers.iter().any(|broker| image.has_replica(*broker, *id));
        image.partitions_of(self.me).filter(is_shared).filter_map(|id| self.replicas.get(id)).collect()
    }

    fn delete_topic(&mut self, image: &Image, topic: &TopicImage) {
        for index in 0..topic.partitions.len() {
            let partition = i32::try_from(index).unwrap_or(i32::MAX);
            self.remove(image, TopicIdPartition { topic_id: topic.id, partition });
        }
        self.metrics.remove_topic(&topic.name);
    }

    fn remove(&mut self, image: &Image, id: TopicIdPartition) {
        self.retries.remove(&id);
        self.fetchers.unfollow(&id);
        let Some(replica) = self.replicas.remove(id) else { return };
        ottla_node::probe!(ReplicaLog { id, log: None });
        let mut state = replica.lock();
        let may_be_sole_copy = image.partition(id).is_some_and(|partition| state.may_be_sole_copy(partition));
        state.role = Role::Follower {
            leader: BrokerId::NONE,
            leader_epoch: state.leader_epoch(),
            high_watermark: state.high_watermark(),
        };
        state.log = Err("the replica was removed".to_owned());
        state.fail_waiters(ErrorCode::UnknownTopicOrPartition);
        drop(state);
        let name = TopicPartition::new(&*replica.topic, id.partition);
        if !may_be_sole_copy {
            self.give_up_log(image, &name, id.topic_id);
        } else if let Err(error) = self.dirs.forget_replica(&name, id.topic_id) {
            tracing::error!(%error, %name, "cannot rename a stray log");
        }
    }

    /// Deletes a log, unless the other replicas may have its records only in the bucket. The partition's leader then
    /// decides about it.
    fn give_up_log(&self, image: &Image, name: &TopicPartition, topic_id: TopicId) {
        let now = self.clock.wall_ms();
        let is_empty = || self.dirs.get(name).is_some_and(|log| log.lock().size_bytes() == 0);
        let is_remote = image.topic(topic_id).is_some_and(|topic| image.relies_on_bucket(&topic.name));
        let removed = if !is_remote || is_empty() {
            self.dirs.delete(name, now)
        } else {
            self.dirs.move_out(name, now)
        };
        match removed.and_then(|_| self.dirs.forget_replica(name, topic_id)) {
            Ok(()) => tracing::debug!(%name, "replica removed"),
            Err(error) => tracing::error!(%error, %name, "cannot delete the replica's log"),
        }
    }

    fn apply_partition(&mut self, image: &Image, id: TopicIdPartition) {
        let (Some(topic), Some(partition)) = (image.topic(id.topic_id), image.partition(id)) else { return };
        if !partition.replicas.contains(&self.me) {
            self.remove(image, id);
            return;
        }
        let hosted = self.host_topic(image, topic);
        let replica = match hosted.partition(id.partition) {
            Some(replica) => {
                self.retry_log(image, &hosted, &replica, partition);
                replica
            }
            None => {
                let replica = self.create_replica(image, &hosted, id, partition);
                self.replicas.add(&hosted, replica.clone());
                replica
            }
        };
        self.assume_role(image, &hosted, &replica, partition);
    }

    fn lock_or_postpone<'a>(&mut self, replica: &'a Partition) -> Option<MutexGuard<'a, ReplicaState>> {
        let state = replica.lock_unless_hung();
        replica.mark_changed();
        self.outdated.extend(state.is_none().then_some(replica.id));
        state
    }

    fn host_topic(&self, image: &Image, topic: &TopicImage) -> Arc<Topic> {
        if let Some(hosted) = self.replicas.topic_by_id(topic.id) {
            return hosted;
        }
        let settings = self.settings_of(image, &topic.name);
        let metrics = self.metrics.topic(&topic.name);
        self.replicas.add_topic(Topic::new(topic.id, topic.name.clone(), Arc::new(settings), metrics))
    }

    fn assume_role(
        &mut self,
        image: &Image,
        topic: &Topic,
        replica: &Arc<Partition>,
        partition: &PartitionImage,
    ) {
        let now_ms = self.clock.now_ms();
        let Some(mut guard) = self.lock_or_postpone(replica) else { return };
        ottla_node::probe!(ReplicaLog { id: replica.id, log: guard.log.as_ref().ok() });
        guard.unclean_epoch = Some(partition.unclean_epoch).filter(|epoch| epoch.0 > 0);
        guard.is_in_sync = partition.isr.contains(&self.me);
        let is_empty = || guard.log().is_ok_and(|log| log.log_end_offset() == log.log_start_offset());
        if guard.agreed_epoch < partition.unclean_epoch && (guard.is_in_sync || is_empty()) {
            guard.agreed_epoch = partition.unclean_epoch;
        }
        guard.is_fenced = topic.settings.load().is_read_only;
        guard.holds.offsets.apply(&topic.settings.load().holds);
        guard.tier.relies_on_bucket = topic.settings.load().relies_on_bucket();
        if !self.apply_mirror(image, replica, &mut guard) {
            return;
        }
        self.apply_tier(image, replica, &mut guard, partition);
        if let Role::Leader(leader) = &mut guard.role {
            let config = topic.settings.load().replication;
            match leader.handle_metadata_change(now_ms, config, partition, image) {
                UpdateResult::Stale => return,
                UpdateResult::Applied => {
                    begin_epoch(&guard, partition, replica);
                    return replica.run_effects(&mut guard);
                }
                UpdateResult::NotLeader => {}
            }
        }
        if partition.leader == self.me
            && self.is_registered_in(image)
            && guard.log.is_ok()
            && !guard.tier.must_resume
        {
            self.fetchers.unfollow(&replica.id);
            self.lead(image, topic, replica, &mut guard, partition);
        } else {
            self.follow(topic, replica, &mut guard, partition);
        }
    }

    fn follow(
        &mut self,
        topic: &Topic,
        replica: &Arc<Partition>,
        state: &mut ReplicaState,
        partition: &PartitionImage,
    ) {
        let known = self.known_high_watermark(replica, state);
        // A recreated log is shorter than the one that the high watermark was learned for.
        let high_watermark =
            state.log().map_or(known, |log| known.clamp(log.local_start_offset(), log.log_end_offset()));
        let (leader, leader_epoch) = (partition.leader, partition.leader_epoch);
        state.role = Role::Follower { leader, leader_epoch, high_watermark };
        state.replicated = Replicated { partition_epoch: partition.partition_epoch.0, offset: 0 };
        state.fail_waiters(ErrorCode::NotLeaderOrFollower);
        if !state.is_in_sync && replica.is_hung() {
            // In an idle partition a fetch needs no write, and would bring this replica back into the ISR.
            self.outdated.insert(replica.id);
            return self.fetchers.unfollow(&replica.id);
        }
        let log = match state.log() {
            // A fetch at the end of a log on a failed disk would bring this replica back into the ISR.
            Ok(log) if !leader.is_none() && leader != self.me && log.offline_reason().is_none() => {
                follower_log(&log)
            }
            _ => return self.fetchers.unfollow(&replica.id),
        };
        let settings = topic.settings.load();
        let flush_first = settings.replication.count_flushed_only;
        fail_point!("follower-ignores-config-change", let flush_first = false);
        let follow = InitialFetchState { leader_epoch, log, high_watermark, flush_first };
        self.fetchers
            .throttle(replica.id, settings.throttled_followers.contains(replica.id.partition, self.me));
        self.fetchers.follow(leader, replica.id, follow, !state.is_in_sync || state.mirrored.is_some());
    }

    fn lead(
        &mut self,
        image: &Image,
        topic: &Topic,
        replica: &Arc<Partition>,
        state: &mut ReplicaState,
        partition: &PartitionImage,
    ) {
        begin_epoch(state, partition, replica);
        let high_watermark = self.known_high_watermark(replica, state);
        let Ok(mut log) = lock_log(&state.log) else { return };
        log.begin_leadership(self.clock.wall_ms());
        let position = LogPosition {
            log_start_offset: log.log_start_offset(),
            log_end_offset: log.log_end_offset(),
            flushed_offset: log.flushed_offset(),
            high_watermark: high_watermark.max(log.local_start_offset()),
        };
        drop(log);
        let epoch = image.broker(self.me).map_or(BrokerEpoch::NONE, |broker| broker.epoch);
        let config = topic.settings.load().replication;
        let now_ms = self.clock.now_ms();
        let leader = Leader::new(now_ms, (self.me, epoch), config, partition, position, image);
        state.role = Role::Leader(Box::new(leader));
        if config.count_flushed_only {
            replica.request_flush();
        } else if partition.recovering && !image.awaits_restore(&self.config.static_settings) {
            state.possible_loss_ms = Some(now_ms);
        }
        replica.run_effects(state);
        state.data.wake_all();
    }

    fn known_high_watermark(&mut self, replica: &Partition, state: &ReplicaState) -> Offset {
        let name = TopicPartition::new(&*replica.topic, replica.id.partition);
        match self.high_watermarks.remove(&name) {
            Some(saved) => saved.max(state.high_watermark()),
            None => state.high_watermark(),
        }
    }

    /// Stores the new settings of the topics that `delta` reconfigures, and returns those topics.
    fn resolve_settings(&mut self, image: &Image, delta: &ImageDelta) -> Vec<Arc<Topic>> {
        if delta.configs.is_empty() {
            return Vec::new();
        }
        self.apply_broker_settings(image);
        let with_other_holds = self.update_holds(image, delta);
        let mut topics: BTreeSet<&str> = with_other_holds.iter().map(String::as_str).collect();
        let mut all = false;
        for resource in &delta.configs {
            match resource.kind {
                ConfigResourceKind::Topic => _ = topics.insert(&resource.name),
                ConfigResourceKind::Broker => all = true,
                ConfigResourceKind::ClientMetrics | ConfigResourceKind::Group => {}
            }
        }
        let changed = if all {
            self.replicas.topics()
        } else {
            topics.into_iter().filter_map(|name| self.replicas.topic(name)).collect()
        };
        for topic in &changed {
            topic.settings.store(Arc::new(self.settings_of(image, &topic.name)));
        }
        changed
    }

    fn settings_of(&self, image: &Image, topic: &str) -> TopicSettings {
        TopicSettings::resolve(image, topic, self.me, &self.config).with_holds(
            image,
            topic,
            self.holds.get(topic),
        )
    }

    /// Follows the declarations of queues, and returns the topics whose holds have changed.
    fn update_holds(&mut self, image: &Image, delta: &ImageDelta) -> Vec<String> {
        if delta.configs.iter().all(|resource| resource.kind == ConfigResourceKind::Topic) {
            return Vec::new();
        }
        let former = std::mem::replace(&mut self.holds, holds::by_topic(image, &self.config.static_settings));
        let topics = former.keys().chain(self.holds.keys());
        topics.filter(|topic| former.get(*topic) != self.holds.get(*topic)).cloned().collect()
    }

    fn apply_broker_settings(&self, image: &Image) {
        let streams: i32 =
            image.broker_config(broker_key!("num.replica.fetchers"), self.me, &self.config.static_settings);
        self.fetchers.set_stream_count(streams.max(1).unsigned_abs());
        let rate = |key| image.broker_config(key, self.me, &self.config.static_settings);
        let (now_ms, quotas) = (self.clock.now_ms(), &self.replicas.quotas);
        quotas.leader.set(now_ms, rate(broker_key!("leader.replication.throttled.rate")));
        quotas.follower.set(now_ms, rate(broker_key!("follower.replication.throttled.rate")));
        quotas.mirrors.set(now_ms, rate(broker_key!("mirror.replication.throttled.rate")));
        quotas.between_dirs.set(now_ms, rate(broker_key!("replica.alter.log.dirs.io.max.bytes.per.second")));
    }

    fn apply_settings(&mut self, topic: &Topic, replicas: Vec<Arc<Partition>>) {
        let settings = topic.settings.load_full();
        let flush_first = settings.replication.count_flushed_only;
        let now_ms = self.clock.now_ms();
        for replica in replicas {
            let Some(mut state) = self.lock_or_postpone(&replica) else { continue };
            // An outdated replica may not know yet that it has become a copy.
            state.is_fenced = settings.is_read_only || state.is_fenced && self.outdated.contains(&replica.id);
            state.holds.offsets.apply(&settings.holds);
            state.tier.relies_on_bucket = settings.relies_on_bucket();
            fail_point!(
                "follower-ignores-config-change",
                if state.leader().is_err() {
                    continue;
                }
            );
            if let Ok(mut log) = state.log() {
                log.set_config(settings.log.clone());
            }
            if let Role::Leader(leader) = &mut state.role {
                leader.handle_config_change(now_ms, settings.replication);
                if flush_first {
                    replica.request_flush();
                }
            }
            replica.run_effects(&mut state);
            drop(state);
            self.fetchers.set_flush_first(&replica.id, flush_first);
            self.fetchers
                .throttle(replica.id, settings.throttled_followers.contains(replica.id.partition, self.me));
        }
    }

    fn apply_brokers(&mut self, image: &Image, replicas: Vec<Arc<Partition>>) {
        let now_ms = self.clock.now_ms();
        for replica in replicas {
            let Some(mut state) = self.lock_or_postpone(&replica) else { continue };
            if let Role::Leader(leader) = &mut state.role {
                leader.handle_brokers_change(now_ms, image);
                replica.run_effects(&mut state);
            }
        }
    }
}

fn begin_epoch(state: &ReplicaState, partition: &PartitionImage, replica: &Partition) {
    if let Ok(mut log) = state.log()
        && let Err(error) = log.begin_epoch(partition.leader_epoch).and_then(|()| log.limit_purged_offset())
    {
        // Not fatal: the first append also writes the epoch.
        tracing::warn!(%error, %replica, "cannot write the leader epoch checkpoint");
    }
}
