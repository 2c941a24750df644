//! Authorized operations (KIP-430), as a bit set of Kafka's `AclOperation` codes.
//!
//! Ottla has no authorizer. Like Kafka without one, it reports every operation that the resource type
//! supports (`AclEntry.supportedOperations`).

/// The value returned when the client did not request authorized operations.
const OMITTED: i32 = i32::MIN;

const READ: i32 = 1 << 3;
const WRITE: i32 = 1 << 4;
const CREATE: i32 = 1 << 5;
const DELETE: i32 = 1 << 6;
const ALTER: i32 = 1 << 7;
const DESCRIBE: i32 = 1 << 8;
const CLUSTER_ACTION: i32 = 1 << 9;
const DESCRIBE_CONFIGS: i32 = 1 << 10;
const ALTER_CONFIGS: i32 = 1 << 11;
const IDEMPOTENT_WRITE: i32 = 1 << 12;

const TOPIC: i32 = READ | WRITE | CREATE | DELETE | ALTER | DESCRIBE | DESCRIBE_CONFIGS | ALTER_CONFIGS;
const CLUSTER: i32 =
    CREATE | ALTER | DESCRIBE | CLUSTER_ACTION | DESCRIBE_CONFIGS | ALTER_CONFIGS | IDEMPOTENT_WRITE;
const GROUP: i32 = READ | DELETE | DESCRIBE | DESCRIBE_CONFIGS | ALTER_CONFIGS;

/// Applies to unknown topics as well.
pub const fn of_topic(requested: bool) -> i32 {
    if requested { TOPIC } else { OMITTED }
}

pub const fn of_cluster(requested: bool) -> i32 {
    if requested { CLUSTER } else { OMITTED }
}

pub const fn of_group(requested: bool) -> i32 {
    if requested { GROUP } else { OMITTED }
}
