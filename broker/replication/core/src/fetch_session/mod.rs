//! Incremental fetch sessions (KIP-227): a client lists its partitions once and then sends only changes.
//!
//! [`Cache`] holds the broker's sessions and validates session ids and epochs. [`Context`] holds the
//! partitions of one request and decides which of them the response includes. [`ClientSession`] is the client
//! side, which followers use. A connection keeps its session as [`Standing`], and so rarely needs the cache.
//!
//! Invariants:
//! - A session serves one request at a time, because it moves into the [`Context`] and back.
//! - A session contains each partition at most once.
//! - The number of sessions and their total number of partitions are bounded.
//! - A session only serves a request that carries its current epoch.

mod cache;
mod client;
mod context;
mod session;
mod standing;

pub use cache::{Cache, CacheLimits, OpenResult};
pub use client::{ClientSession, SessionFailure, SessionRequest};
pub use context::{Context, Kind};
pub use session::{FetchPartition, Named, PartitionKey, PartitionResponse, TopicRef};
pub use standing::Standing;

pub const NO_SESSION: i32 = 0;
/// The epoch of a full request that asks for a new session.
pub const FULL_EPOCH: i32 = 0;
/// The epoch of a full request that closes its session, if any, and creates none.
pub const FINAL_EPOCH: i32 = -1;

/// The session id and epoch of a Fetch request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionHeader {
    pub id: i32,
    /// [`FULL_EPOCH`], [`FINAL_EPOCH`], or the epoch of an incremental request.
    pub epoch: i32,
}

impl SessionHeader {
    pub const INITIAL: Self = Self { id: NO_SESSION, epoch: FULL_EPOCH };
    /// The implied header of requests before version 7, which have no sessions.
    pub const LEGACY: Self = Self { id: NO_SESSION, epoch: FINAL_EPOCH };

    /// True if the request lists all of its partitions.
    #[must_use]
    pub fn is_full(self) -> bool {
        self.epoch == FULL_EPOCH || self.epoch == FINAL_EPOCH
    }
}

/// Increments a session epoch. Overflow wraps to 1, because 0 and -1 are reserved.
#[must_use]
pub fn next_epoch(epoch: i32) -> i32 {
    match epoch {
        FINAL_EPOCH => FINAL_EPOCH,
        i32::MAX => 1,
        epoch => epoch + 1,
    }
}

/// The properties of a Fetch request's sender that affect its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchClient {
    /// True from Fetch version 13 on. A session cannot mix topic ids and names.
    pub uses_topic_ids: bool,
    /// Followers get privileged sessions, which may evict those of consumers.
    pub is_follower: bool,
}

#[cfg(test)]
mod tests {
    use super::next_epoch;

    #[test]
    fn epochs_count_from_one_and_wrap_past_the_full_one() {
        assert_eq!(next_epoch(0), 1);
        assert_eq!(next_epoch(i32::MAX), 1);
        assert_eq!(next_epoch(-1), -1);
    }
}
