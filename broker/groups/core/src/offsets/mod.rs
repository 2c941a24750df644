//! Commits, fetches, deletes and expires consumer offsets.
//!
//! A commit is validated against the group's membership and produces one record per partition. Stored offsets
//! change only when such records are replayed. The offsets of a transaction stay pending until its marker is
//! replayed.
//!
//! Sources: Kafka's `OffsetMetadataManager`, KIP-211 (retention), KIP-447 (stable offsets) and KIP-709
//! (batched fetches).

mod expiry;
#[cfg(test)]
mod missing_tests;
mod pending;
mod plan;
mod request;
mod sorted_map;
mod store;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod transaction_tests;

pub use expiry::ExpiryBase;
pub(crate) use expiry::{GroupExpiry, Retention, expired};
pub(crate) use plan::{commit, delete, fetch};
pub use request::{
    CommitPartition, CommitReply, CommitRequest, CommitTopic, Committer, DeleteRequest, FetchGroup,
    FetchTopic, FetchedPartition, FetchedTopic,
};
pub use store::{Committed, Store, Topics};
