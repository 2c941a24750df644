//! Delivers the markers of prepared transactions to the leaders of their partitions (Kafka's
//! `TransactionMarkerChannelManager`).
//!
//! A partition is identified by name, as in the transaction's record. A topic that was re-created meanwhile
//! also gets the marker, because the producer may have written to it in the same transaction.

use super::MarkerWriter;
use super::batcher::{Batcher, Exchange, PeerClient};
use crate::metadata::Metadata;
use crate::network::RepeatLimit;
use kafka_protocol::messages::WriteTxnMarkersResponse;
use ottla_core::diagnostics::quote;
use ottla_core::transaction::{Marker, MarkerOutcome};
use ottla_protocol::write_txn_markers::{WritableMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};
use ottla_protocol::{RequestBody, StrBytes};
use ottla_types::{BrokerId, ErrorCode, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const MIN_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_millis(250);
/// An election normally ends sooner, so a marker that is still failing after this time is logged.
const REPORT_AFTER: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct MarkerSender {
    metadata: Arc<Metadata>,
    batcher: Arc<Batcher<PartitionLeader>>,
}

impl MarkerSender {
    pub fn new(client: PeerClient, local: Arc<MarkerWriter>) -> Arc<Self> {
        Arc::new(Self {
            metadata: client.metadata.clone(),
            batcher: Batcher::new(PartitionLeader { client, local }),
        })
    }

    /// Retries until each partition has replicated the marker or no longer exists, and then returns `id`.
    pub async fn write(self: Arc<Self>, id: Arc<str>, mut marker: Marker) -> Arc<str> {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        let (started, mut backoff) = (Instant::now(), MIN_BACKOFF);
        loop {
            let failures = self.attempt(&id, &marker).await;
            let Some((partition, error)) = failures.first() else { return id };
            if let Some(suppressed) =
                (started.elapsed() > REPORT_AFTER).then(|| LIMIT.pass(partition)).flatten()
            {
                tracing::warn!(
                    %partition, %error, suppressed,
                    "cannot complete the transaction of {} until this partition accepts its marker; retrying",
                    quote(&id)
                );
            }
            marker.partitions = failures.into_iter().map(|(partition, _)| partition).collect();
            tokio::time::sleep(backoff).await;
            backoff = MAX_BACKOFF.min(backoff * 2);
        }
    }

    /// Sends the marker to all leaders at once, and returns the partitions that need another attempt.
    async fn attempt(&self, id: &str, marker: &Marker) -> Vec<(TopicPartition, ErrorCode)> {
        let submit = |(leader, partitions): (BrokerId, Vec<TopicPartition>)| {
            let part = Marker { partitions: partitions.clone(), ..*marker };
            (partitions, (!leader.is_none()).then(|| self.batcher.submit(leader, part)))
        };
        let requests: Vec<_> = self.by_leader(&marker.partitions).into_iter().map(submit).collect();
        let mut failures = Vec::new();
        for (partitions, receiver) in requests {
            let codes = match receiver {
                Some(receiver) => {
                    receiver.await.unwrap_or_else(|_| vec![ErrorCode::NetworkException; partitions.len()])
                }
                None => vec![ErrorCode::LeaderNotAvailable; partitions.len()],
            };
            for (partition, code) in partitions.into_iter().zip(codes) {
                match MarkerOutcome::of(code) {
                    MarkerOutcome::Written => {}
                    MarkerOutcome::Superseded => report_superseded(id, &partition),
                    MarkerOutcome::Retry => failures.push((partition, code)),
                }
            }
        }
        failures
    }

    /// Leaves out deleted partitions. The image is at least as new as the one in which they were added.
    fn by_leader(&self, partitions: &[TopicPartition]) -> BTreeMap<BrokerId, Vec<TopicPartition>> {
        let image = self.metadata.image();
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for partition in partitions {
            if let Some(found) = image.partition_by_name(partition) {
                by_leader.entry(found.leader).or_default().push(partition.clone());
            }
        }
        by_leader
    }
}

fn report_superseded(id: &str, partition: &TopicPartition) {
    static LIMIT: RepeatLimit = RepeatLimit::new();
    if let Some(suppressed) = LIMIT.pass(partition) {
        tracing::warn!(
            %partition, suppressed,
            "skipping a marker of {}, because the partition has a later epoch of its producer",
            quote(id)
        );
    }
}

/// Writes markers on this broker by a call, and on others with WriteTxnMarkers.
#[derive(Debug)]
struct PartitionLeader {
    client: PeerClient,
    local: Arc<MarkerWriter>,
}

impl Exchange for PartitionLeader {
    type Item = Marker;

    fn partition_count(marker: &Marker) -> usize {
        marker.partitions.len()
    }

    async fn send(&self, to: BrokerId, markers: Vec<Marker>) -> Option<Vec<ErrorCode>> {
        if to == self.client.peers.broker_id() {
            return Some(self.local.write(&markers).await.concat());
        }
        let request = RequestBody::WriteTxnMarkers(WriteTxnMarkersRequest {
            markers: markers.iter().map(to_wire).collect(),
        });
        let response: WriteTxnMarkersResponse = self.client.request(to, &request).await?;
        let partitions =
            response.markers.iter().flat_map(|marker| &marker.topics).flat_map(|topic| &topic.partitions);
        Some(partitions.map(|partition| ErrorCode::from_code(partition.error_code)).collect())
    }
}

fn to_wire(marker: &Marker) -> WritableMarker {
    let Marker { producer, is_commit, coordinator_epoch, version, .. } = *marker;
    let topics = TopicPartition::by_topic(&marker.partitions).map(|(topic, indexes)| {
        WritableTxnMarkerTopic::default()
            .with_name(StrBytes::from_string(topic.to_owned()).into())
            .with_partition_indexes(indexes)
    });
    WritableMarker { producer, is_commit, coordinator_epoch, version, topics: topics.collect() }
}
