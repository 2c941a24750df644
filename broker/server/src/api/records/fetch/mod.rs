//! Fetch (key 1): resolves the fetch session (KIP-227), reads, and responds with records or their file ranges.

mod consumer;
mod follower;
mod request;
mod response;
mod session;
mod subscription;

pub use request::FetchRequest;

use crate::api::Context;
use consumer::ConsumerFetch;
use follower::FollowerFetch;
use ottla_node::network::Response;
use ottla_replication::replicas::fetch::FetchLimits;
use ottla_replication::replicas::read::{CachePriority, ReadRequest, ReadResult, Reader};
use ottla_replication_core::fetch_session::{FetchPartition, NO_SESSION, TopicRef};
use ottla_runtime::{beat, clock};
use ottla_types::ErrorCode;
use ottla_types::limits::TOPIC_NAME_CHARS;
use response::Draft;
use session::OpenSession;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use subscription::{Slot, Subscription};

const READ_COMMITTED: i8 = 1;
/// Verifying more than this takes about a millisecond, for which other connections must not wait.
const INLINE_CHECK_BYTES: u64 = 4 << 20;

/// The results of a fetch in the order of its response, each with its index in the session.
type Results = Vec<(usize, ReadResult)>;

pub async fn handle(context: &Context, request: &mut FetchRequest) -> Response {
    let reader = match admit(context, request) {
        Ok(reader) => reader,
        Err(error) => return response::refuse_partitions(context, request, error),
    };
    let mut open = match OpenSession::open(context, request, reader) {
        Ok(open) => open,
        Err(error) => return response::refuse_session(context, error),
    };
    let session = open.get();
    let mut subscription = Subscription::of(context, session, reader);
    let mut results = match reader {
        Reader::Follower { .. } => {
            FollowerFetch::new(context, request, session, &mut subscription).run().await
        }
        Reader::Consumer | Reader::CommittedConsumer => {
            ConsumerFetch::new(context, request, session, &mut subscription, reader).run().await
        }
    };
    context.connection.is_bulk.store(is_bulk(context, &subscription.slots, &results), Relaxed);
    if !request.wants_arrivals && !matches!(reader, Reader::Follower { .. }) {
        results.iter_mut().for_each(|(_, result)| result.arrival_ms = None);
    }
    let mut draft = Draft::default();
    let is_withheld = !context.charge_fetch(|| results.iter().map(|(_, result)| result.bytes()).sum());
    if !is_withheld {
        verify(&mut results);
        draft.add(context, session, &mut subscription.slots, reader, &mut results);
    }
    session.attach(subscription);
    // An empty response cannot start a session, because it would have to list every partition.
    let session_id = if is_withheld && request.header.is_full() { NO_SESSION } else { open.finish() };
    draft.send(context, session_id)
}

fn verify(results: &mut Results) {
    let unverified = results.iter().filter(|(_, result)| result.check.is_some());
    if unverified.map(|(_, result)| result.bytes()).sum::<u64>() > INLINE_CHECK_BYTES {
        ottla_runtime::hand_off();
    }
    for (_, result) in results {
        result.verify();
    }
}

/// True if the reader is far behind, and live records would wait for its next fetches. These take long even without
/// TLS, because a thread that touches an old segment also prepares the kernel's read-ahead.
fn is_bulk(context: &Context, slots: &[Slot], results: &Results) -> bool {
    let mut backlog_bytes = 0;
    for (index, result) in results {
        if let Some(slice) = &result.slice
            && (slice.next_offset < result.high_watermark || slots[*index].is_copy)
        {
            backlog_bytes += slice.bytes;
        }
    }
    backlog_bytes > 0
        && context.broker.replicas.pacing.is_bulk(backlog_bytes as usize, context.broker.clock.recent_ms())
}

/// Classifies the sender, or returns the error for all its partitions.
fn admit(context: &Context, request: &FetchRequest) -> Result<Reader, ErrorCode> {
    let reader = match request.replica.0 {
        0.. => follower::verify(context, request.replica, request.replica_epoch)?,
        _ if request.isolation_level == READ_COMMITTED => Reader::CommittedConsumer,
        _ => Reader::Consumer,
    };
    // A session would keep such a name, and is limited only by its number of partitions.
    let is_too_long =
        |topic: &TopicRef| matches!(topic, TopicRef::Name(name) if name.len() > TOPIC_NAME_CHARS);
    if request.partitions.iter().any(|(key, _)| is_too_long(&key.topic)) {
        return Err(ErrorCode::UnknownTopicOrPartition);
    }
    Ok(reader)
}

fn read_request(
    context: &Context,
    reader: Reader,
    position: &FetchPartition,
    any_replica: bool,
) -> ReadRequest {
    let is_console = context.client_id == ottla_access::gateway::CLIENT_ID;
    ReadRequest {
        reader,
        fetch_offset: position.fetch_offset,
        max_bytes: u64::try_from(position.max_bytes).unwrap_or(0),
        min_one_batch: true,
        current_leader_epoch: position.current_leader_epoch,
        last_fetched_epoch: position.last_fetched_epoch,
        log_start_offset: position.log_start_offset,
        any_replica,
        priority: if is_console { CachePriority::Search } else { CachePriority::Normal },
    }
}

fn limits(context: &Context, request: &FetchRequest, nothing_to_read: bool) -> FetchLimits {
    let broker_max = context.broker.config.fetch_max_bytes.min(context.max_fetch_bytes());
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    // A follower does not mind an early response, so one wake-up can answer all idle ones.
    let is_follower = request.replica.0 >= 0;
    let deadline = if is_follower { beat::within(wait) } else { clock::recent() + wait };
    // Responding immediately to an empty fetch would make the client spin.
    let min_bytes = if nothing_to_read { 1 } else { u64::try_from(request.min_bytes).unwrap_or(0) };
    let max_bytes = u64::try_from(request.max_bytes).unwrap_or(0).min(broker_max);
    FetchLimits { min_bytes: min_bytes.min(max_bytes), max_bytes, deadline }
}
