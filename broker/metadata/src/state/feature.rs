//! Feature levels (KIP-584), which gate the record formats and protocols that a cluster uses.

use super::record::{FeatureLevel, FeatureRange};

/// The version of the metadata records. A broker can register only if it supports the finalized level, so
/// every broker can read every record.
pub const METADATA_VERSION: &str = "ottla.metadata.version";

/// The lowest level of [`METADATA_VERSION`] at which a node runs. The records of all earlier levels are still read, and
/// the controller raises a stopped cluster to this one.
pub const METADATA_VERSION_MIN: i32 = 9;

/// The highest supported level of [`METADATA_VERSION`].
pub const METADATA_VERSION_MAX: i32 = 10;

/// The first level at which the host of an ACL can be a network (KIP-1276). Before it, such a host matches no client.
pub const NETWORK_ACLS: i32 = 7;

/// The first level at which topics are backed up, and can be undeleted.
pub const BACKUPS: i32 = 10;

/// The first level at which users can have access keys.
pub const ACCESS_KEYS: i32 = 10;

/// The newest transaction protocol that clients may choose; see [`ottla_types::TransactionVersion`]. Brokers
/// serve both protocols at every level, so the level can change while producers run.
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// The highest supported level of [`TRANSACTION_VERSION`].
pub const TRANSACTION_VERSION_MAX: i32 = 2;

/// The version of the records, settings and calls of share groups.
pub const SHARE_VERSION: &str = "share.version";
pub const SHARE_VERSION_MIN: i32 = 3;
pub const SHARE_VERSION_MAX: i32 = 4;

/// The first level of [`SHARE_VERSION`] at which the brokers store what has become of single jobs.
pub const MANAGED_JOBS: i32 = 4;

/// The first level of [`SHARE_VERSION`] at which the brokers store the leases of SQS workers.
pub const LEASES: i32 = 4;

/// What a user does about a cluster that is [below the lowest levels](outdated).
pub const UPGRADE_REMEDY: &str = "Raise the levels while all brokers run 0.5.0, or stop all brokers before you start \
                                  one of this release; see docs/operate/upgrade.md.";

/// Tells a controller of 0.5.0 that this broker, as a leader, confirms an ISR that the controller has shrunk before
/// it commits without the removed replicas. The only level is 0, so it is never finalized.
pub const ISR_CONFIRMATION: &str = "ottla.isr.confirmation";

/// A node registers with this name if it applies the minimum ISR that the controller derives for each topic. One
/// whose file sets `min.insync.replicas=1` does not. The name is never finalized.
pub const DEFAULT_MIN_ISR: &str = "ottla.default.min.isr";

/// A dedicated controller registers with this name, which like [`ISR_CONFIRMATION`] is never finalized.
pub const CONTROLLER_ONLY: &str = "ottla.role.controller";

/// A dedicated controller also registers with this name if the quorum should have no further seats for brokers.
pub const EXCLUSIVE_CONTROLLER: &str = "ottla.role.controller.exclusive";

/// A broker that accepts no connections of the quorum, and so cannot vote, registers with this name.
pub const BROKER_ONLY: &str = "ottla.role.broker";

/// A broker that has an `ottla.tier.url` registers with this name.
pub const BUCKET: &str = "ottla.tier.bucket";

/// The range with which a name that is never finalized is registered.
#[must_use]
pub fn marker(name: &str) -> FeatureRange {
    FeatureRange { name: name.to_owned(), min: 0, max: 0 }
}

/// The feature ranges that this broker reports when it registers.
#[must_use]
pub fn registered() -> Vec<FeatureRange> {
    let mut ranges = supported();
    ranges.push(marker(ISR_CONFIRMATION));
    ranges
}

/// The features whose level can be finalized. A new cluster starts at their highest levels.
#[must_use]
pub fn supported() -> Vec<FeatureRange> {
    vec![
        FeatureRange {
            name: METADATA_VERSION.to_owned(),
            min: METADATA_VERSION_MIN,
            max: METADATA_VERSION_MAX,
        },
        FeatureRange { name: SHARE_VERSION.to_owned(), min: SHARE_VERSION_MIN, max: SHARE_VERSION_MAX },
        FeatureRange { name: TRANSACTION_VERSION.to_owned(), min: 0, max: TRANSACTION_VERSION_MAX },
    ]
}

/// The features that a cluster with these levels has yet to raise, each with the lowest level at which a node runs.
#[must_use]
pub fn outdated(level_of: impl Fn(&str) -> i32) -> Vec<FeatureLevel> {
    let behind = supported().into_iter().filter(|range| level_of(&range.name) < range.min);
    behind.map(|range| FeatureLevel { name: range.name, level: range.min }).collect()
}
