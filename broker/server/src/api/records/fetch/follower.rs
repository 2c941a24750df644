//! Verifies and serves fetches from followers.
//!
//! A fetch reads the partitions that it names, which acknowledges their records, and those that have changed. A
//! partition stays due until its records have been returned.

use super::request::FetchRequest;
use super::subscription::{Slot, Subscription};
use super::{Results, limits, read_request};
use crate::api::Context;
use ottla_metadata::Image;
use ottla_replication::replicas::fetch::{FetchTarget, Reads};
use ottla_replication::replicas::quota::Throttle;
use ottla_replication::replicas::read::{ReadResult, Reader};
use ottla_replication::replicas::ready::News;
use ottla_replication_core::fetch_session::Context as Session;
use ottla_runtime::clock;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{BrokerEpoch, BrokerId, ErrorCode};
use std::time::Duration;

/// Reading all partitions keeps the follower's last-caught-up time current on the idle ones.
const FULL_SCAN_INTERVAL_MS: u64 = 5_000;
/// How long a high watermark update waits for records to share a response with.
const HIGH_WATERMARK_LINGER: Duration = Duration::from_millis(10);
/// For this long after live records, more are expected, which would wait behind a large response.
const LIVE_PERIOD_MS: u64 = 100;
const MIN_COPY_BYTES: u64 = 512 << 10;

/// A follower's fetch offset can advance the high watermark, so it is accepted only with the ClusterAction
/// permission, on the inter-broker listener and with the follower's current broker epoch.
pub(super) fn verify(context: &Context, broker: BrokerId, epoch: BrokerEpoch) -> Result<Reader, ErrorCode> {
    let is_authorized = context.authorize(Operation::ClusterAction, Resource::CLUSTER).is_ok();
    if !is_authorized || *context.connection.listener != *context.broker.config.inter_broker_listener {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    match context.broker.metadata.peek().broker(broker) {
        Some(known) if known.epoch == epoch => {
            context.connection.mark_as_broker();
            Ok(Reader::Follower { broker, epoch })
        }
        // One of the two brokers has stale metadata; the follower retries.
        _ => Err(ErrorCode::NotLeaderOrFollower),
    }
}

/// Divides the responses of a session among its partitions.
#[derive(Default)]
pub(super) struct Shares {
    /// The index to read first, the only position in which a batch may exceed the size limits.
    first: usize,
    /// The time and size of the last read of records for which producers wait.
    live: Option<(u64, u64)>,
}

impl Shares {
    /// The bytes of copies at which a response takes no further one. They get as much as the live records, with which
    /// they share the session of a follower of version 0.4.
    fn max_copy_bytes(&self, now_ms: u64) -> u64 {
        let live = self.live.filter(|(at_ms, _)| now_ms < at_ms + LIVE_PERIOD_MS);
        live.map_or(u64::MAX, |(_, bytes)| bytes.max(MIN_COPY_BYTES))
    }
}

pub(super) struct FollowerFetch<'a> {
    context: &'a Context,
    request: &'a FetchRequest,
    session: &'a Session,
    subscription: &'a mut Subscription,
    reads: Reads,
    /// The time at which the present round of reads began.
    now_ms: u64,
}

impl<'a> FollowerFetch<'a> {
    pub fn new(
        context: &'a Context,
        request: &'a FetchRequest,
        session: &'a Session,
        subscription: &'a mut Subscription,
    ) -> Self {
        let reads = Reads::new(limits(context, request, session.is_empty()), false);
        Self { context, request, session, subscription, reads, now_ms: context.broker.clock.recent_ms() }
    }

    /// Reads until `min_bytes` are available, the deadline passes or the follower interrupts the fetch.
    pub async fn run(&mut self) -> Results {
        self.subscription.scan_regularly(self.now_ms, FULL_SCAN_INTERVAL_MS);
        self.subscription.ready.take_changed(&mut self.subscription.due);
        self.read_due();
        // Consumers that read from the follower wait for its high watermark.
        let mut awaits_high_watermark = self.context.broker.config.selects_replicas_by_rack;
        let mut deadline = self.reads.limits.deadline;
        while !self.reads.is_satisfied() && clock::recent() < deadline {
            let until = self.reads.retry_before(deadline);
            match self.subscription.wait(self.context, until, awaits_high_watermark).await {
                Some(News::Interrupt) => deadline = clock::recent(),
                Some(News::HighWatermark) => {
                    awaits_high_watermark = false;
                    deadline = deadline.min(clock::recent() + HIGH_WATERMARK_LINGER);
                }
                Some(News::Changes) | None => {}
            }
            if self.session.is_closed() {
                // The follower may have reported later positions in a new session.
                return Vec::new();
            }
            self.now_ms = self.context.broker.clock.recent_ms();
            self.reads.locked.clear();
            self.read_due();
        }
        self.add_high_watermarks();
        std::mem::take(&mut self.reads.results)
    }

    /// Reads the due partitions, and leaves those due whose records could not be returned.
    fn read_due(&mut self) {
        self.subscription.sort_due(self.subscription.shares.first);
        let mut due = std::mem::take(&mut self.subscription.due);
        let image = self.context.broker.metadata.peek();
        let max_copy_bytes = self.subscription.shares.max_copy_bytes(self.now_ms);
        let mut first_skipped = None;
        let mut copy_bytes = 0;
        let mut live_bytes = 0;
        due.retain(|&index| {
            let resolved = self.resolve(&image, index);
            let is_copy = self.subscription.slots[index].is_copy;
            if !self.reads.has_room() || is_copy && copy_bytes >= max_copy_bytes {
                first_skipped.get_or_insert(index);
                return true;
            }
            let Some(result) = self.read(index, resolved, true) else { return true };
            *(if is_copy { &mut copy_bytes } else { &mut live_bytes }) += result.bytes();
            if result.batch_exceeds_limit {
                first_skipped.get_or_insert(index);
            }
            result.is_cold || result.batch_exceeds_limit
        });
        self.subscription.due = due;
        let shares = &mut self.subscription.shares;
        // The next fetch starts at the partition that was skipped, so that it cannot starve.
        shares.first = first_skipped.unwrap_or(shares.first);
        if live_bytes > 0 {
            shares.live = Some((self.now_ms, live_bytes));
        }
    }

    /// Adds the partitions of which only the high watermark has changed.
    fn add_high_watermarks(&mut self) {
        let mut due = std::mem::take(&mut self.subscription.due);
        let unread = due.len();
        self.subscription.ready.take_high_watermarks(&mut due);
        // Without consumers at the follower, the result of an acknowledgement may be one step behind.
        let is_exact = self.context.broker.config.selects_replicas_by_rack;
        let is_handled = |&mut index: &mut usize| {
            let Some(slot) = self.subscription.slots.get(index) else { return true };
            let earlier = self.reads.get(index, slot.place);
            if earlier.is_some_and(|result| !is_exact || result.slice.is_some() || result.is_urgent()) {
                return true;
            }
            let resolved = self.resolve(&self.context.broker.metadata.peek(), index);
            self.read(index, resolved, false).is_some()
        };
        due.extract_if(unread.., is_handled).for_each(drop);
        self.subscription.due = due;
    }

    fn resolve(&mut self, image: &Image, index: usize) -> Result<(), ErrorCode> {
        let slot = &mut self.subscription.slots[index];
        if slot.is_resolved(image) {
            return Ok(());
        }
        slot.is_limited = false;
        slot.resolve(self.context, image, self.session.at(index).0, Ok(()))?;
        let follower = self.request.replica;
        let id = slot.replica.as_ref().expect("a resolved slot has a replica").id;
        let partition = image.partition(id);
        let is_in_sync = partition.is_some_and(|partition| partition.isr.contains(&follower));
        slot.is_copy = !is_in_sync && partition.is_some_and(|partition| partition.adding.contains(&follower))
            || image.mirror_topic(id.topic_id).is_some_and(|topic| !topic.record.has_ended());
        // A quota is applied a moment before its metadata is published, and delays only followers that are behind.
        slot.is_limited = !is_in_sync || is_throttled(self.context, slot);
        Ok(())
    }

    /// Returns `None` if the partition is locked or throttled.
    fn read(
        &mut self,
        index: usize,
        resolved: Result<(), ErrorCode>,
        wants_records: bool,
    ) -> Option<&ReadResult> {
        let Subscription { slots, ready, .. } = &mut *self.subscription;
        let slot = &mut slots[index];
        let throttle = throttle(self.context, slot, self.request.replica);
        if throttle.is_exceeded {
            return None;
        }
        let reader = Reader::Follower { broker: self.request.replica, epoch: self.request.replica_epoch };
        let request = read_request(self.context, reader, self.session.at(index).1, false);
        let target = FetchTarget {
            index,
            place: &mut slot.place,
            replica: resolved.map(|()| slot.replica.as_ref().expect("a resolved slot has a replica")),
            request: if wants_records { request } else { request.without_records() },
            preferred: BrokerId::NONE,
        };
        let result = self
            .reads
            .read(target, self.now_ms, |state| state.followers.add(ready, index, &mut slot.ticket))?;
        if throttle.is_counted {
            self.context.broker.replicas.quotas.leader.record(self.now_ms, result.bytes());
        }
        if let Some(budget) = &throttle.move_budget {
            budget.lock().record(result.bytes());
        }
        Some(result)
    }
}

/// True if `leader.replication.throttled.replicas` has the replica.
fn is_throttled(context: &Context, slot: &Slot) -> bool {
    slot.topic.as_ref().zip(slot.replica.as_ref()).is_some_and(|(topic, replica)| {
        topic.settings.load().throttled_leaders.contains(replica.id.partition, context.broker.id())
    })
}

/// An in-sync follower counts against the quota but is never delayed (KIP-73).
fn throttle(context: &Context, slot: &Slot, follower: BrokerId) -> Throttle {
    let mut throttle = Throttle::default();
    let Some(replica) = slot.replica.as_ref().filter(|_| slot.is_limited) else { return throttle };
    let quotas = &context.broker.replicas.quotas;
    if is_throttled(context, slot) {
        let now_ms = context.broker.clock.now_ms();
        let is_in_sync = || {
            replica
                .lock_promptly()
                .is_none_or(|state| state.leader().is_ok_and(|leader| leader.waits_for(now_ms, follower)))
        };
        throttle.is_counted = true;
        throttle.is_exceeded = quotas.leader.wait(now_ms).is_some() && !is_in_sync();
    }
    quotas.moves.restrict(&mut throttle, replica, follower, context.broker.clock);
    throttle
}
