//! Writes transaction markers to the partitions that this broker leads, for any broker's coordinator and for
//! administrators.
//!
//! A marker succeeds only once it is committed. `INVALID_PRODUCER_EPOCH` also waits for the commit of
//! everything in the log, because a coordinator stops sending that marker. The newer epoch that caused the
//! error could otherwise be lost with this leader, and the transaction would stay open on the next one.

use super::receipts::{Receipt, Receipts};
use ottla_groups::GroupCoordinator;
use ottla_node::metadata::Metadata;
use ottla_node::process::clock::Clock;
use ottla_records::control;
use ottla_replication::membership::registration::Registration;
use ottla_replication::replicas::{Partition, Replicas, Wait};
use ottla_storage::TransactionMarker;
use ottla_transactions_core::Marker;
use ottla_types::{ErrorCode, OFFSETS_TOPIC, Offset, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The longest wait for replication if the caller accepts no receipts, so that each retry appends a marker.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// The wait before a receipt is issued. One stalled partition delays the results for all others by this much.
const RECEIPT_AFTER: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub struct MarkerWriter {
    pub clock: Clock,
    pub metadata: Arc<Metadata>,
    pub registration: Arc<Registration>,
    pub replicas: Arc<Replicas>,
    pub groups: Arc<GroupCoordinator>,
}

/// The markers of one call for one partition.
#[derive(Debug, Default)]
struct PartitionMarkers {
    markers: Vec<TransactionMarker>,
    /// For each of `markers`, the index of its code in the result of the call.
    positions: Vec<usize>,
}

/// An append to one partition whose results hold once `commit` has completed.
struct PendingMarkers {
    replica: Arc<Partition>,
    codes: Vec<ErrorCode>,
    commit: Wait,
}

impl MarkerWriter {
    /// Appends `markers` with one write per partition, and waits for the replicas. Returns the codes of all
    /// partitions of all markers in their order, and receipts for those that timed out. `presented` has the
    /// receipts of earlier attempts, and is `None` if the caller does not use receipts.
    pub fn write<'a, M>(
        &self,
        markers: M,
        presented: Option<&Receipts>,
    ) -> impl Future<Output = (Vec<ErrorCode>, Receipts)> + Send + use<M>
    where
        M: Iterator<Item = &'a Marker> + Clone,
    {
        let deadline = Instant::now() + presented.map_or(COMMIT_TIMEOUT, |_| RECEIPT_AFTER);
        let mut receipts = presented.cloned().unwrap_or_default();
        let partitions = markers.clone().flat_map(|marker| &marker.partitions).enumerate();
        let mut results: Vec<_> = partitions
            .map(|(at, partition)| {
                receipts.get(&at).map_or(ErrorCode::InvalidRequest, |it| self.redeem(partition, it))
            })
            .collect();
        let appends: Vec<_> = by_partition(markers, &receipts)
            .into_iter()
            .map(|(partition, group)| (self.append(partition, &group.markers), group.positions))
            .collect();
        receipts.retain(|position, _| results.get(*position) == Some(&ErrorCode::RequestTimedOut));
        async move {
            for (append, positions) in appends {
                let outcomes = match append {
                    Ok(pending) => pending.committed(deadline).await,
                    Err(code) => vec![(code, None); positions.len()],
                };
                for (position, (code, receipt)) in positions.into_iter().zip(outcomes) {
                    results[position] = code;
                    receipts.extend(receipt.map(|receipt| (position, receipt)));
                }
            }
            (results, receipts)
        }
    }

    fn redeem(&self, partition: &TopicPartition, receipt: &Receipt) -> ErrorCode {
        let replica = self.replicas.find(&self.metadata, &partition.topic, partition.partition);
        replica.map_or_else(|code| code, |replica| result_of(receipt, &replica))
    }

    fn append(
        &self,
        partition: &TopicPartition,
        markers: &[TransactionMarker],
    ) -> Result<PendingMarkers, ErrorCode> {
        let replica = self.replicas.find(&self.metadata, &partition.topic, partition.partition)?;
        self.registration.isolation.check_append(&replica)?;
        let pending = PendingMarkers::append(replica, |replica| match partition.topic.as_str() {
            OFFSETS_TOPIC => self.groups.append_markers(partition.partition, markers),
            _ => replica.append_markers(markers, self.clock.now()),
        })?;
        if pending.codes.contains(&ErrorCode::KafkaStorageError) && pending.replica.is_on_full_disk() {
            self.registration.report_disk_full();
        }
        Ok(pending)
    }
}

impl PendingMarkers {
    fn append(
        replica: Arc<Partition>,
        append: impl FnOnce(&Arc<Partition>) -> Vec<Result<Offset, ErrorCode>>,
    ) -> Result<Self, ErrorCode> {
        let since_epoch = replica.lock().leader()?.since_epoch();
        let codes = append(&replica).iter().map(|result| result.err().unwrap_or(ErrorCode::None)).collect();
        Ok(Self { commit: replica.wait_committed(since_epoch), replica, codes })
    }

    async fn committed(self, deadline: Instant) -> Vec<(ErrorCode, Option<Receipt>)> {
        let is_final = |code: &ErrorCode| matches!(code, ErrorCode::None | ErrorCode::InvalidProducerEpoch);
        let ack = if let Wait::Committed(_, ack) = self.commit { Some(ack) } else { None };
        let commit = if self.codes.iter().any(is_final) { self.commit } else { Wait::Nothing };
        let error = self.replica.complete(commit, deadline).await.err();
        let ack = ack.filter(|_| error == Some(ErrorCode::RequestTimedOut));
        let topic_id = self.replica.id.topic_id;
        let outcome = |code| match error.filter(|_| is_final(&code)) {
            Some(error) => (error, ack.map(|ack| Receipt { topic_id, ack, code })),
            None => (code, None),
        };
        self.codes.into_iter().map(outcome).collect()
    }
}

/// The current result of a marker, which is `RequestTimedOut` while it awaits replication.
fn result_of(receipt: &Receipt, replica: &Partition) -> ErrorCode {
    if receipt.topic_id != replica.id.topic_id {
        return ErrorCode::NotLeaderOrFollower;
    }
    replica.check_ack(receipt.ack).err().unwrap_or(receipt.code)
}

/// Groups markers by partition, in their order. Those with a receipt or without a valid producer are left out.
fn by_partition<'a>(
    markers: impl Iterator<Item = &'a Marker>,
    receipts: &Receipts,
) -> BTreeMap<&'a TopicPartition, PartitionMarkers> {
    let mut groups: BTreeMap<_, PartitionMarkers> = BTreeMap::new();
    let entries =
        markers.flat_map(|marker| marker.partitions.iter().map(move |partition| (marker, partition)));
    for (position, (marker, partition)) in entries.enumerate() {
        let Marker { producer, is_commit, coordinator_epoch, version, .. } = *marker;
        if producer.id.is_none() || producer.epoch.is_none() || receipts.contains_key(&position) {
            continue;
        }
        let outcome = if is_commit { control::Marker::Commit } else { control::Marker::Abort };
        let group = groups.entry(partition).or_default();
        group.markers.push(TransactionMarker { producer, outcome, coordinator_epoch, version });
        group.positions.push(position);
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_replication::replicas::test_leader::{NOW, PRODUCER, TestLeader, marker};
    use ottla_types::{ProducerIdAndEpoch, TransactionVersion};

    fn commit(leader: &TestLeader, epochs: &[i16]) -> PendingMarkers {
        let markers: Vec<_> = epochs.iter().map(|&epoch| marker(epoch, control::Marker::Commit)).collect();
        PendingMarkers::append(leader.replica.clone(), |replica| replica.append_markers(&markers, NOW))
            .unwrap()
    }

    async fn codes(pending: PendingMarkers) -> Vec<ErrorCode> {
        pending.committed(Instant::now()).await.into_iter().map(|(code, _)| code).collect()
    }

    #[tokio::test]
    async fn a_receipt_yields_its_result_after_replication_and_only_in_the_same_log_and_leadership() {
        let leader = TestLeader::new(&[1, 2]);
        leader.open_transaction(PRODUCER);
        let outcomes = commit(&leader, &[1, 0]).committed(Instant::now()).await;
        let mut receipts = [0, 1].map(|index| outcomes[index].1.unwrap());
        let results = |receipts: [Receipt; 2]| receipts.map(|receipt| result_of(&receipt, &leader.replica));
        assert_eq!(results(receipts), [ErrorCode::RequestTimedOut; 2]);
        leader.replicate();
        assert_eq!(results(receipts), [ErrorCode::None, ErrorCode::InvalidProducerEpoch]);
        receipts[0].ack.since_epoch.0 += 1;
        receipts[1].topic_id.0 = ottla_types::Uuid::from_u128(u128::MAX);
        assert_eq!(results(receipts), [ErrorCode::NotLeaderOrFollower; 2]);
    }

    #[tokio::test]
    async fn a_repeated_or_fenced_marker_is_not_final_before_the_log_is_replicated() {
        let leader = TestLeader::new(&[1, 2]);
        leader.open_transaction(PRODUCER);
        for epoch in [1, 1, 0] {
            assert_eq!(codes(commit(&leader, &[epoch])).await, [ErrorCode::RequestTimedOut]);
        }
        let pending = commit(&leader, &[1, 0]);
        leader.replicate();
        assert_eq!(codes(pending).await, [ErrorCode::None, ErrorCode::InvalidProducerEpoch]);
    }

    #[tokio::test]
    async fn a_marker_fails_if_leadership_ends_before_its_commit() {
        let leader = TestLeader::new(&[1, 2]);
        let pending = commit(&leader, &[1]);
        leader.replica.lock().fail_waiters(ErrorCode::NotLeaderOrFollower);
        assert_eq!(codes(pending).await, [ErrorCode::NotLeaderOrFollower]);
    }

    #[test]
    fn markers_are_grouped_by_partition_in_their_order() {
        let marker = |producer, indexes: &[i32]| Marker {
            producer,
            is_commit: true,
            coordinator_epoch: 0,
            version: TransactionVersion::V2,
            partitions: indexes.iter().map(|&index| TopicPartition::new("t", index)).collect(),
        };
        let markers =
            [marker(PRODUCER, &[1, 0]), marker(ProducerIdAndEpoch::NONE, &[0]), marker(PRODUCER, &[0])];
        let positions: Vec<_> = by_partition(markers.iter(), &Receipts::new())
            .into_values()
            .map(|group| group.positions)
            .collect();
        assert_eq!(positions, [vec![1, 3], vec![0]]);
    }
}
