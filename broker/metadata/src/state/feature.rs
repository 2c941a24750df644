//! Feature levels (KIP-584), which gate the record formats and protocols that a cluster uses.

use super::record::FeatureRange;

/// The version of the metadata records. A broker can register only if it supports the finalized level, so
/// every broker can read every record.
pub const METADATA_VERSION: &str = "ottla.metadata.version";

/// The lowest supported level of [`METADATA_VERSION`].
pub const METADATA_VERSION_MIN: i32 = 1;

/// The highest supported level of [`METADATA_VERSION`]. Level 1 has the records with tags 1 to 13; level 2
/// adds [`super::record::VotePreference`]; level 3 adds the records of [`SECURITY_RECORDS`], level 4
/// those of [`MOVE_PLANS`], level 5 those of [`MIRRORS`], and level 6 those of [`PLACEMENT`]. Level 7 gives
/// ACLs the meaning of [`NETWORK_ACLS`]. Level 8 adds the records of [`HANDOVERS`], and level 9 those of
/// [`TIERED_STORAGE`].
pub const METADATA_VERSION_MAX: i32 = 9;

/// The first level at which a log can have records that are only in a bucket.
pub const TIERED_STORAGE: i32 = ottla_types::tier::FEATURE_LEVEL as i32;

/// The first level that stores a mirror's handovers, the origin of its settings, and doubts about compacted copies.
pub const HANDOVERS: i32 = 8;

/// The first level at which the host of an ACL can be a network (KIP-1276). Before it, such a host matches no client.
pub const NETWORK_ACLS: i32 = 7;

/// The first level that stores the intended replicas of displaced partitions, and the racks of a topic.
pub const PLACEMENT: i32 = 6;

/// The first level at which the promotion of a mirror writes no marker of its own into the log.
pub const UNMARKED_PROMOTION: i32 = 6;

/// The first level at which every node knows the calls of the balancer. They store nothing new.
pub const BALANCING: i32 = 6;

/// The first level with mirrors, reset markers and read-only topics.
pub const MIRRORS: i32 = ottla_types::mirror::FEATURE_LEVEL as i32;

/// The first level at which the controller executes move plans, and leaders throttle them.
pub const MOVE_PLANS: i32 = 4;

/// The first level that supports ACLs, SCRAM credentials and client quotas.
pub const SECURITY_RECORDS: i32 = 3;

/// The first level that supports vote preferences.
pub const VOTE_PREFERENCES: i32 = 2;

/// The newest transaction protocol that clients may choose; see [`ottla_types::TransactionVersion`]. Brokers
/// serve both protocols at every level, so the level can change while producers run.
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// The highest supported level of [`TRANSACTION_VERSION`].
pub const TRANSACTION_VERSION_MAX: i32 = 2;

/// Enables share groups and their records at [`SHARE_GROUPS`], and dead-letter topics at [`DEAD_LETTERS`].
pub const SHARE_VERSION: &str = "share.version";
pub const SHARE_GROUPS: i32 = 1;
pub const DEAD_LETTERS: i32 = 2;
/// The first level of [`SHARE_VERSION`] with declared queues, their settings and the brokers' calls for them.
pub const JOB_QUEUES: i32 = 3;

/// A broker registers with this name if, as a leader, it confirms an ISR that the controller has shrunk before
/// it commits without the removed replicas. The only level is 0, so it is never finalized.
pub const ISR_CONFIRMATION: &str = "ottla.isr.confirmation";

/// A node registers with this name if it applies the minimum ISR that the controller derives for each topic. One
/// whose file sets `min.insync.replicas=1` does not. The name is never finalized.
pub const DEFAULT_MIN_ISR: &str = "ottla.default.min.isr";

/// A dedicated controller registers with this name, which like [`ISR_CONFIRMATION`] is never finalized.
pub const CONTROLLER_ONLY: &str = "ottla.role.controller";

/// A dedicated controller also registers with this name if the quorum should have no further seats for brokers.
pub const EXCLUSIVE_CONTROLLER: &str = "ottla.role.controller.exclusive";

/// The first level at which every node knows [`EXCLUSIVE_CONTROLLER`].
pub const EXCLUSIVE_CONTROLLERS: i32 = 6;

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

/// The ranges of a node with `ottla.quorum.only`. An older controller refuses them, rather than give it partitions.
#[must_use]
pub fn of_exclusive_controller() -> Vec<FeatureRange> {
    let mut ranges = registered();
    for range in ranges.iter_mut().filter(|range| range.name == METADATA_VERSION) {
        range.min = EXCLUSIVE_CONTROLLERS;
    }
    ranges.extend([CONTROLLER_ONLY, EXCLUSIVE_CONTROLLER].map(marker));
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
        FeatureRange { name: SHARE_VERSION.to_owned(), min: 0, max: JOB_QUEUES },
        FeatureRange { name: TRANSACTION_VERSION.to_owned(), min: 0, max: TRANSACTION_VERSION_MAX },
    ]
}
