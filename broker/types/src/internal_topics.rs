//! The topics in which coordinators store their state (`org.apache.kafka.common.internals.Topic`).

/// The topic that stores consumer groups and their committed offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The topic that stores the state of each transactional id.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The topic that stores the delivery state of share groups.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";

/// Each internal topic with the prefix of the broker settings that configure it.
pub const INTERNAL_TOPICS: [(&str, &str); 3] = [
    (OFFSETS_TOPIC, "offsets.topic"),
    (TRANSACTIONS_TOPIC, "transaction.state.log"),
    (SHARE_STATE_TOPIC, "share.coordinator.state.topic"),
];

/// True if only a coordinator may write to `topic`.
#[must_use]
pub fn is_internal_topic(topic: &str) -> bool {
    INTERNAL_TOPICS.iter().any(|(name, _)| *name == topic)
}
