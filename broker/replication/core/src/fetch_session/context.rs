//! The session state of one Fetch request while it is being served.

use super::session::{FetchPartition, Named, PartitionKey, PartitionResponse, Partitions};
use super::{FINAL_EPOCH, FetchClient, SessionHeader, Standing};
use std::sync::Arc;

/// How the request relates to a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The request has no session, so the response includes every partition.
    Sessionless,
    /// The request asks for a new session. The response includes every partition.
    Full {
        /// True if the request is from a follower.
        privileged: bool,
        uses_topic_ids: bool,
    },
    /// The request continues a session. The response includes only partitions that changed.
    Incremental { id: i32 },
}

/// The partitions that a Fetch request reads. The context holds its session exclusively until it is passed to
/// [`Cache::finish`](super::Cache::finish) or [`Cache::abandon`](super::Cache::abandon).
#[derive(Debug)]
#[must_use]
pub struct Context {
    pub(super) kind: Kind,
    pub(super) partitions: Box<Partitions>,
    /// Present exactly if the request is incremental.
    standing: Option<Arc<Standing>>,
}

impl Context {
    pub(super) fn new(kind: Kind, mut partitions: Box<Partitions>, standing: Option<Arc<Standing>>) -> Self {
        debug_assert_eq!(matches!(kind, Kind::Incremental { .. }), standing.is_some());
        partitions.begin_response();
        Self { kind, partitions, standing }
    }

    /// The context of a request that lists all its partitions. This does not close the session that `header` names.
    pub fn full(
        header: SessionHeader,
        client: FetchClient,
        partitions: Vec<(PartitionKey, FetchPartition)>,
    ) -> Self {
        assert!(header.is_full());
        let kind = match header.epoch {
            FINAL_EPOCH => Kind::Sessionless,
            _ => Kind::Full { privileged: client.is_follower, uses_topic_ids: client.uses_topic_ids },
        };
        Self::new(kind, Partitions::new(partitions), None)
    }

    /// Completes a request without the cache, and returns its session if it has one.
    ///
    /// # Panics
    /// If the request asks for a new session, which only the cache can create.
    pub fn release(self) -> Option<Arc<Standing>> {
        assert!(!matches!(self.kind, Kind::Full { .. }));
        self.standing.inspect(|standing| standing.put_back(self.partitions))
    }

    /// True if the session has been evicted or replaced since this request began.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.standing.as_ref().is_some_and(|standing| standing.is_closed())
    }

    #[must_use]
    pub fn kind(&self) -> Kind {
        self.kind
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.partitions.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.partitions.len() == 0
    }

    /// The partitions in read order, each with its index for [`Self::must_respond`].
    pub fn partitions(&self) -> impl Iterator<Item = (usize, &PartitionKey, &FetchPartition)> {
        self.partitions.iter()
    }

    /// The partition at `index`.
    #[inline]
    #[must_use]
    pub fn at(&self, index: usize) -> (&PartitionKey, &FetchPartition) {
        self.partitions.at(index)
    }

    /// The index at which reading begins, until [`Self::must_respond`] changes it.
    #[inline]
    #[must_use]
    pub fn first(&self) -> usize {
        self.partitions.first
    }

    /// Takes the indexes at which incremental requests have changed something. An index can occur twice.
    pub fn take_named(&mut self) -> impl Iterator<Item = Named> {
        let len = self.partitions.len();
        self.partitions.named.drain(..).filter(move |named| named.index < len)
    }

    /// Keeps state of the caller for the next request of the session.
    pub fn attach<T: Send + Sync + 'static>(&mut self, state: Box<T>) {
        self.partitions.attachment = Some(state);
    }

    pub fn detach<T: Send + Sync + 'static>(&mut self) -> Option<Box<T>> {
        Some(self.partitions.attachment.take()?.downcast().expect("a session has one type of attachment"))
    }

    /// Returns whether the response must include this partition, and records its state as sent. Call this
    /// once per partition, when the response is final.
    pub fn must_respond(&mut self, index: usize, response: &PartitionResponse) -> bool {
        let changed = self.partitions.record_response(index, response);
        changed || !matches!(self.kind, Kind::Incremental { .. })
    }
}
