//! Consumer groups (KIP-848): the coordinator computes the assignment and members only send heartbeats.
//!
//! The group epoch counts changes of members, subscriptions and topics. The assignment epoch is the group
//! epoch for which the target was computed. A member epoch tracks that member's progress towards the target.
//! All of this state is persisted; only timers exist solely in memory.
//!
//! Invariant: a partition has at most one owner, because it is assigned only after its previous owner has
//! revoked it. Members that are unaffected by a rebalance keep consuming.
//!
//! Sources: Kafka's `GroupMetadataManager`, `CurrentAssignmentBuilder` and `TargetAssignmentBuilder`,
//! KIP-1101 (metadata hash) and KIP-1263 (assignment interval).

pub mod assignor;
mod classic;
mod describe;
mod draft;
mod heartbeat;
mod invariants;
mod leave;
mod member;
mod migrate;
mod offsets;
mod reconcile;
mod request;
mod state;
mod subscribed;
mod subscription;
mod target;
#[cfg(test)]
mod tests;

pub(crate) use classic::{
    heartbeat as classic_heartbeat, join as classic_join, leave as classic_leave, sync as classic_sync,
};
pub(crate) use draft::Draft;
pub(crate) use heartbeat::{heartbeat, validate};
pub(crate) use leave::{find_leaving_member, leave_static, remove_members, reply as leave_reply};
pub use member::{Member, MemberState, OwnedPartitions};
pub(crate) use migrate::{can_downgrade, downgrade, upgrade};
pub use request::{
    DescribedMember, GroupDescription, HeartbeatReply, HeartbeatRequest, JOIN_EPOCH, LEAVE_EPOCH,
    LEAVE_STATIC_EPOCH, Partitions, TopicFilter,
};
pub use state::{Group, State};
pub(crate) use target::compute_target;
