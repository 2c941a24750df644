//! Classic groups: members join, the leader computes the assignment, and all members fetch it with SyncGroup.
//!
//! The durable state is one record with the generation, members and assignments. The record is written when
//! the leader's assignment arrives, when the group becomes empty and when a static member is replaced.
//! Deferred requests, pending members and protocol votes exist only in memory: handlers change them directly,
//! and members rejoin after a reload.
//!
//! Invariants: a generation has one leader and one assignment, and a deferred request is answered exactly
//! once. `Group::check` asserts the structural ones.
//!
//! Sources: Kafka's `GroupMetadataManager` and `ClassicGroup`, KIP-134 (initial delay), KIP-345 (static
//! members), KIP-389 (`group.max.size`) and KIP-394 (required member ids).

mod describe;
mod expiry;
mod heartbeat;
mod invariants;
mod join;
mod leave;
mod load;
mod member;
mod offsets;
mod rebalance;
mod request;
mod state;
mod sync;
#[cfg(test)]
mod tests;

pub use describe::{DescribedMember, GroupDescription};
pub use join::PendingReplacement;
pub use member::Member;
pub use request::{
    Client, HeartbeatRequest, JoinReply, JoinRequest, JoinedMember, LeaveRequest, LeaveResult, LeavingMember,
    SyncReply, SyncRequest,
};
pub use state::{Group, State};
pub use sync::PendingAssignment;
