//! The share coordinator: one shard for each partition of `__share_group_state` that this broker leads.

use super::Queues;
use ottla_coordinator::shard::{Shard, StateMachine};
use ottla_coordinator_core::codec::RecordError;
use ottla_coordinator_core::{Batch, Sequence};
use ottla_groups::coordinator_config;
use ottla_groups_core::Topics;
use ottla_metadata::Image;
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::Metadata;
use ottla_node::network::LogLimit;
use ottla_queues_core::{Operation, Record, Response, ShareKey};
use ottla_replication::replicas::Partition;
use ottla_replication::replicas::topic_settings::is_cleanup_paused;
use ottla_types::{ErrorCode, Timestamps, broker_key};
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

#[derive(Debug)]
pub(super) struct ShareState {
    machine: ottla_queues_core::Shard<oneshot::Sender<Response>>,
    metadata: Arc<Metadata>,
    config: Arc<BrokerConfig>,
    /// The monotonic time of the next scan for obsolete state.
    next_scan_ms: u64,
}

impl Queues {
    pub(super) fn follow_shards(&self, before: &Image, image: &Image, tasks: &mut JoinSet<()>) {
        let max_updates = self
            .broker
            .config
            .settings
            .get(broker_key!("share.coordinator.snapshot.update.records.per.snapshot"));
        self.shards.follow(image, self.broker.clock, tasks, |_, _| ShareState {
            machine: ottla_queues_core::Shard::new(self.quota.clone(), max_updates),
            metadata: self.broker.metadata.clone(),
            config: self.broker.config.clone(),
            next_scan_ms: u64::MAX,
        });
        let config = &self.broker.config;
        let has_pause_changed = is_cleanup_paused(image, config) != is_cleanup_paused(before, config);
        if has_pause_changed || !image.topics_deleted_since(before).is_empty() {
            self.shards.all().iter().for_each(|shard| shard.update(ShareState::delete_obsolete));
        }
    }

    /// Whether the shard of this partition of `__share_group_state` is open for requests.
    pub fn is_loaded(&self, partition: i32) -> bool {
        self.shards
            .at(partition)
            .is_some_and(|shard| shard.inspect(|machine| Ok(machine.is_loaded())) == Ok(true))
    }

    /// Passes an operation to the local shard of `key`.
    pub(super) async fn coordinate(&self, key: &ShareKey, operation: Operation) -> Response {
        let (image, (sender, receiver)) = (self.broker.metadata.image(), oneshot::channel());
        // This broker may not know the partition yet, so the caller has to retry.
        image.partition(key.id).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        self.shards
            .of(&image, &key.to_string())?
            .update(|it, now| it.machine.handle(sender, key, operation, now.wall_ms));
        drop(image);
        let response = tokio::time::timeout(self.write_timeout, receiver).await;
        response.map_err(|_| ErrorCode::CoordinatorNotAvailable)?.unwrap_or(Err(ErrorCode::NotCoordinator))
    }
}

impl ShareState {
    fn delete_obsolete(&mut self, now: Timestamps) {
        let image = self.metadata.image();
        let settings = coordinator_config(&self.config, &image);
        self.machine.delete_obsolete(|id| image.presence(id), settings.retention_ms(), now);
        self.next_scan_ms = now.now_ms.saturating_add(settings.offsets_retention_check_interval_ms);
    }
}

impl StateMachine for ShareState {
    const CONTENTS: &'static str = "share state";
    const IS_BOUND_TO_EPOCH: bool = false;

    type Core = ottla_queues_core::Shard<oneshot::Sender<Response>>;

    fn core(&self) -> &Self::Core {
        &self.machine
    }

    /// Skipping an unreadable record could lose a delayed record that had become due.
    fn replay(&mut self, key: &[u8], value: Option<&[u8]>, _: Timestamps) -> Result<(), RecordError> {
        Record::decode(key, value).map(|record| self.machine.replay(record))
    }

    fn loaded(&mut self, now: Timestamps) {
        self.machine.loaded();
        self.delete_obsolete(now);
    }

    fn next_batch(&self, now_ms: u64) -> Option<Batch> {
        self.machine.next_batch(now_ms)
    }

    fn appended(&mut self, sequence: Sequence) {
        self.machine.appended(sequence);
    }

    fn append_failed(&mut self, replica: &Partition, error: ErrorCode, now_ms: u64) {
        static LIMIT: LogLimit = LogLimit::new();
        if let Some(suppressed) = LIMIT.pass().filter(|_| error != ErrorCode::NotLeaderOrFollower) {
            tracing::warn!(shard = %replica, %error, suppressed, "cannot write the state of share groups");
        }
        self.machine.append_failed(now_ms);
    }

    fn committed(&mut self, _: &Arc<Shard<Self>>, sequence: Sequence, _: Timestamps) {
        self.machine.committed(sequence);
    }

    fn poll_timeout(&self) -> u64 {
        self.machine.poll_timeout().min(self.next_scan_ms)
    }

    fn handle_timeout(&mut self, now: Timestamps) {
        if now.now_ms >= self.next_scan_ms {
            self.delete_obsolete(now);
        }
    }

    fn respond(&mut self) {
        self.machine.drain_responses().for_each(|(sender, response)| _ = sender.send(response));
    }

    fn check(&self) {
        self.machine.check();
    }
}
