//! Authorizes and serves fetches from consumers.
//!
//! A fetch reads the partitions that it names, that have changed, or that the previous fetch left unfinished.
//! After a change of the metadata it reads its whole session, so that a revoked permission takes effect although
//! the request does not repeat the partition.

use super::request::{FetchRequest, RACK_FROM};
use super::subscription::Subscription;
use super::{Results, limits, read_request};
use crate::api::Context;
use ottla_metadata::Image;
use ottla_replication::replicas::Partition;
use ottla_replication::replicas::fetch::{FetchTarget, Reads};
use ottla_replication::replicas::read::{ReadResult, Reader};
use ottla_replication_core::fetch_session::{Context as Session, Kind, TopicRef};
use ottla_runtime::clock;
use ottla_types::acl::Operation;
use ottla_types::{BrokerId, ErrorCode, Offset, TopicIdPartition};
use std::sync::atomic::Ordering;

/// A whole session is also read this often, to notice a better replica for an idle partition.
const FULL_SCAN_INTERVAL_MS: u64 = 30_000;

/// The circumstances in which a whole session was read. If one differs, so may the result of any partition.
#[derive(PartialEq, Eq, Clone, Copy)]
pub(super) struct Circumstances {
    metadata_offset: u64,
    is_stale: bool,
    is_isolated: bool,
}

pub(super) struct ConsumerFetch<'a> {
    context: &'a Context,
    session: &'a Session,
    subscription: &'a mut Subscription,
    reader: Reader,
    rack: &'a str,
    reads: Reads,
}

impl<'a> ConsumerFetch<'a> {
    pub fn new(
        context: &'a Context,
        request: &'a FetchRequest,
        session: &'a Session,
        subscription: &'a mut Subscription,
        reader: Reader,
    ) -> Self {
        let is_full = !matches!(session.kind(), Kind::Incremental { .. });
        let reads = Reads::new(limits(context, request, session.is_empty()), is_full);
        Self { context, session, subscription, reader, rack: &request.rack, reads }
    }

    /// Reads until `min_bytes` are available or the deadline passes.
    pub async fn run(&mut self) -> Results {
        let checked_offset = self.select_partitions();
        self.read_due();
        let request_bytes = self.context.retained.bytes();
        while let Some(until) = self.reads.next_read(clock::recent()) {
            if let copied @ 1.. = self.reads.copied_bytes() {
                self.context.retained.set(request_bytes + copied);
            }
            self.subscription.wait(self.context, until, false).await;
            self.subscription.due.append(&mut self.reads.locked);
            self.read_due();
        }
        self.recheck(checked_offset);
        self.finish()
    }

    /// Decides which partitions the first read needs. Returns the offset of the metadata.
    fn select_partitions(&mut self) -> u64 {
        let broker = &self.context.broker;
        let image = broker.metadata.peek();
        let circumstances = Circumstances {
            metadata_offset: image.offset(),
            is_stale: broker.registration.is_stale(&image),
            is_isolated: broker.registration.isolation.is_isolated(),
        };
        let subscription = &mut *self.subscription;
        if subscription.scanned.replace(circumstances) != Some(circumstances) {
            subscription.scan();
        } else if !circumstances.is_isolated && !may_refer(self.context, self.rack) {
            // A consumer at the end of a log names the partition only to step over the records that it has received.
            subscription.due.retain(|&index| {
                subscription.slots.get(index).is_some_and(|slot| {
                    let (_, position) = self.session.at(index);
                    slot.caught_up_at != Some((position.fetch_offset, position.current_leader_epoch))
                        || !position.last_fetched_epoch.is_none()
                })
            });
        }
        subscription.scan_regularly(broker.clock.recent_ms(), FULL_SCAN_INTERVAL_MS);
        subscription.ready.take_changed(&mut subscription.due);
        circumstances.metadata_offset
    }

    fn read_due(&mut self) {
        if self.subscription.due.is_empty() {
            return;
        }
        let Self { context, session, reader, rack, .. } = *self;
        self.subscription.sort_due(session.first());
        let Subscription { due, slots, ready, .. } = &mut *self.subscription;
        self.reads.results.reserve(due.len().min(session.len() - self.reads.results.len()));
        let now_ms = context.broker.clock.recent_ms();
        let image = context.broker.metadata.peek();
        let mut access = ReadAccess::new(context, &image);
        let audits_each_read =
            context.has_authorizer() && context.broker.authorization.audit.records_allowed();
        let rack_replicas = rack_replicas(context, &image, rack);
        // A consumer would otherwise wait here for records that are written to the new leader.
        let is_stale = context.broker.registration.is_stale(&image);
        let current = if is_stale { Err(ErrorCode::NotLeaderOrFollower) } else { Ok(()) };
        for index in due.drain(..) {
            let (key, position) = session.at(index);
            let slot = &mut slots[index];
            let resolved = if slot.is_resolved(&image) && !audits_each_read {
                current
            } else {
                slot.resolve(context, &image, key, access.check(&key.topic).and(current))
            };
            let replica = resolved.and_then(|()| {
                let replica = slot.replica.as_ref().expect("a resolved slot has a replica");
                check_isolation(context, replica, reader, position.fetch_offset)?;
                let is_behind = !rack.is_empty() && has_fallen_behind(context, &image, replica.id);
                if is_behind { Err(ErrorCode::NotLeaderOrFollower) } else { Ok(replica) }
            });
            let preferred = match replica {
                Ok(replica) if !rack_replicas.is_empty() => {
                    replica.preferred_read_replica(&rack_replicas, position.fetch_offset)
                }
                _ => None,
            };
            let request = read_request(context, reader, position, context.version >= RACK_FROM);
            let target = FetchTarget {
                index,
                place: &mut slot.place,
                replica,
                request: if preferred.is_some() { request.without_records() } else { request },
                preferred: preferred.unwrap_or(BrokerId::NONE),
            };
            let result = self
                .reads
                .read(target, now_ms, |state| state.data.consumers.add(ready, index, &mut slot.ticket));
            slot.caught_up_at = result
                .filter(|result| !result.is_urgent())
                .map(|result| (result.high_watermark, position.current_leader_epoch));
        }
    }

    /// Withholds the records of topics whose permission was revoked while the fetch was waiting. The client
    /// chooses how long it waits, so it could otherwise read records that were written long afterwards.
    fn recheck(&mut self, checked_offset: u64) {
        let image = self.context.has_authorizer().then(|| self.context.broker.metadata.peek());
        let Some(image) = image.filter(|image| image.offset() != checked_offset) else { return };
        let mut access = ReadAccess::new(self.context, &image);
        for (index, result) in &mut self.reads.results {
            if result.error != ErrorCode::TopicAuthorizationFailed
                && let Err(error) = access.check(&self.session.at(*index).0.topic)
            {
                *result = ReadResult::failed(error);
            }
        }
    }

    /// Leaves to the next fetch every partition that would have something to say to the same request.
    fn finish(&mut self) -> Results {
        let mut results = std::mem::take(&mut self.reads.results);
        results.sort_unstable_by_key(|(index, _)| index.wrapping_sub(self.session.first()));
        self.subscription.due.append(&mut self.reads.locked);
        for (index, result) in &results {
            if result.is_urgent() || self.session.at(*index).1.fetch_offset < result.high_watermark {
                self.subscription.due.push(*index);
            }
        }
        results
    }
}

fn check_isolation(
    context: &Context,
    replica: &Partition,
    reader: Reader,
    offset: Offset,
) -> Result<(), ErrorCode> {
    let checked = context.broker.registration.isolation.check_fetch(replica, reader, offset);
    checked.inspect_err(|_| context.connection.was_turned_away.store(true, Ordering::Release))
}

/// True if this broker has left the ISR of a partition that has a leader. A consumer that the leader once sent
/// here would wait for records that may never arrive.
fn has_fallen_behind(context: &Context, image: &Image, id: TopicIdPartition) -> bool {
    let me = context.broker.config.node_id;
    image.partition(id).is_some_and(|partition| !partition.leader.is_none() && !partition.isr.contains(&me))
}

/// True if this broker would rather have a consumer in `rack` read from another one (KIP-392).
fn may_refer(context: &Context, rack: &str) -> bool {
    let config = &context.broker.config;
    config.selects_replicas_by_rack && !rack.is_empty() && config.rack.as_deref() != Some(rack)
}

/// The active brokers in the consumer's rack, or none if this broker should serve it.
fn rack_replicas(context: &Context, image: &Image, rack: &str) -> Vec<BrokerId> {
    if !may_refer(context, rack) {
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
