//! Builds a Fetch response from the results that its session has not sent yet, and counts them.

use super::Results;
use super::request::FetchRequest;
use super::subscription::Slot;
use crate::api::Context;
use crate::api::leader_hint::{LeaderHint, endpoints};
use bytes::Bytes;
use ottla_node::network::{Part, Parts, Response};
use ottla_protocol::StrBytes;
use ottla_protocol::fetch_response::{
    AbortedTransaction, EpochEnd, FetchResponse, Frame, LeaderAndEpoch, PartitionData, Records, TopicData,
    encode,
};
use ottla_replication::replicas::read::{ReadResult, Reader};
use ottla_replication_core::fetch_session::{
    Context as Session, NO_SESSION, PartitionKey, PartitionResponse, TopicRef,
};
use ottla_types::{BrokerId, ErrorCode, TopicIdPartition};
use std::sync::atomic::Ordering::Relaxed;

const LEADER_HINTS_FROM: i16 = 12;
const NODE_ENDPOINTS_FROM: i16 = 16;
/// Up to this size, copying records into the frame costs less than sending them as a part of their own.
const INLINE_RECORD_BYTES: usize = 2 << 10;

/// A response before it is encoded.
#[derive(Default)]
pub(super) struct Draft {
    response: FetchResponse,
    /// The content of each hole of `response`.
    holes: Vec<Part>,
}

impl Draft {
    /// Takes the records out of `results`.
    pub fn add(
        &mut self,
        context: &Context,
        session: &mut Session,
        slots: &mut [Slot],
        reader: Reader,
        results: &mut Results,
    ) {
        let mut leaders = Vec::new();
        for (index, result) in results {
            let leader = current_leader(context, session.at(*index).0, result.error);
            let summary = PartitionResponse {
                has_records: result.slice.is_some(),
                high_watermark: result.high_watermark,
                log_start_offset: result.log_start_offset,
                has_redirect: result.diverging.is_some() || leader.is_some() || !result.preferred.is_none(),
                error: result.error,
            };
            // An upload changes nothing that Kafka's sessions compare.
            let has_uploaded = std::mem::replace(&mut slots[*index].tiered, result.tiered) != result.tiered;
            if !session.must_respond(*index, &summary) && !has_uploaded {
                continue;
            }
            if let Some(leader) = leader {
                leaders.push(BrokerId(leader.leader_id));
            }
            count(context, reader, &slots[*index], result);
            let (key, _) = session.at(*index);
            let records = self.take_records(result);
            self.topic(&key.topic).partitions.push(partition_data(
                key.partition,
                reader,
                leader,
                result,
                records,
            ));
        }
        if context.version >= NODE_ENDPOINTS_FROM && !leaders.is_empty() {
            self.response.node_endpoints = endpoints(context, &context.image(), leaders);
        }
    }

    fn take_records(&mut self, result: &mut ReadResult) -> Records {
        let part = match (result.records.take(), result.slice.take()) {
            (Some(copy), _) if copy.len() <= INLINE_RECORD_BYTES => return Records::Bytes(copy),
            (Some(copy), _) => Part::Bytes(copy),
            (None, Some(slice)) => Part::File(slice),
            (None, None) => return Records::Empty,
        };
        let bytes = part.len() as usize;
        self.holes.push(part);
        Records::Hole { bytes }
    }

    /// The last topic of the response, which is appended unless it is this one.
    fn topic(&mut self, topic: &TopicRef) -> &mut TopicData {
        let topics = &mut self.response.topics;
        let is_same = |data: &TopicData| match topic {
            TopicRef::Id(id) => data.topic_id == id.0,
            TopicRef::Name(name) => *data.name == **name,
        };
        if !topics.last().is_some_and(is_same) {
            topics.push(match topic {
                TopicRef::Id(id) => TopicData { topic_id: id.0, ..TopicData::default() },
                TopicRef::Name(name) => {
                    TopicData { name: StrBytes::from_string(name.to_string()), ..TopicData::default() }
                }
            });
        }
        topics.last_mut().expect("one was pushed")
    }

    /// Encodes the response, and fills its holes.
    pub fn send(&mut self, context: &Context, session_id: i32) -> Response {
        let response = &mut self.response;
        response.session_id = session_id;
        response.throttle_time_ms = context.throttle_time_ms();
        context.count_error(response.error_code);
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.for_each(|partition| context.count_error(partition.error_code));
        let Frame { bytes, holes: positions } = match encode(
            response,
            context.version,
            context.correlation_id,
        ) {
            Ok(frame) => frame,
            Err(error) => {
                tracing::error!(%error, client = context.client_id, "cannot encode the Fetch response; closing the connection");
                return Response::Close;
            }
        };
        assert_eq!(positions.len(), self.holes.len(), "each hole has its content");
        let mut rest = Bytes::from(bytes);
        let mut parts = Parts::with_capacity(2 * positions.len() + 1);
        let mut taken_bytes = 0;
        for (position, content) in positions.into_iter().zip(self.holes.drain(..)) {
            parts.extend([Part::Bytes(rest.split_to(position - taken_bytes)), content]);
            taken_bytes = position;
        }
        parts.push(Part::Bytes(rest));
        Response::Parts(parts)
    }
}

/// Fails every requested partition with `error`, leaving the session unchanged.
pub(super) fn refuse_partitions(context: &Context, request: &FetchRequest, error: ErrorCode) -> Response {
    tracing::debug!(peer = %context.peer, client = context.client_id, ?error, "rejected a fetch request");
    let mut draft = Draft::default();
    for (key, _) in &request.partitions {
        draft.topic(&key.topic).partitions.push(PartitionData::empty(key.partition, error));
    }
    draft.send(context, NO_SESSION)
}

pub(super) fn refuse_session(context: &Context, error: ErrorCode) -> Response {
    let mut draft = Draft::default();
    draft.response.error_code = error.code();
    draft.send(context, NO_SESSION)
}

/// Counts one partition of a response. Idle partitions of a session are not in it, and cost nothing here.
fn count(context: &Context, reader: Reader, slot: &Slot, result: &ReadResult) {
    let Some(metrics) = slot.topic.as_ref().map(|topic| &topic.metrics) else { return };
    metrics.fetch_requests.fetch_add(1, Relaxed);
    if let bytes @ 1.. = result.bytes() {
        context.broker.replicas.fetched.count(result);
        let sent = if let Reader::Follower { .. } = reader {
            &metrics.replication_bytes_out
        } else {
            if let (Some(replica), Some(slice)) = (&slot.replica, &result.slice) {
                replica.load.count_consumed(slice.start, bytes);
            }
            &metrics.bytes_out
        };
        sent.fetch_add(bytes, Relaxed);
    }
    let is_routine = matches!(
        result.error,
        ErrorCode::None
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::OffsetMovedToTieredStorage
    );
    if !is_routine {
        metrics.failed_fetch_requests.fetch_add(1, Relaxed);
    }
}

fn partition_data(
    index: i32,
    reader: Reader,
    current_leader: Option<LeaderAndEpoch>,
    result: &ReadResult,
    records: Records,
) -> PartitionData {
    let aborted = result.aborted.iter().map(|aborted| AbortedTransaction {
        producer_id: aborted.producer_id.0,
        first_offset: aborted.first_offset,
    });
    PartitionData {
        index,
        error_code: result.error.code(),
        high_watermark: result.high_watermark,
        last_stable_offset: result.last_stable_offset,
        log_start_offset: result.log_start_offset,
        aborted_transactions: (reader == Reader::CommittedConsumer).then(|| aborted.collect()),
        diverging_epoch: result
            .diverging
            .map(|end| EpochEnd { epoch: end.epoch.0, end_offset: end.end_offset }),
        current_leader,
        replicated: result.replicated.filter(|_| matches!(reader, Reader::Follower { .. })),
        tiered: result.tiered,
        arrival_ms: result.arrival_ms,
        purged_offset: result.purged_offset.filter(|_| matches!(reader, Reader::Follower { .. })),
        preferred_read_replica: result.preferred.0,
        records,
    }
}

/// The leader hint that accompanies a leadership error (KIP-951).
fn current_leader(context: &Context, key: &PartitionKey, error: ErrorCode) -> Option<LeaderAndEpoch> {
    if !LeaderHint::accompanies(error) || context.version < LEADER_HINTS_FROM {
        return None;
    }
    let image = &context.image();
    let topic_id = match &key.topic {
        TopicRef::Id(id) => *id,
        TopicRef::Name(name) => image.topic_id(name)?,
    };
    let hint =
        LeaderHint::of(context, image, TopicIdPartition { topic_id, partition: key.partition }, error)?;
    Some(LeaderAndEpoch { leader_id: hint.leader.0, leader_epoch: hint.leader_epoch.0 })
}
