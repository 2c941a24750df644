//! The session state of one Fetch request while it is being served.

use super::session::{FetchPartition, PartitionKey, PartitionResponse, Partitions};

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
    pub(super) partitions: Partitions,
}

impl Context {
    pub(super) fn new(kind: Kind, mut partitions: Partitions) -> Self {
        partitions.begin_response();
        Self { kind, partitions }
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

    /// Returns a partition's index and fetch parameters.
    #[must_use]
    pub fn get(&self, key: &PartitionKey) -> Option<(usize, &FetchPartition)> {
        self.partitions.get(key)
    }

    /// A partition's place in the read order, until [`Self::must_respond`] changes that order.
    #[must_use]
    pub fn rank(&self, key: &PartitionKey) -> Option<usize> {
        self.partitions.rank(key)
    }

    /// The item of [`Self::partitions`] at `rank`.
    #[must_use]
    pub fn at_rank(&self, rank: usize) -> (usize, &PartitionKey, &FetchPartition) {
        self.partitions.at_rank(rank)
    }

    /// State of the caller that lasts as long as the session. `create` is called at its first use.
    pub fn attachment<T: Send + Sync + 'static>(&mut self, create: impl FnOnce() -> T) -> &mut T {
        let attachment = self.partitions.attachment.get_or_insert_with(|| Box::new(create()));
        attachment.downcast_mut().expect("a session has one type of attachment")
    }

    /// Returns whether the response must include this partition, and records its state as sent. Call this
    /// once per partition, when the response is final.
    pub fn must_respond(&mut self, index: usize, response: &PartitionResponse) -> bool {
        let changed = self.partitions.record_response(index, response);
        changed || !matches!(self.kind, Kind::Incremental { .. })
    }
}
