//! Writes transaction markers to the partitions that this broker leads, for any broker's coordinator and for
//! administrators.
//!
//! A marker succeeds only once it is committed. `INVALID_PRODUCER_EPOCH` also waits for the commit of
//! everything in the log, because a coordinator stops sending that marker. The newer epoch that caused the
//! error could otherwise be lost with this leader, and the transaction would stay open on the next one.

use crate::groups::GroupCoordinator;
use crate::membership::registration::Registration;
use crate::metadata::Metadata;
use crate::process::clock::Clock;
use crate::replicas::{Partition, Replicas, Wait};
use ottla_core::transaction::Marker;
use ottla_records::control;
use ottla_storage::TransactionMarker;
use ottla_types::{ErrorCode, OFFSETS_TOPIC, Offset, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The longest wait for replication. One stalled partition delays the results for all others by this much.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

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
    /// Appends `markers` before it returns, with one write per partition. The future waits for the replicas and
    /// yields the codes of all partitions of all markers in their order.
    pub fn write<'a, M>(&self, markers: M) -> impl Future<Output = Vec<ErrorCode>> + Send + use<M>
    where
        M: Iterator<Item = &'a Marker> + Clone,
    {
        let deadline = Instant::now() + COMMIT_TIMEOUT;
        let mut results =
            vec![ErrorCode::InvalidRequest; markers.clone().map(|marker| marker.partitions.len()).sum()];
        let appends: Vec<_> = by_partition(markers)
            .into_iter()
            .map(|(partition, group)| (self.append(partition, &group.markers), group.positions))
            .collect();
        async move {
            for (append, positions) in appends {
                let codes = match append {
                    Ok(pending) => pending.committed(deadline).await,
                    Err(code) => vec![code; positions.len()],
                };
                for (position, code) in positions.into_iter().zip(codes) {
                    results[position] = code;
                }
            }
            results
        }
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

    async fn committed(mut self, deadline: Instant) -> Vec<ErrorCode> {
        let is_final = |code: &ErrorCode| matches!(code, ErrorCode::None | ErrorCode::InvalidProducerEpoch);
        if self.codes.iter().any(is_final)
            && let Err(error) = self.replica.complete(self.commit, deadline).await
        {
            self.codes.iter_mut().filter(|code| is_final(code)).for_each(|code| *code = error);
        }
        self.codes
    }
}

/// Groups markers by partition, in their order. Markers without a valid producer are left out.
fn by_partition<'a>(
    markers: impl Iterator<Item = &'a Marker>,
) -> BTreeMap<&'a TopicPartition, PartitionMarkers> {
    let mut groups: BTreeMap<_, PartitionMarkers> = BTreeMap::new();
    let entries =
        markers.flat_map(|marker| marker.partitions.iter().map(move |partition| (marker, partition)));
    for (position, (marker, partition)) in entries.enumerate() {
        let Marker { producer, is_commit, coordinator_epoch, version, .. } = *marker;
        if producer.id.is_none() || producer.epoch.is_none() {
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
    use crate::replicas::test_leader::{NOW, PRODUCER, TestLeader, marker};
    use ottla_types::{ProducerIdAndEpoch, TransactionVersion};

    fn commit(leader: &TestLeader, epochs: &[i16]) -> PendingMarkers {
        let markers: Vec<_> = epochs.iter().map(|&epoch| marker(epoch, control::Marker::Commit)).collect();
        PendingMarkers::append(leader.replica.clone(), |replica| replica.append_markers(&markers, NOW))
            .unwrap()
    }

    #[tokio::test]
    async fn a_repeated_or_fenced_marker_is_not_final_before_the_log_is_replicated() {
        let leader = TestLeader::new(&[1, 2]);
        leader.open_transaction(PRODUCER);
        for epoch in [1, 1, 0] {
            assert_eq!(
                commit(&leader, &[epoch]).committed(Instant::now()).await,
                [ErrorCode::RequestTimedOut]
            );
        }
        let pending = commit(&leader, &[1, 0]);
        leader.replicate();
        assert_eq!(
            pending.committed(Instant::now()).await,
            [ErrorCode::None, ErrorCode::InvalidProducerEpoch]
        );
    }

    #[tokio::test]
    async fn a_marker_fails_if_leadership_ends_before_its_commit() {
        let leader = TestLeader::new(&[1, 2]);
        let pending = commit(&leader, &[1]);
        leader.replica.lock().fail_waiters(leader.replica.id, ErrorCode::NotLeaderOrFollower);
        assert_eq!(pending.committed(Instant::now()).await, [ErrorCode::NotLeaderOrFollower]);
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
        let positions: Vec<_> =
            by_partition(markers.iter()).into_values().map(|group| group.positions).collect();
        assert_eq!(positions, [vec![1, 3], vec![0]]);
    }
}
