//! Memory estimates for group state, in bytes. They include map nodes and timers but not variable-length
//! text.

pub(super) const GROUP_BYTES: usize = 768;
/// The first member of a group allocates the nodes of several maps.
pub(super) const FIRST_MEMBER_BYTES: usize = 3_072;
pub(super) const MEMBER_BYTES: usize = 1_024;
/// A topic or protocol name in a list or a set.
pub(super) const NAME_BYTES: usize = 64;
/// A partition in a target assignment, a current assignment and the index of owners.
pub(super) const PARTITION_BYTES: usize = 200;
/// A topic for which a group has offsets.
pub(super) const OFFSET_TOPIC_BYTES: usize = 96;
pub(super) const OFFSET_BYTES: usize = 112;
/// An open transaction that has written offsets for a group.
pub(super) const TRANSACTION_BYTES: usize = 1_024;

/// Returns the estimated size of one protocol that a classic member supports.
pub(super) fn protocol_bytes(name: &str, metadata: &[u8]) -> usize {
    NAME_BYTES + name.len() + metadata.len()
}
