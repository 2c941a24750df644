//! Verifies and serves fetches from followers.

use super::{READ_COMMITTED, SessionEntry, id_of, limits, read_request, send};
use crate::api::Context;
use crate::network::Response;
use crate::replicas::Partition;
use crate::replicas::fetch::{FetchTarget, FollowerSession, Throttle};
use crate::replicas::read::{ReadResult, Reader};
use kafka_protocol::messages::FetchRequest;
use ottla_core::fetch_session::{Context as SessionContext, PartitionKey};
use ottla_protocol::fetch_response::{FetchResponse, PartitionData, TopicData};
use ottla_types::acl::{Operation, Resource};
use ottla_types::{BrokerEpoch, BrokerId, ErrorCode, TopicIdPartition};
use std::collections::BTreeSet;

const REPLICA_STATE_FROM: i16 = 15;

/// The verified sender of a follower fetch and the partitions listed in it.
pub(super) struct FollowerRequest {
    pub broker: BrokerId,
    pub epoch: BrokerEpoch,
    /// Whether this is a full fetch, which starts a new session.
    pub is_full: bool,
    pub requested: BTreeSet<TopicIdPartition>,
}

/// Classifies the fetcher. A follower's fetch offset can advance the high watermark, so it is accepted only
/// with the ClusterAction permission, on the inter-broker listener and with the follower's current broker epoch.
pub(super) fn reader_of(context: &Context, request: &FetchRequest) -> Result<Reader, ErrorCode> {
    let (broker, epoch) = if context.version >= REPLICA_STATE_FROM {
        (request.replica_state.replica_id.0, request.replica_state.replica_epoch)
    } else {
        (request.replica_id.0, -1)
    };
    if broker < 0 {
        let is_committed_only = request.isolation_level == READ_COMMITTED;
        return Ok(if is_committed_only { Reader::CommittedConsumer } else { Reader::Consumer });
    }
    let (broker, epoch) = (BrokerId(broker), BrokerEpoch(epoch));
    let is_authorized = context.authorize(Operation::ClusterAction, Resource::CLUSTER).is_ok();
    if !is_authorized || *context.connection.listener != *context.broker.config.inter_broker_listener {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    match context.image().broker(broker) {
        Some(known) if known.epoch == epoch => {
            context.connection.mark_as_broker();
            Ok(Reader::Follower { broker, epoch })
        }
        // One of the two brokers has stale metadata; the follower retries.
        _ => Err(ErrorCode::NotLeaderOrFollower),
    }
}

/// Fails every requested partition with `error`, leaving the session unchanged.
pub(super) fn refuse(context: &Context, request: &FetchRequest, error: ErrorCode) -> Response {
    tracing::debug!(peer = %context.peer, client = context.client_id, ?error, "rejected a fetch request");
    let topics = request.topics.iter().map(|topic| TopicData {
        name: topic.topic.0.clone(),
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|entry| PartitionData::empty(entry.partition, error))
            .collect(),
    });
    let response = FetchResponse { topics: topics.collect(), ..FetchResponse::default() };
    send(context, response, Vec::new())
}

/// Reads the requested and the ready partitions, or the whole session when a full scan is due.
pub(super) async fn read(
    context: &Context,
    request: &FetchRequest,
    session: &SessionContext,
    FollowerRequest { broker, epoch, is_full, mut requested }: FollowerRequest,
) -> (Vec<SessionEntry>, Vec<ReadResult>) {
    let clock = context.broker.clock;
    let ready = context.broker.replicas.ready_partitions(broker);
    let generation = if is_full {
        ready.start_session(context.broker.config.selects_replicas_by_rack)
    } else {
        ready.generation()
    };
    if ready.full_scan_due(clock.now_ms()) {
        requested.extend(session.partitions().filter_map(|(_, key, _)| id_of(key)));
    }
    let image = context.image();
    let target = |id: TopicIdPartition| {
        let key = PartitionKey::by_id(id.topic_id, id.partition);
        let (_, position) = session.get(&key)?;
        let replica = context.replica_of(&image, &key);
        let throttle = replica.as_ref().map(|replica| throttle(context, replica, broker)).unwrap_or_default();
        let is_copy =
            image.partition(id).is_some_and(|it| it.adding.contains(&broker) && !it.isr.contains(&broker))
                || image.mirror_topic(id.topic_id).is_some_and(|it| !it.record.has_ended());
        let throttle = Throttle { is_copy, ..throttle };
        let request = read_request(Reader::Follower { broker, epoch }, position, false);
        Some(FetchTarget { replica, request, preferred: BrokerId::NONE, throttle })
    };
    let quota = &context.broker.replicas.quotas.leader;
    let follower_session = FollowerSession { ready: &ready, generation, target, quota };
    let results =
        follower_session.fetch(requested, limits(context, request, session.is_empty()), clock).await;
    let (mut keys, mut found) = (Vec::with_capacity(results.len()), Vec::with_capacity(results.len()));
    for (id, result) in results {
        let key = PartitionKey::by_id(id.topic_id, id.partition);
        if let Some((index, _)) = session.get(&key) {
            keys.push((index, key));
            found.push(*result);
        }
    }
    (keys, found)
}

fn throttle(context: &Context, replica: &Partition, follower: BrokerId) -> Throttle {
    let mut throttle = configured_throttle(context, replica, follower);
    context.broker.replicas.quotas.moves.restrict(&mut throttle, replica, follower, context.broker.clock);
    throttle
}

/// An in-sync follower counts against the quota but is never delayed (KIP-73).
fn configured_throttle(context: &Context, replica: &Partition, follower: BrokerId) -> Throttle {
    let Some(topic) = context.broker.replicas.topic_by_id(replica.id.topic_id) else {
        return Throttle::default();
    };
    if !topic.settings.load().throttled_leaders.contains(replica.id.partition, context.broker.id()) {
        return Throttle::default();
    }
    let is_over = context.broker.replicas.quotas.leader.wait(context.broker.clock.now_ms()).is_some();
    let is_in_sync = || {
        replica.lock_promptly().is_none_or(|state| {
            state.leader().is_ok_and(|leader| leader.waits_for(context.broker.clock.now_ms(), follower))
        })
    };
    Throttle { is_counted: true, is_exceeded: is_over && !is_in_sync(), ..Throttle::default() }
}
