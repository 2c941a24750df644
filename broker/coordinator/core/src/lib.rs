//! The parts that the coordinators share.

mod batch;
pub mod codec;
mod missing;
mod pattern;
mod re2;

pub use batch::{Batch, EncodedRecord, Sequence};
pub use missing::{Presence, UnknownPartitions};
pub use pattern::{Pattern, PatternError};
pub use re2::Alphabet;

/// Maps a group id or transactional id to its partition of the coordinator's topic with Java's
/// `String.hashCode`, as Kafka does.
///
/// # Panics
/// Panics if `partitions` is not positive.
#[must_use]
pub fn partition_for(key: &str, partitions: i32) -> i32 {
    assert!(partitions > 0, "the coordinator's topic has no partitions");
    let hash =
        key.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    // Kafka's `Utils.abs` maps `i32::MIN` to zero.
    hash.checked_abs().unwrap_or(0) % partitions
}
