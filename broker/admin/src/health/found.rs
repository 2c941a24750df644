//! The findings of the health check. broker/admin/findings/generate.py writes this file.

use super::problem::{Problem, Severity};
use std::fmt::Display;

pub(super) fn no_controller(controllers: impl Display) -> Problem {
    Problem::new(
        "NoController",
        Severity::Critical,
        format!("the cluster has {controllers}"),
        "start the missing brokers or repair the network between them, then `ottla cluster quorum`",
    )
}

pub(super) fn partitions_offline(partitions: impl Display) -> Problem {
    Problem::new(
        "PartitionsOffline",
        Severity::Critical,
        format!("{partitions} offline"),
        "`ottla topic describe --unavailable`",
    )
}

pub(super) fn partitions_under_min_isr(partitions: impl Display) -> Problem {
    Problem::new(
        "PartitionsUnderMinIsr",
        Severity::Critical,
        format!("{partitions} below min.insync.replicas, refusing acks=all"),
        "`ottla topic describe --under-min-isr`",
    )
}

pub(super) fn partitions_under_replicated(partitions: impl Display) -> Problem {
    Problem::new(
        "PartitionsUnderReplicated",
        Severity::Warning,
        format!("{partitions} under-replicated"),
        "`ottla topic describe --under-replicated`",
    )
}

pub(super) fn brokers_fenced(id: impl Display) -> Problem {
    Problem::new(
        "BrokersFenced",
        Severity::Warning,
        format!("broker {id} is fenced"),
        "start it; if it is running, check its log and that other brokers reach its advertised.listeners; `ottla cluster brokers`",
    )
}

pub(super) fn follower_slow(follower: impl Display) -> Problem {
    Problem::new(
        "FollowerSlow",
        Severity::Warning,
        format!("broker {follower} is a slow follower"),
        format!(
            "check the disk, CPU and network of broker {follower}; before restarting it, `ottla cluster can-restart {follower}`"
        ),
    )
}

pub(super) fn check_denied() -> Problem {
    Problem::new(
        "CheckDenied",
        Severity::Warning,
        "the cluster cannot be checked",
        "repeat the check as a user with the permission Describe on the cluster",
    )
}

pub(super) fn connection_refused() -> Problem {
    Problem::new(
        "ConnectionRefused",
        Severity::Critical,
        "the cluster does not respond",
        "check the TLS settings and the login in --command-config, and the logs of the brokers",
    )
}

pub(super) fn cluster_silent() -> Problem {
    Problem::new(
        "ClusterSilent",
        Severity::Critical,
        "the cluster does not respond",
        "check --bootstrap, and the processes and logs of the brokers; after lost disks, see docs/troubleshoot/recovery.md",
    )
}

pub(super) fn bootstrap_without_controller() -> Problem {
    Problem::new(
        "BootstrapWithoutController",
        Severity::Critical,
        "the bootstrap broker has no active controller",
        "use other brokers as --bootstrap; if they have no controller either, start the missing ones",
    )
}

pub(super) fn bootstrap_cut_off(other: impl Display) -> Problem {
    Problem::new(
        "BootstrapCutOff",
        Severity::Warning,
        "the bootstrap broker is cut off from the active controller",
        format!(
            "check its disks, and its network to the other brokers; to check the rest, use broker {other} as --bootstrap"
        ),
    )
}

pub(super) fn controller_down(id: impl Display) -> Problem {
    Problem::new(
        "ControllerDown",
        Severity::Warning,
        format!("controller {id} is down"),
        "start it; if it is running, check its log and that other brokers reach its advertised.listeners; `ottla cluster brokers`",
    )
}

pub(super) fn broker_silent(broker: impl Display) -> Problem {
    Problem::new(
        "BrokerSilent",
        Severity::Warning,
        format!("broker {broker} does not respond"),
        "check its log; `ottla cluster info` shows the advertised addresses",
    )
}

pub(super) fn metadata_stale(broker: impl Display) -> Problem {
    Problem::new(
        "MetadataStale",
        Severity::Warning,
        format!("broker {broker} has stale metadata"),
        format!(
            "check the disk of broker {broker} and its network to the other brokers; `ottla cluster quorum`"
        ),
    )
}

pub(super) fn partitions_unserved(broker: impl Display, cause: impl Display) -> Problem {
    Problem::new(
        "PartitionsUnserved",
        Severity::Critical,
        format!("broker {broker} does not serve partitions that it leads, because {cause}"),
        format!(
            "look for these partitions in the log of broker {broker}, and see docs/troubleshoot/recovery.md"
        ),
    )
}

pub(super) fn rival_cluster(broker: impl Display) -> Problem {
    Problem::new(
        "RivalCluster",
        Severity::Critical,
        format!("the controller of another cluster takes broker {broker} for one of its own"),
        "if this cluster was founded on empty disks, see docs/troubleshoot/recovery.md#most-voters-are-lost; otherwise correct the controller.quorum settings of that broker",
    )
}

pub(super) fn link_broken(broker: impl Display, peers: impl Display) -> Problem {
    Problem::new(
        "LinkBroken",
        Severity::Warning,
        format!("broker {broker} cannot connect to broker {peers}"),
        format!("repair the network between them; the log of broker {broker} has the error"),
    )
}

pub(super) fn possible_loss(broker: impl Display) -> Problem {
    Problem::new(
        "PossibleLoss",
        Severity::Critical,
        format!("partitions on broker {broker} may have lost acknowledged records"),
        "inform their owners, and see docs/troubleshoot/recovery.md#all-brokers-lost-power",
    )
}

pub(super) fn topics_weak() -> Problem {
    Problem::new(
        "TopicsWeak",
        Severity::Notice,
        "topics from an earlier release can acknowledge records that only one disk has",
        "`ottla topic alter TOPIC --replication-factor 3`, then `ottla config set topic/TOPIC min.insync.replicas=2`; setting it to 1 accepts the risk",
    )
}

pub(super) fn tolerance_unknown() -> Problem {
    Problem::new(
        "ToleranceUnknown",
        Severity::Warning,
        "the effect of losing a zone, a broker or a disk is unknown",
        "`ottla cluster quorum`",
    )
}

pub(super) fn loss_not_tolerated(risk: impl Display, remedy: impl Display) -> Problem {
    Problem::new("LossNotTolerated", Severity::Notice, format!("{risk}"), format!("{remedy}"))
}

pub(super) fn rack_unknown(brokers: impl Display) -> Problem {
    Problem::new(
        "RackUnknown",
        Severity::Notice,
        format!("the zone of broker {brokers} is unknown"),
        "set broker.rack, and restart the broker",
    )
}

pub(super) fn assignments_unchecked() -> Problem {
    Problem::new(
        "AssignmentsUnchecked",
        Severity::Notice,
        "the assignments cannot be checked",
        "`ottla cluster rebalance`",
    )
}

pub(super) fn replicas_outside_racks() -> Problem {
    Problem::new(
        "ReplicasOutsideRacks",
        Severity::Notice,
        "topics have replicas outside their allowed racks",
        "`ottla cluster rebalance --execute`",
    )
}

pub(super) fn racks_empty() -> Problem {
    Problem::new(
        "RacksEmpty",
        Severity::Notice,
        "allowed racks have no broker",
        "correct ottla.placement.racks or the Topic's placement, or start brokers in these racks",
    )
}

pub(super) fn leaders_uneven() -> Problem {
    Problem::new(
        "LeadersUneven",
        Severity::Notice,
        "the preferred leaders are uneven",
        "`ottla cluster rebalance --execute`",
    )
}

pub(super) fn hidden_finding(finding: impl Display) -> Problem {
    Problem::new(
        "HiddenFinding",
        Severity::Warning,
        format!("{finding}"),
        "repeat the check as a user who may describe all groups and topics",
    )
}

pub(super) fn consumer_lag(group: impl Display, group_word: impl Display) -> Problem {
    Problem::new(
        "ConsumerLag",
        Severity::Warning,
        format!("group {group} is lagging"),
        format!("`ottla group describe {group_word}`"),
    )
}

pub(super) fn records_missed(group: impl Display, group_word: impl Display) -> Problem {
    Problem::new(
        "RecordsMissed",
        Severity::Notice,
        format!("group {group} has missed records"),
        format!(
            "`ottla group describe {group_word}`; to continue with the records that are left, use `ottla group reset-offsets` with --to-current, and raise the topic's retention"
        ),
    )
}

pub(super) fn groups_left_out(broker: impl Display) -> Problem {
    Problem::new(
        "GroupsLeftOut",
        Severity::Notice,
        format!("broker {broker} does not measure the lag of all groups"),
        "delete unused groups, or raise ottla.metrics.groups.max and ottla.metrics.group.partitions.max",
    )
}

pub(super) fn rebalance_stuck(group: impl Display, group_word: impl Display) -> Problem {
    Problem::new(
        "RebalanceStuck",
        Severity::Warning,
        format!("group {group} is stuck in a rebalance"),
        format!("check that this client is polling; `ottla group describe {group_word} --members`"),
    )
}

pub(super) fn transaction_hangs(
    topic: impl Display,
    partition: impl Display,
    topic_word: impl Display,
) -> Problem {
    Problem::new(
        "TransactionHangs",
        Severity::Critical,
        format!("partition {topic}-{partition} has a late transaction"),
        format!("`ottla transaction find-hanging --topic {topic_word} --partition {partition}`"),
    )
}

pub(super) fn groups_stopped(groups: impl Display, verb: impl Display, group_word: impl Display) -> Problem {
    Problem::new(
        "GroupsStopped",
        Severity::Notice,
        format!("{groups} without members {verb} lagging"),
        format!(
            "start the consumers, or remove an abandoned group with `ottla group delete`; `ottla group describe {group_word}`"
        ),
    )
}

pub(super) fn groups_never_committed(
    groups: impl Display,
    verb: impl Display,
    group_word: impl Display,
) -> Problem {
    Problem::new(
        "GroupsNeverCommitted",
        Severity::Notice,
        format!("{groups} with members {verb} never committed an offset"),
        format!(
            "check that the consumers process records and commit, unless they store their offsets elsewhere; `ottla group describe {group_word}`"
        ),
    )
}

pub(super) fn lag_unknown(groups: impl Display, group_word: impl Display) -> Problem {
    Problem::new(
        "LagUnknown",
        Severity::Notice,
        format!("the lag of {groups} is unknown"),
        format!("`ottla group describe {group_word}`"),
    )
}

pub(super) fn transaction_orphaned(
    topic: impl Display,
    partition: impl Display,
    topic_word: impl Display,
    offset: impl Display,
) -> Problem {
    Problem::new(
        "TransactionOrphaned",
        Severity::Critical,
        format!("partition {topic}-{partition} has a hanging transaction"),
        format!(
            "`ottla transaction abort --topic {topic_word} --partition {partition} --start-offset {offset}`"
        ),
    )
}

pub(super) fn transactions_unchecked() -> Problem {
    Problem::new(
        "TransactionsUnchecked",
        Severity::Warning,
        "open transactions cannot be checked",
        "`ottla transaction find-hanging`",
    )
}

pub(super) fn transaction_hidden() -> Problem {
    Problem::new(
        "TransactionHidden",
        Severity::Notice,
        "an idle transaction cannot be checked",
        "repeat the check as a user who may read all topics, and describe all transactional ids",
    )
}

pub(super) fn queue_paused(group: impl Display, group_word: impl Display) -> Problem {
    Problem::new(
        "QueuePaused",
        Severity::Notice,
        format!("queue {group} is paused"),
        format!("`ottla queue resume {group_word}`"),
    )
}

pub(super) fn queue_keeps_much(group: impl Display, topic: impl Display, remedy: impl Display) -> Problem {
    Problem::new(
        "QueueKeepsMuch",
        Severity::Notice,
        format!("queue {group} keeps much of topic {topic}"),
        format!("{remedy}"),
    )
}

pub(super) fn queue_blocked(broker: impl Display, group: impl Display, group_word: impl Display) -> Problem {
    Problem::new(
        "QueueBlocked",
        Severity::Warning,
        format!("a limit of {broker} blocks share group {group}"),
        format!(
            "look for retries or dead letters that pile up with `ottla group describe {group_word}`, or raise the brokers' memory limit; see docs/reference/limits.md"
        ),
    )
}

pub(super) fn dead_letters_fail(broker: impl Display, share_group: impl Display) -> Problem {
    Problem::new(
        "DeadLettersFail",
        Severity::Warning,
        format!("broker {broker} cannot write the dead letters of {share_group}"),
        "repair that topic; see docs/alerts.md#ottladeadlettersfail",
    )
}

pub(super) fn queue_refuses_records(
    topic: impl Display,
    group: impl Display,
    remedy: impl Display,
) -> Problem {
    Problem::new(
        "QueueRefusesRecords",
        Severity::Critical,
        format!("topic {topic} refuses records, because queue {group} keeps much of a nearly full volume"),
        format!("{remedy}"),
    )
}

pub(super) fn mirror_failed(mirror: impl Display, remedy: impl Display) -> Problem {
    Problem::new(
        "MirrorFailed",
        Severity::Critical,
        format!("mirror {mirror} has failed partitions"),
        format!("{remedy}"),
    )
}

pub(super) fn mirror_source_down(mirror: impl Display) -> Problem {
    Problem::new(
        "MirrorSourceDown",
        Severity::Warning,
        format!("mirror {mirror} cannot read its source"),
        "check the source; if it is lost, fail over as docs/operate/standby.md describes",
    )
}

pub(super) fn mirrors_unchecked() -> Problem {
    Problem::new("MirrorsUnchecked", Severity::Notice, "the mirrors cannot be checked", "`ottla mirror list`")
}

pub(super) fn mirror_left_consumers(mirror: impl Display) -> Problem {
    Problem::new(
        "MirrorLeftConsumers",
        Severity::Warning,
        format!("mirror {mirror} has left consumers at its source"),
        "restart their members with this cluster's address",
    )
}

pub(super) fn mirror_splits_groups(mirror: impl Display) -> Problem {
    Problem::new(
        "MirrorSplitsGroups",
        Severity::Warning,
        format!("mirror {mirror} has groups with members in both clusters"),
        "stop their members in one of the clusters; if both are meant to run, add the groups to the mirror's groups.exclude",
    )
}

pub(super) fn mirror_keeps_deleted_topics(mirror: impl Display) -> Problem {
    Problem::new(
        "MirrorKeepsDeletedTopics",
        Severity::Notice,
        format!("mirror {mirror} keeps topics that its source has deleted"),
        "delete them here, or make them writable with `ottla mirror stop`",
    )
}

pub(super) fn handover_unfinished(mirror: impl Display, remedy: impl Display) -> Problem {
    Problem::new(
        "HandoverUnfinished",
        Severity::Notice,
        format!("mirror {mirror} has an unfinished handover"),
        format!("{remedy}"),
    )
}

pub(super) fn disk_failed(dir: impl Display, broker: impl Display) -> Problem {
    Problem::new(
        "DiskFailed",
        Severity::Critical,
        format!("log directory {dir} of broker {broker} is offline"),
        "repair or replace the disk and restart the broker; see docs/troubleshoot/disks.md",
    )
}

pub(super) fn cleanup_paused() -> Problem {
    Problem::new(
        "CleanupPaused",
        Severity::Notice,
        "retention and compaction are paused",
        "check the topics' settings, then `ottla config delete brokers ottla.cleanup.paused`",
    )
}

pub(super) fn compaction_failed(broker: impl Display, logs: impl Display) -> Problem {
    Problem::new(
        "CompactionFailed",
        Severity::Warning,
        format!("broker {broker} cannot compact {logs}, which grow without limit"),
        format!(
            "look for `the log cannot be cleaned` in the log of broker {broker}, remove the cause, and restart it"
        ),
    )
}

pub(super) fn disk_full(dir: impl Display, broker: impl Display, shrink: impl Display) -> Problem {
    Problem::new(
        "DiskFull",
        Severity::Critical,
        format!("log directory {dir} of broker {broker} is full"),
        format!("free space, {shrink} or expand the volume; `ottla cluster dirs --broker {broker}`"),
    )
}

pub(super) fn controller_disk_full(id: impl Display) -> Problem {
    Problem::new(
        "ControllerDiskFull",
        Severity::Critical,
        format!("the disk of controller {id} is full"),
        "free or add space on its volume",
    )
}

pub(super) fn inodes_exhausted(dir: impl Display, broker: impl Display, shrink: impl Display) -> Problem {
    Problem::new(
        "InodesExhausted",
        Severity::Critical,
        format!("log directory {dir} of broker {broker} is full"),
        format!("remove other files, {shrink}, or raise segment.bytes and segment.ms; `df -i {dir}`"),
    )
}

pub(super) fn log_offline(partition: impl Display, broker: impl Display) -> Problem {
    Problem::new(
        "LogOffline",
        Severity::Critical,
        format!("the log of {partition} on broker {broker} is offline"),
        "remove the cause and restart the broker, or see docs/troubleshoot/disks.md#the-last-replica-is-damaged",
    )
}

pub(super) fn stray_logs(broker: impl Display) -> Problem {
    Problem::new(
        "StrayLogs",
        Severity::Notice,
        format!("broker {broker} has stray logs"),
        "they may hold the only copy of some records; see docs/troubleshoot/recovery.md#stray-logs",
    )
}

pub(super) fn stray_logs_unknown(broker: impl Display) -> Problem {
    Problem::new(
        "StrayLogsUnknown",
        Severity::Warning,
        format!("the stray logs of broker {broker} are unknown"),
        "check the disk and its permissions",
    )
}

pub(super) fn directories_uneven(broker: impl Display) -> Problem {
    Problem::new(
        "DirectoriesUneven",
        Severity::Notice,
        format!("the log directories of broker {broker} are uneven"),
        format!("`ottla cluster balance-dirs --broker {broker} --execute`"),
    )
}

pub(super) fn bucket_fails(broker: impl Display) -> Problem {
    Problem::new(
        "BucketFails",
        Severity::Warning,
        format!("broker {broker} cannot use the bucket"),
        "check the store, the credentials and the ottla.tier settings; see docs/troubleshoot/tiered-storage.md",
    )
}

pub(super) fn uploads_blocked(broker: impl Display) -> Problem {
    Problem::new(
        "UploadsBlocked",
        Severity::Warning,
        format!("tiered storage is blocked on broker {broker}"),
        "see docs/troubleshoot/tiered-storage.md",
    )
}

pub(super) fn bucket_read_only() -> Problem {
    Problem::new(
        "BucketReadOnly",
        Severity::Warning,
        "the cluster only reads its bucket, and uploads nothing",
        "nothing, in a drill; otherwise `ottla cluster take-over` shows what a takeover costs; see docs/troubleshoot/tiered-storage.md",
    )
}

pub(super) fn bucket_damaged(broker: impl Display, partitions: impl Display) -> Problem {
    Problem::new(
        "BucketDamaged",
        Severity::Critical,
        format!("broker {broker} has found damage of {partitions} in the bucket"),
        "let a follower that has the records lead, or put back what the bucket has lost; see docs/troubleshoot/tiered-storage.md",
    )
}

pub(super) fn bucket_upkeep_fails(broker: impl Display) -> Problem {
    Problem::new(
        "BucketUpkeepFails",
        Severity::Warning,
        format!("broker {broker} cannot keep the bucket up to date"),
        "see docs/troubleshoot/tiered-storage.md",
    )
}

pub(super) fn history_unreadable(broker: impl Display) -> Problem {
    Problem::new(
        "HistoryUnreadable",
        Severity::Critical,
        format!("broker {broker} cannot read old records from the bucket"),
        "bring archived objects back, or correct the bucket's policy; see docs/troubleshoot/tiered-storage.md",
    )
}

pub(super) fn backup_overdue(age: impl Display) -> Problem {
    Problem::new(
        "BackupOverdue",
        Severity::Warning,
        format!("the backup is {age} old"),
        "see docs/operate/backup.md",
    )
}

pub(super) fn not_backed_up() -> Problem {
    Problem::new(
        "NotBackedUp",
        Severity::Notice,
        "a restore would bring topics back without their records",
        "`ottla config set brokers ottla.backup.enable=true`, or `=false` to accept that; see docs/operate/backup.md",
    )
}

pub(super) fn other_backup_found() -> Problem {
    Problem::new(
        "OtherBackupFound",
        Severity::Notice,
        "the bucket has the backup of another cluster, which this one does not continue",
        "nothing, if the clusters share the bucket; otherwise restore a new cluster; see docs/operate/restore.md",
    )
}

pub(super) fn restore_pending() -> Problem {
    Problem::new(
        "RestorePending",
        Severity::Warning,
        "the cluster waits to be restored from its bucket",
        "`ottla cluster restore`",
    )
}

pub(super) fn limit_near(
    broker: impl Display,
    state: impl Display,
    limit: impl Display,
    remedy: impl Display,
) -> Problem {
    Problem::new(
        "LimitNear",
        Severity::Notice,
        format!("broker {broker} {state} its limit for {limit}"),
        format!("{remedy}; see docs/reference/limits.md"),
    )
}

pub(super) fn file_descriptors_exhausted(broker: impl Display) -> Problem {
    Problem::new(
        "FileDescriptorsExhausted",
        Severity::Critical,
        format!("broker {broker} is out of file descriptors"),
        "raise its limit (`ulimit -n`) and restart it; see docs/alerts.md#ottlafiledescriptorslow",
    )
}

pub(super) fn request_too_large(broker: impl Display, bytes: impl Display) -> Problem {
    Problem::new(
        "RequestTooLarge",
        Severity::Notice,
        format!("broker {broker} cannot receive requests above {bytes} bytes"),
        "lower max.message.bytes and the producers' max.request.size, or give the brokers more memory or a higher socket.request.max.bytes; see docs/reference/limits.md",
    )
}

pub(super) fn certificate_reload_fails(listener: impl Display, broker: impl Display) -> Problem {
    Problem::new(
        "CertificateReloadFails",
        Severity::Warning,
        format!("listener {listener} of broker {broker} has a problem with its certificates"),
        "correct the file before the node restarts; see docs/security/tls.md#renew-certificates",
    )
}

pub(super) fn controller_certificates(id: impl Display) -> Problem {
    Problem::new(
        "ControllerCertificates",
        Severity::Warning,
        format!("controller {id} has a problem with its certificates"),
        "correct the file before the node restarts; see docs/security/tls.md#renew-certificates",
    )
}

pub(super) fn signing_keys_missing(listener: impl Display, broker: impl Display) -> Problem {
    Problem::new(
        "SigningKeysMissing",
        Severity::Critical,
        format!("listener {listener} of broker {broker} refuses every token"),
        "check sasl.oauthbearer.jwks.endpoint.url; the broker's log has the cause",
    )
}

pub(super) fn signing_keys_stale(listener: impl Display, broker: impl Display) -> Problem {
    Problem::new(
        "SigningKeysStale",
        Severity::Notice,
        format!("listener {listener} of broker {broker} cannot fetch its signing keys"),
        "check sasl.oauthbearer.jwks.endpoint.url; the broker's log has the cause",
    )
}

pub(super) fn acls_ineffective() -> Problem {
    Problem::new(
        "AclsIneffective",
        Severity::Notice,
        "the host of some ACLs matches no client",
        "replace it by an IP address or a network; `ottla acl list`",
    )
}
