//! Authorizes and serves fetches from consumers.
//!
//! Every fetch checks its whole session, so that a revoked permission takes effect although the request does
//! not repeat the partition.

use super::{SessionEntry, limits, read_request};
use crate::api::Context;
use crate::replicas::fetch::{FetchTarget, Throttle, fetch};
use crate::replicas::read::{ReadResult, Reader};
use kafka_protocol::messages::FetchRequest;
use ottla_core::fetch_session::{Context as SessionContext, TopicRef};
use ottla_core::metadata::Image;
use ottla_types::acl::Operation;
use ottla_types::{BrokerId, ErrorCode};

const ANY_REPLICA_FROM: i16 = 11;

/// Reads the whole session; the two lists are parallel.
pub(super) async fn read(
    context: &Context,
    request: &FetchRequest,
    session: &SessionContext,
    reader: Reader,
) -> (Vec<SessionEntry>, Vec<ReadResult>) {
    let image = context.image();
    let checked_offset = image.offset();
    let (keys, targets) = targets(context, &image, session, reader, &request.rack_id);
    // A waiting fetch would keep old metadata in memory.
    drop(image);
    let mut results =
        fetch(&targets, limits(context, request, targets.is_empty()), context.broker.clock).await;
    recheck(context, checked_offset, &keys, &mut results);
    (keys, results)
}

/// Resolves a consumer's session to reads; the two lists are parallel.
fn targets(
    context: &Context,
    image: &Image,
    session: &SessionContext,
    reader: Reader,
    rack: &str,
) -> (Vec<SessionEntry>, Vec<FetchTarget>) {
    let mut access = ReadAccess::new(context, image);
    let any_replica = context.version >= ANY_REPLICA_FROM;
    let rack_replicas = if any_replica { rack_replicas(context, image, rack) } else { Vec::new() };
    let mut keys = Vec::with_capacity(session.len());
    let mut targets = Vec::with_capacity(session.len());
    for (index, key, position) in session.partitions() {
        keys.push((index, key.clone()));
        let replica = access.check(&key.topic).and_then(|()| context.replica_of(image, key));
        let preferred = match &replica {
            Ok(replica) if !rack_replicas.is_empty() => {
                replica.preferred_read_replica(&rack_replicas, position.fetch_offset)
            }
            _ => None,
        };
        let request = read_request(reader, position, any_replica);
        let preferred = preferred.unwrap_or(BrokerId::NONE);
        targets.push(FetchTarget { replica, request, preferred, throttle: Throttle::default() });
    }
    (keys, targets)
}

/// The active brokers in the consumer's rack, or none if this broker should serve it (KIP-392).
fn rack_replicas(context: &Context, image: &Image, rack: &str) -> Vec<BrokerId> {
    let config = &context.broker.config;
    if rack.is_empty() || config.rack.as_deref() == Some(rack) || !config.selects_replicas_by_rack {
        return Vec::new();
    }
    let in_rack =
        image.brokers().values().filter(|broker| broker.rack.as_deref() == Some(rack) && broker.is_active());
    in_rack.map(|broker| broker.id).collect()
}

/// Checks the partitions of a fetch in order, with one decision for each run of partitions of a topic.
struct ReadAccess<'a> {
    context: &'a Context,
    image: &'a Image,
    last: Option<(&'a TopicRef, Result<(), ErrorCode>)>,
}

impl<'a> ReadAccess<'a> {
    fn new(context: &'a Context, image: &'a Image) -> Self {
        Self { context, image, last: None }
    }

    fn check(&mut self, topic: &'a TopicRef) -> Result<(), ErrorCode> {
        if !self.context.has_authorizer() {
            return Ok(());
        }
        let result = match (self.last, topic) {
            (Some((last, result)), _) if last == topic => result,
            (_, TopicRef::Id(id)) => self.context.authorize_topic_id(self.image, Operation::Read, *id),
            (_, TopicRef::Name(name)) => self.context.authorize_topic_name(self.image, Operation::Read, name),
        };
        self.last = Some((topic, result));
        result
    }
}

/// Withholds the records of topics whose permission was revoked while the fetch was waiting. The client
/// chooses how long it waits, so it could otherwise read records that were written long afterwards.
fn recheck(context: &Context, checked_offset: u64, keys: &[SessionEntry], results: &mut [ReadResult]) {
    let image = context.has_authorizer().then(|| context.image());
    let Some(image) = image.filter(|image| image.offset() != checked_offset) else { return };
    let mut access = ReadAccess::new(context, &image);
    for ((_, key), result) in keys.iter().zip(results) {
        if result.error != ErrorCode::TopicAuthorizationFailed
            && let Err(error) = access.check(&key.topic)
        {
            *result = ReadResult::failed(error);
        }
    }
}
