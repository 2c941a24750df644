//! The planted bugs that prove that the simulation can fail. Each name is a `fail_point!` in the broker.

use crate::scenario::Profile::{self, *};

/// Each bug must be found within this many seeds of its profile.
pub const MAX_SEEDS: usize = 100;

/// Each bug, with the profile that is most likely to reveal it.
pub const BUGS: &[(&str, Profile)] = &[
    ("ack-before-replication", Network),
    ("ack-before-flush", Power),
    ("fetch-before-flush", Power),
    ("count-only-fastest-follower", Network),
    ("serve-uncommitted", Network),
    ("skip-truncation", Network),
    ("ignore-leader-epoch", Latency),
    ("accept-stale-fetch-response", Latency),
    ("join-isr-too-early", Isr),
    ("shrink-isr-before-response", Network),
    ("expand-isr-after-response", Isr),
    ("forget-refused-batches", Isr),
    ("elect-outside-isr", Isr),
    ("recover-without-comparing", Blackout),
    ("trust-page-cache-after-reboot", Blackout),
    ("shrink-replicas-too-early", Reconfiguration),
    ("controller-ignores-config-change", Reconfiguration),
    ("follower-ignores-config-change", Latency),
    ("permit-twice", Restarts),
    ("permit-ignores-min-isr", Restarts),
    ("act-on-old-metadata", Network),
    ("unfence-before-promotion", Disks),
    ("vote-before-flush", Power),
    ("skip-metadata-sync", Power),
    ("respond-before-metadata-commit", Controller),
    ("heartbeat-waits-for-replicas", LargeTopics),
    ("failover-waits-for-replicas", LargeTopics),
    ("respond-to-group-before-replication", Groups),
    ("ignore-generation", Groups),
    ("produce-keeps-budget", Overload),
    ("ignore-marker-epoch", Transactions),
    ("reuse-verification-guard", Transactions),
    ("respond-to-transaction-before-replication", Transactions),
    ("send-markers-before-replication", Transactions),
    ("skip-markers-at-group-load", Transactions),
    ("skip-markers-at-transaction-load", Transactions),
];
