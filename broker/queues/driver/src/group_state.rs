//! Creates, resets and deletes the state of a share group at its group coordinator, one change at a time.
//!
//! [`ottla_groups_core::share::StateChange`] describes the steps.

use super::Queues;
use super::declared::declared_names;
use futures::future::{join_all, try_join_all};
use ottla_coordinator::StateTopic;
use ottla_groups_core::share::{Group, StateChange, each_partition};
use ottla_metadata::diagnostics::quote;
use ottla_node::network::RepeatLimit;
use ottla_queues_core::{Config, OffsetReset, Operation, ShareKey, declared_topics};
use ottla_types::share::{TOPICS, UNRESOLVED};
use ottla_types::{ApiError, ErrorCode, Offset, TimestampMs, TopicId, TopicIdPartition};
use parking_lot::MutexGuard;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const CONCURRENT_CALLS: usize = 500;
const RETRY_BACKOFF: Duration = Duration::from_millis(25);
/// Heartbeats ask for the initialization again, but it pauses for this long after a failure.
const FAILURE_BACKOFF: Duration = Duration::from_secs(1);

/// A change does not depend on the partitions' leaders, so it waits only this long for them.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// A refusal for lack of memory is reported for this long.
const REFUSAL_MS: u64 = 15_000;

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
            if error.code == ErrorCode::PolicyViolation {
                change
                    .queues
                    .recent_refusals()
                    .insert(change.group.clone(), change.queues.broker.clock.now_ms());
            }
            if let Some(suppressed) = LIMIT.pass(&change.group) {
                tracing::warn!(%error, suppressed, "cannot create the state of share group {}; retrying", quote(&change.group));
            }
            sleep(FAILURE_BACKOFF).await;
        });
    }

    pub(super) fn recent_refusals(&self) -> MutexGuard<'_, BTreeMap<Arc<str>, u64>> {
        let mut refused = self.refused.lock();
        let now_ms = self.broker.clock.now_ms();
        refused.retain(|_, refused_ms| now_ms < *refused_ms + REFUSAL_MS);
        refused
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
        let image = self.broker.metadata.image();
        // The state would be created again at once, and all jobs would run a second time.
        if let Some(name) =
            declared_topics(&image, group).find(|name| is_selected(image.topic_id(name).unwrap_or_default()))
        {
            let message = format!("The group declares topic {name}; remove it from {TOPICS} first.");
            return Err(ApiError::new(ErrorCode::GroupSubscribedToTopic, message));
        }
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
        let broker = &self.queues.broker;
        let declared = declared_names(&broker.metadata.image(), &self.group);
        if !declared.is_empty() {
            let shard = broker.groups.shard_of(&broker.metadata.image(), &self.group)?;
            shard.request(|machine, call| machine.declare_queue(call, &self.group, &declared)).await?;
        }
        let group = self.queues.group(&self.group).await?;
        lost.retain(|id| group.is_initialized(*id));
        for some in lost.chunks(CONCURRENT_CALLS) {
            try_join_all(some.iter().map(|id| self.reset_if_lost(*id))).await?;
        }
        let missing = Vec::from_iter(group.missing(&declared, &*broker.metadata.image()));
        let mut targets = Vec::new();
        for some in missing.chunks(CONCURRENT_CALLS) {
            targets.extend(join_all(some.iter().map(|(id, offset)| self.with_start(*id, *offset))).await);
        }
        if targets.is_empty() {
            return Ok(());
        }
        let as_missing = Vec::from_iter(missing.into_iter().map(|(id, offset)| (id, Some(offset))));
        if targets != as_missing && !self.confirm_latest().await {
            targets = as_missing;
        }
        self.apply(StateChange::Initialize, &targets).await
    }

    /// A leader also resolves `latest` if it has not yet received another `share.auto.offset.reset`.
    async fn confirm_latest(&self) -> bool {
        let broker = &self.queues.broker;
        self.queues.confirmations.wait(&broker.metadata).await;
        let any_topic = "";
        let config =
            Config::resolve(&broker.metadata.image(), &broker.config.static_settings, &self.group, any_topic);
        config.offset_reset == OffsetReset::Latest
    }

    /// Resolves `latest` before the state is created, which can take seconds. Otherwise the first load resolves it.
    async fn with_start(
        &self,
        id: TopicIdPartition,
        mut offset: Offset,
    ) -> (TopicIdPartition, Option<Offset>) {
        if offset == UNRESOLVED
            && let Ok(Some(start)) = timeout(LEADER_TIMEOUT, self.queues.ask_for_start(self.key(id))).await
        {
            offset = start;
        }
        (id, Some(offset))
    }

    /// Makes the leaders load new state, from which time they account for the records that their logs lose.
    async fn load(&self, ids: &[TopicIdPartition]) {
        let image = self.queues.broker.metadata.image();
        let keys: Vec<_> =
            ids.iter().filter(|id| image.mirrored(**id).is_none()).map(|id| self.key(*id)).collect();
        for some in keys.chunks(CONCURRENT_CALLS) {
            join_all(some.iter().map(|key| self.queues.describe(key))).await;
        }
    }

    async fn reset_if_lost(&self, id: TopicIdPartition) -> Result<(), ApiError> {
        if self.call(id, Operation::Read).await?.is_none() {
            let key = self.key(id).to_string();
            tracing::error!(
                "the state of share-partition {} is lost; delivering its records again",
                quote(&key)
            );
            self.call(
                id,
                Operation::Reset { created_ms: None, start_offset: Some(0), is_subscription: false },
            )
            .await?;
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
        let is_subscription = change == StateChange::Initialize && self.queues.manages_jobs();
        let (ids, mut resets) = (targets.iter().map(|(id, _)| *id).collect::<Vec<_>>(), Vec::new());
        for some in targets.chunks(CONCURRENT_CALLS) {
            let found = try_join_all(some.iter().map(|(id, _)| self.call(*id, Operation::Read))).await?;
            resets.extend(some.iter().zip(found).map(|(&(id, start_offset), created_ms)| {
                (id, Operation::Reset { created_ms, start_offset, is_subscription })
            }));
        }
        shard.request(|machine, call| machine.begin_share_change(call, group, change, &ids)).await?;
        for some in resets.chunks(CONCURRENT_CALLS) {
            try_join_all(some.iter().map(|(id, reset)| self.call(*id, reset.clone()))).await?;
        }
        shard.request(|machine, call| machine.finish_share_change(call, group, change, &ids)).await?;
        if change != StateChange::Delete {
            _ = timeout(LEADER_TIMEOUT, Box::pin(self.load(&ids))).await;
        }
        Ok(())
    }

    fn key(&self, id: TopicIdPartition) -> ShareKey {
        ShareKey::of_jobs(self.group.clone(), id)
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
