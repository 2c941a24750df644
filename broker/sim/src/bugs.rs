//! The planted bugs that prove that the simulation can fail. Each name is a `fail_point!` in the broker.

use crate::scenario::Profile::{self, *};
use std::{fs, io};

/// Each bug must be found within this many seeds of its profile.
pub const MAX_SEEDS: usize = 100;

/// Each bug, with the profile that is most likely to reveal it and the round of seeds to try first. Other
/// changes can make a round stale, which costs only time: `--bugs` then searches, and `--store` keeps the new one.
pub const BUGS: &[(&str, Profile, u64)] = &[
    ("ack-before-replication", Network, 0),
    ("ack-before-flush", Power, 2),
    ("fetch-before-flush", Power, 0),
    ("count-only-fastest-follower", Network, 0),
    ("serve-uncommitted", Network, 0),
    ("skip-truncation", Network, 2),
    ("ignore-leader-epoch", Latency, 0),
    ("accept-stale-fetch-response", Latency, 22),
    ("join-isr-too-early", Isr, 0),
    ("shrink-isr-before-response", Network, 0),
    ("expand-isr-after-response", Isr, 1),
    ("forget-refused-batches", Isr, 1),
    ("elect-outside-isr", Isr, 2),
    ("recover-without-comparing", Blackout, 0),
    ("trust-page-cache-after-reboot", Blackout, 0),
    ("shrink-replicas-too-early", Reconfiguration, 3),
    ("controller-ignores-config-change", Reconfiguration, 1),
    ("follower-ignores-config-change", Latency, 0),
    ("permit-twice", Restarts, 0),
    ("permit-ignores-min-isr", Restarts, 0),
    ("act-on-old-metadata", Network, 0),
    ("unfence-before-promotion", Disks, 0),
    ("vote-before-flush", Power, 1),
    ("skip-metadata-sync", Power, 0),
    ("respond-before-metadata-commit", Controller, 0),
    ("heartbeat-waits-for-replicas", LargeTopics, 0),
    ("failover-waits-for-replicas", LargeTopics, 0),
    ("respond-to-group-before-replication", Groups, 3),
    ("ignore-generation", Groups, 1),
    ("coordinate-without-lease", Groups, 5),
    ("produce-keeps-budget", Overload, 1),
    ("ignore-marker-epoch", Transactions, 0),
    ("reuse-verification-guard", Transactions, 0),
    ("respond-to-transaction-before-replication", Transactions, 0),
    ("send-markers-before-replication", Transactions, 0),
    ("skip-markers-at-group-load", Transactions, 0),
    ("skip-markers-at-transaction-load", Transactions, 0),
    ("expire-uncommitted", Retention, 0),
    ("expire-by-first-timestamp", Retention, 2),
    ("expire-before-arrival", Retention, 0),
    ("retain-too-few-bytes", Retention, 2),
    ("delete-uncommitted", Retention, 1),
    ("ack-deletion-before-replication", Retention, 0),
    ("compact-uncommitted", Compaction, 0),
    ("compact-by-aborted-records", Compaction, 2),
    ("drop-unreplicated-tombstones", Compaction, 0),
    ("drop-marker-before-its-records", Compaction, 2),
    ("move-before-catching-up", LogDirs, 1),
    ("move-before-sync", LogDirs, 0),
    ("move-without-report", LogDirs, 1),
    ("keep-log-after-move", LogDirs, 0),
    ("commit-before-confirming-isr", Network, 4),
    ("continue-stale-log", Disasters, 2),
    ("trust-restored-volume", Disasters, 3),
    ("stop-without-sync", Disasters, 1),
    ("load-share-state-without-fencing", Queues, 2),
    ("confirm-share-state-before-replication", Queues, 2),
    ("forget-share-schedule", Queues, 2),
    ("advance-share-start-over-locks", Queues, 2),
    ("share-aborted-records", Queues, 2),
    ("acknowledge-before-share-write", Queues, 2),
    ("archive-without-dead-letter", Queues, 5),
    ("ignore-key-order", Queues, 1),
    ("forget-removed-jobs", Queues, 3),
    ("release-letters-of-returned-jobs", Queues, 4),
    ("mirror-skips-validation", Mirror, 6),
    ("mirror-keeps-producers", Mirror, 6),
    ("mirror-leaves-transactions-open", Mirror, 5),
    ("mirror-promotes-with-lag", Mirror, 25),
    ("mirror-stops-before-commit", Mirror, 5),
    ("mirror-skips-alignment", Mirror, 1),
    ("mirror-overwrites-commits", Mirror, 6),
    ("vote-without-racks", Racks, 6),
    ("skip-placement-repair", Racks, 1),
    ("tolerate-every-loss", Racks, 12),
    ("fence-before-reconnect", Distance, 0),
    ("lead-without-metadata", Distance, 1),
    ("take-lost-quorum-for-healthy", Outages, 1),
    ("take-silent-broker-for-healthy", Outages, 10),
    ("hide-directories", Outages, 2),
    ("hide-unreachable-brokers", Outages, 1),
    ("lead-without-descriptors", Outages, 30),
    ("tier-leads-without-resuming", Tiers, 8),
    ("tier-ignores-fencing", Tiers, 20),
    ("tier-counts-bytes-twice", Tiers, 3),
    ("tier-deletes-before-manifest", Tiers, 3),
    ("tier-uploads-open-transactions", Tiers, 3),
    ("tier-trusts-uploads", Tiers, 0),
    ("tier-offloads-before-upload", Tiers, 1),
    ("tier-trusts-the-manifest", Tiers, 0),
    ("tier-confirms-without-checksum", Tiers, 0),
    ("tier-collects-own-objects-only", Tiers, 3),
    ("tier-starts-at-local-start", Tiers, 1),
    ("tier-ends-without-comparison", TieringOff, 0),
    ("tier-ends-with-other-replicas", TieringOff, 20),
    ("tier-keeps-short-log", TieringOff, 33),
    ("backup-looks-once", Backup, 7),
    ("backup-aborts-decided-transactions", Backup, 2),
    ("backup-trims-its-moment", Backup, 0),
    ("backup-compacts-beyond-its-moment", Backup, 0),
    ("keep-follower-lag", Network, 0),
    ("read-on-serving-thread", Overload, 0),
    ("write-on-serving-thread", Power, 1),
    ("panic-in-task", Overload, 0),
    ("panic-in-blocking-job", Overload, 0),
    ("exit-unasked", Overload, 0),
];

/// Rewrites the bug's row in this source file, so that the next build tries `seed` first.
///
/// # Errors
/// Fails if the file cannot be read or written, or has no such row.
pub fn store(bug: &str, seed: u64) -> io::Result<()> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/bugs.rs");
    let source = fs::read_to_string(path)?;
    let start = format!("    ({bug:?}, ");
    let Some(old_row) = source.lines().find(|line| line.starts_with(&start)) else {
        return Err(io::Error::other(format!("{path} has no row for it")));
    };
    let new_row = format!("{start}{:?}, {}),", Profile::of(seed), Profile::round(seed));
    fs::write(path, source.replace(old_row, &new_row))
}
