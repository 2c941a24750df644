//! Creates, resets and deletes the state of a share group at its group coordinator, one change at a time.
//!
//! [`ottla_core::group::share::StateChange`] describes the steps.

use super::Queues;
use crate::coordinator::StateTopic;
use crate::network::RepeatLimit;
use futures::future::try_join_all;
use ottla_core::controller::ApiError;
use ottla_core::diagnostics::quote;
use ottla_core::group::share::{Group, StateChange, each_partition};
use ottla_core::share::{Operation, ShareKey};
use ottla_types::{ErrorCode, Offset, TimestampMs, TopicId, TopicIdPartition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const CONCURRENT_CALLS: usize = 500;
const RETRY_BACKOFF: Duration = Duration::from_millis(25);
/// Heartbeats ask for the initialization again, but it pauses for this long after a failure.
const FAILURE_BACKOFF: Duration = Duration::from_secs(1);

/// The right to change one group, until it is dropped.
struct Change {
    queues: Arc<Queues>,
    group: Arc<str>,
}

impl Drop for Change {
    fn drop(&mut self) {
        self.queues.changing.lock().remove(&self.group);
    }
}

impl Queues {
    /// Reads the committed state of a share group that this broker coordinates.
    pub async fn group(&self, id: &str) -> Result<Group, ApiError> {
        let shard = self.broker.groups.shard_of(&self.broker.metadata.image(), id)?;
        Ok(shard.read(|machine| machine.share_group(id).cloned()).await??)
    }

    fn try_change(self: &Arc<Self>, group: &str) -> Option<Change> {
        let is_free = self.changing.lock().insert(group.into());
        is_free.then(|| Change { queues: self.clone(), group: group.into() })
    }

    async fn change(self: &Arc<Self>, group: &str) -> Change {
        loop {
            match self.try_change(group) {
                Some(change) => return change,
                None => sleep(RETRY_BACKOFF).await,
            }
        }
    }

    /// Creates the state of the subscribed partitions in the background, and again that of the `lost` ones.
    pub fn initialize(self: &Arc<Self>, group: &str, lost: Vec<TopicIdPartition>) {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        let Some(change) = self.try_change(group) else { return };
        ottla_runtime::spawn(async move {
            let Err(error) = change.initialize(lost).await else { return };
            if let Some(suppressed) = LIMIT.pass(&change.group) {
                tracing::warn!(%error, suppressed, "cannot create the state of share group {}; retrying", quote(&change.group));
            }
            sleep(FAILURE_BACKOFF).await;
        });
    }

    pub async fn reset_offsets(
        self: &Arc<Self>,
        group: &str,
        offsets: BTreeMap<TopicIdPartition, Offset>,
    ) -> Result<(), ApiError> {
        let targets: Vec<_> = offsets.into_iter().map(|(id, offset)| (id, Some(offset))).collect();
        self.change(group).await.apply(StateChange::Reset, &targets).await
    }

    /// Returns the group as it was before.
    pub async fn delete_offsets(
        self: &Arc<Self>,
        group: &str,
        is_selected: impl Fn(TopicId) -> bool,
    ) -> Result<Group, ApiError> {
        let change = self.change(group).await;
        let before = self.group(group).await?;
        let mut targets: Vec<_> = each_partition(&before.state.initialized)
            .chain(each_partition(&before.state.uncertain))
            .map(|id| (id, None))
            .collect();
        targets.retain(|(id, _)| is_selected(id.topic_id));
        change.apply(StateChange::Delete, &targets).await.map(|()| before)
    }
}

impl Change {
    async fn initialize(&self, mut lost: Vec<TopicIdPartition>) -> Result<(), ApiError> {
        let group = self.queues.group(&self.group).await?;
        lost.retain(|id| group.is_initialized(*id));
        for some in lost.chunks(CONCURRENT_CALLS) {
            try_join_all(some.iter().map(|id| self.reset_if_lost(*id))).await?;
        }
        let missing = group.missing(&*self.queues.broker.metadata.image());
        let targets: Vec<_> = missing.into_iter().map(|(id, offset)| (id, Some(offset))).collect();
        if targets.is_empty() { Ok(()) } else { self.apply(StateChange::Initialize, &targets).await }
    }

    async fn reset_if_lost(&self, id: TopicIdPartition) -> Result<(), ApiError> {
        if self.call(id, Operation::Read).await?.is_none() {
            let key = self.key(id).to_string();
            tracing::error!(
                "the state of share-partition {} is lost; delivering its records again",
                quote(&key)
            );
            self.call(id, Operation::Reset { created_ms: None, start_offset: Some(0) }).await?;
        }
        Ok(())
    }

    async fn apply(
        &self,
        change: StateChange,
        targets: &[(TopicIdPartition, Option<Offset>)],
    ) -> Result<(), ApiError> {
        let (broker, group) = (&self.queues.broker, &*self.group);
        let shard = broker.groups.shard_of(&broker.metadata.image(), group)?;
        StateTopic::SHARES.create_if_missing(&broker.metadata).await;
        let (ids, mut resets) = (targets.iter().map(|(id, _)| *id).collect::<Vec<_>>(), Vec::new());
        for some in targets.chunks(CONCURRENT_CALLS) {
            let found = try_join_all(some.iter().map(|(id, _)| self.call(*id, Operation::Read))).await?;
            resets.extend(some.iter().zip(found).map(|(&(id, start_offset), created_ms)| {
                (id, Operation::Reset { created_ms, start_offset })
            }));
        }
        shard.request(|machine, call| machine.begin_share_change(call, group, change, &ids)).await?;
        for some in resets.chunks(CONCURRENT_CALLS) {
            try_join_all(some.iter().map(|(id, reset)| self.call(*id, reset.clone()))).await?;
        }
        Ok(shard.request(|machine, call| machine.finish_share_change(call, group, change, &ids)).await?)
    }

    fn key(&self, id: TopicIdPartition) -> ShareKey {
        ShareKey { group: self.group.clone(), id }
    }

    /// Retries through a change of the share coordinator. A read returns the time at which the state was created.
    async fn call(
        &self,
        id: TopicIdPartition,
        operation: Operation,
    ) -> Result<Option<TimestampMs>, ApiError> {
        let deadline = Instant::now() + self.queues.write_timeout;
        while self.queues.broker.metadata.image().partition(id).is_some() {
            match self.queues.call_coordinator(&self.key(id), operation.clone()).await {
                Ok(found) => return Ok(found.map(|snapshot| snapshot.version.created_ms)),
                Err(code @ ErrorCode::PolicyViolation) => {
                    return Err(ApiError::new(
                        code,
                        "Share groups have reached their share of a broker's memory limit.",
                    ));
                }
                Err(code) if code == ErrorCode::FencedStateEpoch || Instant::now() >= deadline => {
                    return Err(ApiError::new(
                        ErrorCode::CoordinatorNotAvailable,
                        format!("The share coordinator failed: {code}"),
                    ));
                }
                Err(_) => sleep(RETRY_BACKOFF).await,
            }
        }
        Ok(None)
    }
}
