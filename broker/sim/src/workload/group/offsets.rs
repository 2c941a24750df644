//! How a member fetches and commits the offsets of its partitions.

use super::{Member, check, disconnected, is_refusal, targets};
use crate::scenario::is_before_recovery;
use crate::system::now_ms;
use crate::workload::backfill::is_only_in_bucket;
use crate::workload::consumer::{Isolation, fetch};
use crate::workload::session::Target;
use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_client::Connection;
use ottla_types::{ErrorCode, Offset};
use rand::random_bool;
use rand::seq::IteratorRandom;

/// A fetch returns one small object of the bucket, so one fetch in each turn would not catch up in time.
const FURTHER_REMOTE_FETCHES: usize = 3;

impl Member {
    pub(super) async fn consume_and_commit(&mut self, coordinator: &Connection) -> Result<(), ErrorCode> {
        let Some((&index, &position)) = self.owned.iter().choose(&mut rand::rng()) else { return Ok(()) };
        let target = targets(&self.session.history.lock()).remove(index as usize);
        // Reading the offset before every commit reveals a lost commit before the next one replaces it.
        let committed = self.fetch_offset(coordinator, &target).await?;
        let mut position = position.unwrap_or(committed.max(0));
        self.session.resume_at(&target, position);
        fetch(&mut self.session, &target, &mut position, Isolation::ReadUncommitted, 0).await;
        for _ in 0..FURTHER_REMOTE_FETCHES {
            if is_before_recovery() || is_only_in_bucket(&self.session, &target, position) != Some(true) {
                break;
            }
            fetch(&mut self.session, &target, &mut position, Isolation::ReadUncommitted, 0).await;
        }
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
        let (sent_ms, is_current) =
            (now_ms(), self.session.is_current_group_coordinator(coordinator, self.group.id));
        let offset = target.fetch_offset(coordinator, self.group.id.into(), false).await?;
        // A replaced coordinator serves its own last offsets until its lease ends, which `straggler` checks.
        let not_before_ms = if is_current { sent_ms } else { 0 };
        self.group
            .with_partition(target.id.partition, |partition| partition.check_fetched(offset, not_before_ms));
        Ok(offset)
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
