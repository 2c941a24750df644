//! Copies the start offsets of a share group that this broker coordinates, in its jobs and in its dead letters.

use super::Mirrors;
use super::link::Link;
use futures::future::try_join_all;
use ottla_client::mirror::SourceOffsets;
use ottla_client::{CommittedOffset, Isolation, OffsetSpec};
use ottla_coordinator::StateTopic;
use ottla_groups_core::coordinator::CopiedOffsets;
use ottla_groups_core::share::Group;
use ottla_mirror_core::{awaits_source, follows_source};
use ottla_queues_core::ShareKey;
use ottla_types::share::LetterStarts;
use ottla_types::{ApiError, ErrorCode, TopicIdPartition, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const CONCURRENT_CALLS: usize = 200;
const ADMISSION_TIME: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Mirrors {
    /// Gives the mirrors a moment to store the start offsets, which the first worker would otherwise set to the end.
    pub async fn admit_worker(&self, group: &str, topics: &[&str]) {
        for link in self.links() {
            let is_mirrored =
                topics.iter().any(|topic| link.mirrored_partition(&TopicPartition::new(*topic, 0)).is_some());
            if !is_mirrored || !link.config.groups.selects(group) || link.is_source_silent() {
                continue;
            }
            if self.broker.queues.group(group).await.is_ok_and(|found| !found.members.is_empty()) {
                return;
            }
            let arrived = Instant::now();
            link.wants_positions.notify_one();
            while link.observed.positions.lock().began < Some(arrived) && arrived.elapsed() < ADMISSION_TIME {
                sleep(POLL_INTERVAL).await;
            }
        }
    }
}

impl Link {
    /// A partition that was added to a topic in use starts at its first record, but has no state until a worker joins.
    pub fn with_added_partitions(
        &self,
        mut starts: BTreeMap<TopicPartition, CommittedOffset>,
    ) -> BTreeMap<TopicPartition, CommittedOffset> {
        let image = self.broker.metadata.image();
        let names: BTreeSet<String> = starts.keys().map(|at| at.topic.clone()).collect();
        for topic in names.iter().filter_map(|name| image.topic_by_name(name)) {
            for index in 0..topic.partitions.len() {
                let first = CommittedOffset { offset: 0, leader_epoch: -1, metadata: String::new() };
                starts.entry(TopicPartition::new(&*topic.name, index as i32)).or_insert(first);
            }
        }
        starts
    }

    /// Retention at the source also advances a start offset, over jobs that a promoted topic still has here. Removes
    /// such offsets from `starts`, after which the queue no longer follows the source in their partitions.
    pub async fn drop_expired_starts(&self, starts: &mut CopiedOffsets, previous: &CopiedOffsets) {
        let image = self.broker.metadata.image();
        let mut advanced = BTreeMap::new();
        for (&id, &(offset, _)) in &*starts {
            if let Some(&(before, _)) = previous.get(&id)
                && (0..offset).contains(&before)
                && image.mirrored(id).is_some_and(|copy| copy.topic.has_ended())
                && let Some(topic) = image.topic(id.topic_id)
            {
                advanced.insert(TopicPartition::new(&*topic.name, id.partition), (id, before));
            }
        }
        if advanced.is_empty() {
            return;
        }
        let log_starts = self.log_starts_at_source(&Vec::from_iter(advanced.keys().cloned())).await;
        for (at, (id, before)) in advanced {
            match log_starts.as_ref().ok().and_then(|found| found.get(&at)?.ok()) {
                Some(log_start) if log_start <= before => {}
                Some(_) => _ = starts.remove(&id),
                // The next round asks again.
                None => _ = starts.entry(id).and_modify(|(offset, _)| *offset = before),
            }
        }
    }

    async fn log_starts_at_source(&self, partitions: &[TopicPartition]) -> Result<SourceOffsets, ApiError> {
        let topics: BTreeSet<_> = partitions.iter().map(|at| at.topic.clone()).collect();
        let (source, metadata) = self.open(Some(&Vec::from_iter(topics))).await?;
        Ok(source.offsets(&metadata, partitions, OffsetSpec::Earliest, Isolation::ReadUncommitted).await)
    }

    /// `previous` has the offsets of the last round. A group with members here is left alone, and the result
    /// has the partitions in which it could therefore skip jobs.
    pub async fn store_queue(
        &self,
        group: &str,
        source: &CopiedOffsets,
        previous: Option<&CopiedOffsets>,
    ) -> Result<Vec<TopicIdPartition>, ErrorCode> {
        let queues = &self.broker.queues;
        let found = match queues.group(group).await {
            Ok(found) => found,
            Err(ApiError { code: ErrorCode::GroupIdNotFound, .. }) => Group::default(),
            Err(error) => return Err(error.code),
        };
        let initialized: Vec<_> = source.keys().copied().filter(|id| found.is_initialized(*id)).collect();
        let mut stored = BTreeMap::new();
        for some in initialized.chunks(CONCURRENT_CALLS) {
            let reads: Vec<_> =
                some.iter().map(|&id| queues.stored_position(ShareKey::of_jobs(group, id))).collect();
            let positions = try_join_all(reads).await?;
            stored.extend(some.iter().copied().zip(positions));
        }
        let image = self.broker.metadata.image();
        let mut changes = BTreeMap::new();
        let mut blocked = Vec::new();
        for (id, &(offset, ref metadata)) in source {
            let previous = previous.and_then(|offsets| offsets.get(id)).map(|(offset, _)| *offset);
            let local = stored.get(id).copied().flatten();
            let Some(mirrored) = image.mirrored(*id) else { continue };
            if metadata == LetterStarts::MARK {
                let key = ShareKey::of_letters(group, *id);
                StateTopic::SHARES.create_if_missing(&self.broker.metadata).await;
                if follows_source(&mirrored, queues.stored_position(key.clone()).await?, offset, previous) {
                    queues.reset_letters(&key, offset).await?;
                }
            } else if found.members.is_empty() && follows_source(&mirrored, local, offset, previous) {
                changes.insert(*id, offset);
            } else if awaits_source(&mirrored, local, offset) {
                blocked.push(*id);
            }
        }
        if !changes.is_empty() {
            queues.reset_offsets(group, changes).await.map_err(|error| error.code)?;
        }
        Ok(blocked)
    }
}
