//! Delivers the markers of prepared transactions to the leaders of their partitions (Kafka's
//! `TransactionMarkerChannelManager`).
//!
//! A partition is identified by name, as in the transaction's record. A topic that was re-created meanwhile
//! also gets the marker, because the producer may have written to it in the same transaction.

use super::awaited::AwaitedPartitions;
use super::peer_client::PeerClient;
use super::receipts::{self, Receipt, Receipts};
use super::shard::markers_written;
use super::{MarkerWriter, Shard};
use kafka_protocol::messages::WriteTxnMarkersResponse;
use ottla_coordinator::batcher::{Batcher, Exchange};
use ottla_metadata::diagnostics::quote;
use ottla_node::metadata::Metadata;
use ottla_node::network::RepeatLimit;
use ottla_node::rpc::versions::WRITE_TXN_MARKERS_VERSION;
use ottla_protocol::write_txn_markers::{
    RECEIPTS_TAG, WritableMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use ottla_protocol::{RequestBody, StrBytes};
use ottla_transactions_core::{Marker, MarkerOutcome};
use ottla_types::backoff::Backoff;
use ottla_types::{BrokerId, ErrorCode, TopicPartition};
use parking_lot::Mutex;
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

    /// Retries until each partition has replicated the marker or was deleted, and then tells `shard`. It
    /// gives up only when the shard is unloaded.
    pub fn write(
        self: &Arc<Self>,
        shard: Arc<Shard>,
        awaited: Arc<AwaitedPartitions>,
        id: Arc<str>,
        marker: Marker,
    ) {
        let delivery = Delivery {
            sender: self.clone(),
            shard,
            awaited,
            id,
            started: Instant::now(),
            backoff: Backoff::new(MIN_BACKOFF, MAX_BACKOFF),
            failures: Mutex::default(),
            receipts: Mutex::default(),
        };
        self.attempt(delivery, marker);
    }

    /// Sends the marker to all leaders at once.
    fn attempt(&self, delivery: Delivery, marker: Marker) {
        let parts = self.split_by_leader(marker, &delivery.awaited);
        // The parts hold all references, so the one that completes last owns the delivery.
        let deliveries = std::iter::repeat_n(Arc::new(delivery), parts.len());
        for ((leader, marker), delivery) in parts.into_iter().zip(deliveries) {
            self.batcher.submit(leader, Part { leader, marker, delivery });
        }
    }

    /// Returns at least one part, and leaves out deleted partitions. An `awaited` one has no leader yet.
    fn split_by_leader(&self, marker: Marker, awaited: &AwaitedPartitions) -> Vec<(BrokerId, Marker)> {
        let awaited = awaited.among(&marker.partitions);
        let image = self.metadata.image();
        let empty = Marker { partitions: Vec::new(), ..marker };
        let mut parts = Vec::<(_, Marker)>::new();
        for partition in marker.partitions {
            let leader = match image.partition_by_name(&partition) {
                Some(found) => found.leader,
                None if awaited.contains(&partition) => BrokerId::NONE,
                None => continue,
            };
            let index = parts.iter().position(|(known, _)| *known == leader).unwrap_or_else(|| {
                parts.push((leader, empty.clone()));
                parts.len() - 1
            });
            parts[index].1.partitions.push(partition);
        }
        if parts.is_empty() {
            parts.push((BrokerId::NONE, empty));
        }
        parts
    }
}

/// The markers of one transaction on their way.
#[derive(Debug)]
struct Delivery {
    sender: Arc<MarkerSender>,
    shard: Arc<Shard>,
    awaited: Arc<AwaitedPartitions>,
    id: Arc<str>,
    started: Instant,
    /// The pause before the next attempt.
    backoff: Backoff,
    /// The partitions that need another attempt.
    failures: Mutex<Vec<(TopicPartition, ErrorCode)>>,
    /// The receipts that the next attempt presents.
    receipts: Mutex<BTreeMap<TopicPartition, Receipt>>,
}

/// The share of one leader in an attempt.
#[derive(Debug)]
struct Part {
    leader: BrokerId,
    marker: Marker,
    delivery: Arc<Delivery>,
}

impl Delivery {
    /// Completes the transaction, or schedules an attempt to write `marker` to the partitions that failed.
    fn end_attempt(mut self, mut marker: Marker) {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        let failures = std::mem::take(self.failures.get_mut());
        let Some((partition, error)) = failures.first() else {
            return markers_written(&self.shard, &self.id);
        };
        if let Some(suppressed) =
            (self.started.elapsed() > REPORT_AFTER).then(|| LIMIT.pass(partition)).flatten()
        {
            let is_unknown = self.sender.metadata.image().partition_by_name(partition).is_none();
            let condition =
                if is_unknown { "returns, or ottla.cleanup.paused is removed" } else { "accepts its marker" };
            tracing::warn!(
                %partition, %error, suppressed,
                "cannot complete the transaction of {} until this partition {condition}; retrying",
                quote(&self.id)
            );
        }
        marker.partitions = failures.into_iter().map(|(partition, _)| partition).collect();
        ottla_runtime::spawn(async move {
            tokio::time::sleep(self.backoff.next_delay()).await;
            self.sender.clone().attempt(self, marker);
        });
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
    type Item = Part;
    type Output = ErrorCode;

    fn partition_count(part: &Part) -> usize {
        part.marker.partitions.len()
    }

    fn is_withdrawn(part: &Part) -> bool {
        part.delivery.shard.is_unloaded()
    }

    fn complete(Part { leader, mut marker, delivery }: Part, codes: Option<&[ErrorCode]>) {
        let unanswered =
            if leader.is_none() { ErrorCode::LeaderNotAvailable } else { ErrorCode::NetworkException };
        for (index, partition) in marker.partitions.drain(..).enumerate() {
            let code = codes.map_or(unanswered, |codes| codes[index]);
            match MarkerOutcome::of(code) {
                MarkerOutcome::Written => {}
                MarkerOutcome::Superseded => report_superseded(&delivery.id, &partition),
                MarkerOutcome::Retry => delivery.failures.lock().push((partition, code)),
            }
        }
        if let Some(delivery) = Arc::into_inner(delivery) {
            delivery.end_attempt(marker);
        }
    }

    async fn send(&self, to: BrokerId, parts: &[Part]) -> Option<Vec<ErrorCode>> {
        let (codes, issued) = self.write(to, parts, &take_receipts(parts)).await?;
        for (position, (delivery, partition)) in entries(parts).enumerate() {
            if let Some(receipt) = issued.get(&position) {
                delivery.receipts.lock().insert(partition.clone(), *receipt);
            }
        }
        Some(codes)
    }
}

impl PartitionLeader {
    async fn write(
        &self,
        to: BrokerId,
        parts: &[Part],
        presented: &Receipts,
    ) -> Option<(Vec<ErrorCode>, Receipts)> {
        let markers = parts.iter().map(|part| &part.marker);
        if to == self.client.peers.broker_id() {
            return Some(self.local.write(markers, Some(presented)).await);
        }
        let request = RequestBody::WriteTxnMarkers(WriteTxnMarkersRequest {
            markers: markers.map(to_wire).collect(),
            receipts: Some(receipts::encode(presented)),
        });
        let response: WriteTxnMarkersResponse =
            self.client.request(to, &request, WRITE_TXN_MARKERS_VERSION).await?;
        let partitions =
            response.markers.iter().flat_map(|marker| &marker.topics).flat_map(|topic| &topic.partitions);
        let codes: Vec<_> = partitions.map(|partition| ErrorCode::from_code(partition.error_code)).collect();
        let issued = response.unknown_tagged_fields.get(&RECEIPTS_TAG.into());
        let issued = issued.map(|bytes| receipts::decode(bytes, codes.len()));
        Some((codes, issued.unwrap_or_default()))
    }
}

/// The partitions of a request in their order.
fn entries(parts: &[Part]) -> impl Iterator<Item = (&Delivery, &TopicPartition)> {
    parts.iter().flat_map(|part| part.marker.partitions.iter().map(|partition| (&*part.delivery, partition)))
}

fn take_receipts(parts: &[Part]) -> Receipts {
    let taken = entries(parts).map(|(delivery, partition)| delivery.receipts.lock().remove(partition));
    taken.enumerate().filter_map(|(position, receipt)| Some((position, receipt?))).collect()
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
