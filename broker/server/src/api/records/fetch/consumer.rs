//! Authorizes and serves fetches from consumers.
//!
//! A fetch reads the partitions that it names, that have changed, or that the previous fetch left unfinished.
//! After a change of the metadata it reads its whole session, so that a revoked permission takes effect although
//! the request does not repeat the partition.

use super::{SessionEntry, TOPIC_IDS_FROM, limits, read_request};
use crate::api::Context;
use crate::replicas::fetch::{FetchTarget, Reads, Throttle};
use crate::replicas::read::{ReadResult, Reader};
use crate::replicas::waiters::ChangedPartitions;
use kafka_protocol::messages::FetchRequest;
use ottla_core::fetch_session::{Context as SessionContext, Kind, PartitionKey, TopicRef};
use ottla_core::metadata::Image;
use ottla_types::acl::Operation;
use ottla_types::{BrokerId, ErrorCode, TopicIdPartition};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::time::Instant;

const ANY_REPLICA_FROM: i16 = 11;
/// A whole session is also read this often, to notice a better replica for an idle partition.
const FULL_SCAN_INTERVAL_MS: u64 = 30_000;

/// The state that a session keeps between its fetches.
struct Progress {
    changed: Arc<ChangedPartitions>,
    scanned: Option<Scan>,
}

/// The circumstances in which a whole session was read. If one differs, so may the result of any partition.
#[derive(PartialEq, Eq, Clone, Copy)]
struct Scan {
    metadata_offset: u64,
    is_stale: bool,
    is_isolated: bool,
    connection: u64,
    reader: Reader,
    period: u64,
}

struct ConsumerFetch<'a> {
    context: &'a Context,
    session: &'a SessionContext,
    reader: Reader,
    rack: &'a str,
    changed: Arc<ChangedPartitions>,
    /// Keyed by the rank in the session.
    reads: Reads<usize>,
}

/// Reads until `min_bytes` are available or the deadline passes; the two lists are parallel.
pub(super) async fn read(
    context: &Context,
    request: &FetchRequest,
    session: &mut SessionContext,
    requested: &[PartitionKey],
    reader: Reader,
) -> (Vec<SessionEntry>, Vec<ReadResult>) {
    let progress = session.attachment(|| {
        let uses_topic_ids = context.version >= TOPIC_IDS_FROM;
        Progress {
            changed: Arc::new(ChangedPartitions { uses_topic_ids, ..Default::default() }),
            scanned: None,
        }
    });
    let (metadata_offset, mut now_ms) = (context.image().offset(), context.broker.clock.now_ms());
    let scan = Scan {
        metadata_offset,
        is_stale: context.broker.registration.is_stale(&context.image()),
        is_isolated: context.broker.registration.isolation.is_isolated(),
        connection: context.connection.id,
        reader,
        period: now_ms / FULL_SCAN_INTERVAL_MS,
    };
    let changed = progress.changed.clone();
    let ranks = match progress.scanned.replace(scan) == Some(scan) {
        true => requested.iter().filter_map(|key| session.rank(key)).collect(),
        false => (0..session.len()).collect(),
    };
    let is_full = !matches!(session.kind(), Kind::Incremental { .. });
    let reads = Reads::new(limits(context, request, session.is_empty()), is_full);
    let mut fetch = ConsumerFetch { context, session, reader, rack: &request.rack_id, changed, reads };
    fetch.read(ranks, now_ms);
    let request_bytes = context.retained.bytes();
    while let Some(until) = fetch.reads.next_read(Instant::now()) {
        if let copied @ 1.. = fetch.reads.copied_bytes() {
            context.retained.set(request_bytes + copied);
        }
        let _ = tokio::time::timeout_at(until, fetch.changed.wake.notified()).await;
        now_ms = context.broker.clock.now_ms();
        let locked = std::mem::take(&mut fetch.reads.locked);
        fetch.read(locked, now_ms);
    }
    let (keys, mut results) = fetch.finish();
    recheck(context, metadata_offset, &keys, &mut results);
    (keys, results)
}

impl ConsumerFetch<'_> {
    /// Reads the partitions at `ranks` and those that have changed.
    fn read(&mut self, mut ranks: Vec<usize>, now_ms: u64) {
        let Self { context, session, .. } = *self;
        let changed = std::mem::take(&mut *self.changed.keys.lock());
        ranks.extend(changed.iter().filter_map(|key| session.rank(key)));
        ranks.sort_unstable();
        ranks.dedup();
        let image = context.image();
        let mut access = ReadAccess::new(context, &image);
        let any_replica = context.version >= ANY_REPLICA_FROM;
        let rack_replicas = if any_replica { rack_replicas(context, &image, self.rack) } else { Vec::new() };
        // A consumer would otherwise wait here for records that are written to the new leader.
        let is_stale = context.broker.registration.is_stale(&image);
        let current = if is_stale { Err(ErrorCode::NotLeaderOrFollower) } else { Ok(()) };
        for rank in ranks {
            let (_, key, position) = session.at_rank(rank);
            let replica =
                access.check(&key.topic).and(current).and_then(|()| context.replica_of(&image, key));
            let replica = replica.and_then(|replica| {
                let isolation = &context.broker.registration.isolation;
                if let Err(error) = isolation.check_fetch(&replica, self.reader, position.fetch_offset) {
                    context.connection.was_turned_away.store(true, Ordering::Release);
                    return Err(error);
                }
                if !self.rack.is_empty() && has_fallen_behind(context, &image, replica.id) {
                    return Err(ErrorCode::NotLeaderOrFollower);
                }
                Ok(replica)
            });
            let preferred = match &replica {
                Ok(replica) if !rack_replicas.is_empty() => {
                    replica.preferred_read_replica(&rack_replicas, position.fetch_offset)
                }
                _ => None,
            };
            let request = read_request(self.reader, position, any_replica);
            let target = FetchTarget {
                replica,
                request: if preferred.is_some() { request.without_records() } else { request },
                preferred: preferred.unwrap_or(BrokerId::NONE),
                throttle: Throttle::default(),
            };
            self.reads.read(rank, &target, now_ms, |state| state.data.register(&self.changed));
        }
    }

    /// Leaves to the next fetch every partition that would have something to say to the same request.
    fn finish(self) -> (Vec<SessionEntry>, Vec<ReadResult>) {
        let mut unfinished = self.changed.keys.lock();
        unfinished.extend(self.reads.locked.iter().map(|rank| self.session.at_rank(*rank).1.clone()));
        let entries = self.reads.results.into_iter().map(|(rank, result)| {
            let (index, key, position) = self.session.at_rank(rank);
            if result.is_urgent() || position.fetch_offset < result.high_watermark {
                unfinished.insert(key.clone());
            }
            ((index, key.clone()), *result)
        });
        entries.unzip()
    }
}

/// True if this broker has left the ISR of a partition that has a leader. A consumer that the leader once sent
/// here would wait for records that may never arrive.
fn has_fallen_behind(context: &Context, image: &Image, id: TopicIdPartition) -> bool {
    let me = context.broker.config.node_id;
    image.partition(id).is_some_and(|partition| !partition.leader.is_none() && !partition.isr.contains(&me))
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
