//! How a member fetches and commits the offsets of its partitions.

use super::{Member, check, disconnected, is_refusal, targets};
use crate::network::address;
use crate::system::now_ms;
use crate::workload::consumer::fetch;
use crate::workload::session::Target;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetFetchRequest};
use ottla_client::Connection;
use ottla_core::coordinator::partition_for;
use ottla_types::{ErrorCode, OFFSETS_TOPIC, Offset, TopicIdPartition};
use rand::random_bool;
use rand::seq::IteratorRandom;

impl Member {
    pub(super) async fn consume_and_commit(&mut self, coordinator: &Connection) -> Result<(), ErrorCode> {
        let Some((&index, &position)) = self.owned.iter().choose(&mut rand::rng()) else { return Ok(()) };
        let target = targets(&self.session.history.lock()).remove(index as usize);
        // Reading the offset before every commit reveals a lost commit before the next one replaces it.
        let committed = self.fetch_offset(coordinator, &target).await?;
        let mut position = position.unwrap_or(committed.max(0));
        fetch(&mut self.session, &target, &mut position, 0).await;
        self.owned.insert(index, Some(position));

        // A delayed thread commits in the previous generation. In a KIP-848 group that can be valid.
        if self.group.is_classic && self.epoch > 1 && random_bool(0.1) {
            let result = self.commit(coordinator, &target, self.epoch - 1, position).await;
            assert!(result.is_err(), "a commit of an earlier generation was accepted");
        }
        let id = self.group.with_partition(index, |partition| partition.begin_commit(self.epoch, position));
        match self.commit(coordinator, &target, self.epoch, position).await {
            Ok(()) => {
                self.group.with_partition(index, |partition| partition.commit_acked(id));
                self.session.history.lock().offset_commits += 1;
            }
            Err(error) if is_refusal(error) => {
                self.group.with_partition(index, |partition| partition.commit_refused(id))
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn fetch_offset(&self, coordinator: &Connection, target: &Target) -> Result<Offset, ErrorCode> {
        let topic = OffsetFetchRequestTopics::default()
            .with_name(target.topic.clone())
            .with_partition_indexes(vec![target.id.partition]);
        let group = OffsetFetchRequestGroup::default()
            .with_group_id(self.group.wire_id())
            .with_topics(Some(vec![topic]));
        let (sent_ms, is_current) = (now_ms(), self.is_current(coordinator));
        let response = coordinator
            .send(OffsetFetchRequest::default().with_groups(vec![group]))
            .await
            .map_err(disconnected)?;
        check(response.groups[0].error_code)?;
        let fetched = &response.groups[0].topics[0].partitions[0];
        check(fetched.error_code)?;
        // As in Kafka, a coordinator that has not yet learned of its successor serves its own last offsets.
        let not_before_ms = if is_current { sent_ms } else { 0 };
        self.group.with_partition(target.id.partition, |partition| {
            partition.check_fetched(fetched.committed_offset, not_before_ms)
        });
        Ok(fetched.committed_offset)
    }

    /// Whether `coordinator` has begun the newest leader epoch of the group's partition.
    fn is_current(&self, coordinator: &Connection) -> bool {
        let mut history = self.session.history.lock();
        let topic = history.image.topic_by_name(OFFSETS_TOPIC).expect("the group has a coordinator");
        let id = TopicIdPartition {
            topic_id: topic.id,
            partition: partition_for(self.group.id, topic.partitions.len() as i32),
        };
        let newest = history.partition(id).leaders.values().last();
        newest.is_some_and(|leader| address(leader.0).to_string() == coordinator.address())
    }

    async fn commit(
        &self,
        coordinator: &Connection,
        target: &Target,
        epoch: i32,
        offset: Offset,
    ) -> Result<(), ErrorCode> {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(target.id.partition)
            .with_committed_offset(offset);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(target.topic.clone())
            .with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group.wire_id())
            .with_member_id(self.id.clone())
            .with_generation_id_or_member_epoch(epoch)
            .with_topics(vec![topic]);
        check(coordinator.send(request).await.map_err(disconnected)?.topics[0].partitions[0].error_code)
    }
}
