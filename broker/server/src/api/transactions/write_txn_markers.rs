//! WriteTxnMarkers (key 27): ends transactions in the partitions that this broker leads. Coordinators send it,
//! and so do administrators who abort a hanging transaction (KIP-664).

use crate::api::Context;
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::messages::{ProducerId as WireProducerId, WriteTxnMarkersResponse};
use ottla_protocol::write_txn_markers::{RECEIPTS_TAG, WritableMarker, WriteTxnMarkersRequest};
use ottla_transactions::receipts::{self, Receipts};
use ottla_transactions_core::Marker;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, TopicPartition};
use std::iter;

pub async fn handle(context: &Context, request: &WriteTxnMarkersRequest) -> WriteTxnMarkersResponse {
    let mut response = WriteTxnMarkersResponse::default();
    let results = match authorize(context) {
        Ok(()) => {
            let (codes, issued) = write(context, request).await;
            if request.receipts.is_some() && !issued.is_empty() {
                response.unknown_tagged_fields.insert(RECEIPTS_TAG.into(), receipts::encode(&issued));
            }
            let mut codes = codes.into_iter();
            request.markers.iter().map(|marker| result(marker, &mut codes)).collect()
        }
        Err(error) => request.markers.iter().map(|marker| result(marker, iter::repeat(error))).collect(),
    };
    response.with_markers(results)
}

fn authorize(context: &Context) -> Result<(), ErrorCode> {
    if context.has_cluster_permission(Operation::Alter) {
        return Ok(());
    }
    context.authorize(Operation::ClusterAction, Resource::CLUSTER)
}

async fn write(context: &Context, request: &WriteTxnMarkersRequest) -> (Vec<ErrorCode>, Receipts) {
    let markers: Vec<_> = request.markers.iter().map(marker_of).collect();
    // The markers of coordinators are routine, and only those of administrators are audited.
    let audit = (!context.connection.is_broker())
        .then(|| context.begin_audit_of("write transaction markers", || describe(&markers)));
    let count = markers.iter().map(|marker| marker.partitions.len()).sum();
    let presented = request.receipts.as_ref().map(|bytes| receipts::decode(bytes, count));
    let (codes, issued) = context.broker.markers.write(markers.iter(), presented.as_ref()).await;
    // A marker that timed out is in the log and may yet be committed, so it is audited as unconfirmed.
    if let Some(audit) = audit.filter(|_| !codes.contains(&ErrorCode::RequestTimedOut)) {
        audit.conclude(codes.contains(&ErrorCode::None));
    }
    (codes, issued)
}

fn describe(markers: &[Marker]) -> String {
    const LISTED: usize = 10;
    let each = markers.iter().flat_map(|marker| {
        let outcome = if marker.is_commit { "commit" } else { "abort" };
        marker.partitions.iter().map(move |it| format!("{outcome} producer {} in {it}", marker.producer.id))
    });
    let total: usize = markers.iter().map(|marker| marker.partitions.len()).sum();
    let more = (total > LISTED).then(|| format!("{} more", total - LISTED));
    each.take(LISTED).chain(more).collect::<Vec<_>>().join(", ")
}

fn marker_of(marker: &WritableMarker) -> Marker {
    let WritableMarker { producer, is_commit, coordinator_epoch, version, .. } = *marker;
    let partitions = marker
        .topics
        .iter()
        .flat_map(|topic| TopicPartition::of_topic(&topic.name, &topic.partition_indexes));
    Marker { producer, is_commit, coordinator_epoch, version, partitions: partitions.collect() }
}

/// Pairs the partitions of `marker` with `codes`, in order.
fn result(marker: &WritableMarker, codes: impl IntoIterator<Item = ErrorCode>) -> WritableTxnMarkerResult {
    let mut codes = codes.into_iter();
    let topics = marker.topics.iter().map(|topic| {
        let partitions = topic.partition_indexes.iter().zip(&mut codes).map(|(&index, code)| {
            WritableTxnMarkerPartitionResult::default()
                .with_partition_index(index)
                .with_error_code(code.code())
        });
        WritableTxnMarkerTopicResult::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    WritableTxnMarkerResult::default()
        .with_producer_id(WireProducerId(marker.producer.id.0))
        .with_topics(topics.collect())
}
