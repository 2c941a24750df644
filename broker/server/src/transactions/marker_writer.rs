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
use ottla_types::{ErrorCode, OFFSETS_TOPIC, TopicPartition};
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
    /// For each of `markers`, its index in the call and the index of the partition in that marker.
    positions: Vec<(usize, usize)>,
}

/// An append to one partition whose results hold once `commit` has completed.
struct PendingMarkers {
    replica: Arc<Partition>,
    codes: Vec<ErrorCode>,
    commit: Wait,
}

impl MarkerWriter {
    /// Appends `markers` before it returns, with one write per partition. The future waits for the replicas and
    /// yields one code for each marker and each of its partitions.
    pub fn write(&self, markers: &[Marker]) -> impl Future<Output = Vec<Vec<ErrorCode>>> + Send + use<> {
        let deadline = Instant::now() + COMMIT_TIMEOUT;
        let mut results: Vec<_> =
            markers.iter().map(|marker| vec![ErrorCode::InvalidRequest; marker.partitions.len()]).collect();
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
                for ((marker, partition), code) in positions.into_iter().zip(codes) {
                    results[marker][partition] = code;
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
        let since_epoch = replica.lock().leader()?.since_epoch();
        let appended = if partition.topic == OFFSETS_TOPIC {
            self.groups.append_markers(partition.partition, markers)
        } else {
            replica.append_markers(markers, self.clock.now())
        };
        let codes: Vec<_> = appended.iter().map(|result| result.err().unwrap_or(ErrorCode::None)).collect();
        if codes.contains(&ErrorCode::KafkaStorageError) && replica.is_on_full_disk() {
            self.registration.report_disk_full();
        }
        let commit = replica.wait_committed(since_epoch);
        Ok(PendingMarkers { replica, codes, commit })
    }
}

impl PendingMarkers {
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
fn by_partition(markers: &[Marker]) -> BTreeMap<&TopicPartition, PartitionMarkers> {
    let mut groups: BTreeMap<_, PartitionMarkers> = BTreeMap::new();
    for (index, marker) in markers.iter().enumerate() {
        let Marker { producer, is_commit, coordinator_epoch, version, .. } = *marker;
        if producer.id.is_none() || producer.epoch.is_none() {
            continue;
        }
        let outcome = if is_commit { control::Marker::Commit } else { control::Marker::Abort };
        for (position, partition) in marker.partitions.iter().enumerate() {
            let group = groups.entry(partition).or_default();
            group.markers.push(TransactionMarker { producer, outcome, coordinator_epoch, version });
            group.positions.push((index, position));
        }
    }
    groups
}
