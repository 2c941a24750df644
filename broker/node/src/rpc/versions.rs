//! The versions of the Kafka requests that brokers send each other.
//!
//! They are not negotiated, so every released build that may run in the same cluster must serve them. A newer
//! version may be sent only once a feature level guarantees that.

/// Includes topic ids (KIP-516), the follower's broker epoch (KIP-903) and leader hints (KIP-951).
pub const FETCH_VERSION: i16 = 17;
pub const LIST_OFFSETS_VERSION: i16 = 7;
pub const ADD_PARTITIONS_TO_TXN_VERSION: i16 = 5;
pub const WRITE_TXN_MARKERS_VERSION: i16 = 2;
