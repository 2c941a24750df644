//! What a fetch session keeps between its requests: for each partition the replica, the permission and the
//! subscription to its changes. A request therefore costs only as much as has changed.

use crate::api::Context;
use ottla_metadata::Image;
use ottla_protocol::fetch_response::Tiered;
use ottla_replication::replicas::fetch::Place;
use ottla_replication::replicas::read::Reader;
use ottla_replication::replicas::ready::{News, Ready, Ticket};
use ottla_replication::replicas::{Partition, Topic};
use ottla_replication_core::fetch_session::{Context as Session, Named, PartitionKey, TopicRef};
use ottla_runtime::clock;
use ottla_types::{ErrorCode, LeaderEpoch, Offset};
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Instant;

/// The state of one partition, at its index in the session.
#[derive(Default)]
pub(super) struct Slot {
    pub topic: Option<Arc<Topic>>,
    pub replica: Option<Arc<Partition>>,
    pub ticket: Ticket,
    pub place: Place,
    /// The offset of the metadata at which the replica was looked up and the reader was admitted to it.
    pub resolved_at: Option<u64>,
    /// A consumer's read at this offset and leader epoch finds nothing new, unless the partition is marked.
    pub caught_up_at: Option<(Offset, LeaderEpoch)>,
    /// No producer waits for a follower to get these records: they are a mirror's, or the follower is a new replica.
    pub is_copy: bool,
    /// A quota may apply to the follower.
    pub is_limited: bool,
    /// What the follower was last told about the bucket.
    pub tiered: Option<Tiered>,
}

impl Slot {
    pub fn is_resolved(&self, image: &Image) -> bool {
        self.resolved_at == Some(image.offset())
            && self.replica.as_ref().is_some_and(|replica| !replica.is_removed.load(Relaxed))
    }

    /// Looks up the replica for a reader that has this `permission`. A failure is not remembered, because a replica can
    /// appear some time after its metadata.
    pub fn resolve(
        &mut self,
        context: &Context,
        image: &Image,
        key: &PartitionKey,
        permission: Result<(), ErrorCode>,
    ) -> Result<(), ErrorCode> {
        let replicas = &context.broker.replicas;
        self.resolved_at = None;
        self.topic = match &key.topic {
            TopicRef::Id(id) => replicas.topic_by_id(*id),
            TopicRef::Name(name) => replicas.topic(name),
        };
        permission?;
        let replica = match self.topic.as_ref().and_then(|topic| topic.partition(key.partition)) {
            Some(replica) => replica,
            // The replica may have been created since the first lookup, in which case the reader retries.
            None => return context.replica_of(image, key).and(Err(ErrorCode::NotLeaderOrFollower)),
        };
        if !self.replica.as_ref().is_some_and(|known| Arc::ptr_eq(known, &replica)) {
            self.replica = Some(replica);
            self.ticket = Ticket::default();
        }
        self.resolved_at = Some(image.offset());
        Ok(())
    }
}

/// Any connection can continue a session, but none inherits the permissions of another.
#[derive(PartialEq, Eq)]
struct Owner {
    connection: u64,
    /// A connection keeps its id when it begins to act for a user of the console.
    is_delegated: bool,
    reader: Reader,
}

pub(super) struct Subscription {
    owner: Owner,
    pub ready: Arc<Ready>,
    pub slots: Vec<Slot>,
    /// The indexes to read next. They may be repeated or beyond the end until [`Self::sort_due`].
    pub due: Vec<usize>,
    /// The most partitions that the session has had, for which the lists are allocated.
    peak_len: usize,
    /// The time at which all partitions are read again.
    scan_due_ms: u64,
    pub scanned: Option<super::consumer::Circumstances>,
    pub shares: super::follower::Shares,
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.ready.close();
    }
}

impl Subscription {
    /// Takes the state out of `session`, and makes the partitions due that the request names.
    pub fn of(context: &Context, session: &mut Session, reader: Reader) -> Box<Self> {
        let connection = &context.connection;
        let owner = Owner { connection: connection.id, is_delegated: connection.is_delegated(), reader };
        let kept =
            session.detach::<Self>().filter(|kept| kept.owner == owner && kept.peak_len <= 4 * session.len());
        let mut this = kept.unwrap_or_else(|| Self::new(context, owner));
        if this.slots.len() != session.len() {
            this.slots.resize_with(session.len(), Slot::default);
            this.peak_len = this.peak_len.max(session.len());
        }
        for Named { index, is_new } in session.take_named() {
            if is_new {
                this.slots[index] = Slot::default();
            }
            this.due.push(index);
        }
        this
    }

    fn new(context: &Context, owner: Owner) -> Box<Self> {
        let ready = Arc::default();
        if let Reader::Follower { broker, .. } = owner.reader {
            context.broker.replicas.follower_sessions.add(broker, &ready);
        }
        Box::new(Self {
            owner,
            ready,
            slots: Vec::new(),
            due: Vec::new(),
            peak_len: 0,
            scan_due_ms: 0,
            scanned: None,
            shares: Default::default(),
        })
    }

    /// Makes all partitions due, in the first request and then once in `interval_ms`.
    pub fn scan_regularly(&mut self, now_ms: u64, interval_ms: u64) {
        if now_ms >= self.scan_due_ms {
            self.scan_due_ms = now_ms + interval_ms;
            self.scan();
        }
    }

    pub fn scan(&mut self) {
        self.due.clear();
        self.due.extend(0..self.slots.len());
    }

    /// Puts the due partitions into the order of reading, which begins at the index `first`.
    pub fn sort_due(&mut self, first: usize) {
        self.due.retain(|index| *index < self.slots.len());
        self.due.sort_unstable_by_key(|index| index.wrapping_sub(first));
        self.due.dedup();
    }

    /// Waits for news, and makes the changed partitions due. Returns `None` at `deadline`.
    pub fn wait(
        &mut self,
        context: &Context,
        deadline: Instant,
        awaits_high_watermark: bool,
    ) -> impl Future<Output = Option<News>> {
        poll_fn(move |cx| {
            if let Poll::Ready(news) = self.ready.poll(cx, awaits_high_watermark, &mut self.due) {
                return Poll::Ready(Some(news));
            }
            std::task::ready!(context.poll_deadline(deadline, cx));
            // The last reading may be from before the deadline.
            clock::now();
            Poll::Ready(None)
        })
    }
}
