//! Broker settings for the group, share and transaction coordinators.

use super::{ANY, at_least, between, row};
use crate::settings::Importance::{High, Low, Medium};
use crate::settings::UpdateMode::{ClusterWide, ReadOnly};
use crate::settings::{Kind, Setting, Valid};

const STREAMS: &str = "Configures streams groups.";
const SHARE_TUNING: &str = "Tunes Kafka's implementation of share groups.";

pub const ROWS: &[Setting] = &[
    row("add.partitions.to.txn.retry.backoff.max.ms", Kind::Int, "100", at_least(0), High, ReadOnly)
        .applied("How long a request waits at the coordinator for the previous transaction to complete."),
    row("add.partitions.to.txn.retry.backoff.ms", Kind::Int, "20", at_least(1), High, ReadOnly)
        .ignored("Interval of polling for the previous transaction; Ottla waits at the coordinator instead."),
    row("errors.deadletterqueue.auto.create.topics.enable", Kind::Boolean, "false", ANY, Medium, ClusterWide)
        .applied("Whether a missing dead-letter topic is created."),
    row("errors.deadletterqueue.topic.name.prefix", Kind::String, "dlq.", ANY, Medium, ClusterWide)
        .applied("Prefix that the name of a dead-letter topic must have when a group sets it."),
    row("group.consumer.assignment.interval.ms", Kind::Int, "1000", at_least(0), Medium, ClusterWide)
        .applied("Minimum interval between assignment computations for a consumer group."),
    row("group.consumer.assignors", Kind::List, "uniform,range", ANY, Medium, ReadOnly)
        .applied("Server-side assignors; the first is the default."),
    row("group.consumer.heartbeat.interval.ms", Kind::Int, "5000", at_least(1), Medium, ReadOnly)
        .applied("Heartbeat interval that the coordinator sets for consumer group members."),
    row("group.consumer.max.assignment.interval.ms", Kind::Int, "15000", at_least(0), Medium, ReadOnly)
        .applied("Maximum assignment interval a group may set."),
    row("group.consumer.max.heartbeat.interval.ms", Kind::Int, "15000", at_least(1), Medium, ReadOnly)
        .applied("Maximum heartbeat interval a consumer group may set."),
    row("group.consumer.max.session.timeout.ms", Kind::Int, "60000", at_least(1), Medium, ReadOnly)
        .applied("Maximum session timeout a consumer group may set."),
    row("group.consumer.max.size", Kind::Int, "2147483647", at_least(1), Medium, ReadOnly)
        .applied("Maximum number of members of a consumer group."),
    row(
        "group.consumer.migration.policy",
        Kind::String,
        "bidirectional",
        Valid::OneOfAnyCase(&["DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"]),
        Medium,
        ReadOnly,
    )
    .applied("Directions in which a live group may migrate between classic and consumer protocol."),
    row("group.consumer.min.assignment.interval.ms", Kind::Int, "0", at_least(0), Medium, ReadOnly)
        .applied("Minimum assignment interval a group may set."),
    row("group.consumer.min.heartbeat.interval.ms", Kind::Int, "5000", at_least(1), Medium, ReadOnly)
        .applied("Minimum heartbeat interval a consumer group may set."),
    row("group.consumer.min.session.timeout.ms", Kind::Int, "45000", at_least(1), Medium, ReadOnly)
        .applied("Minimum session timeout a consumer group may set."),
    row("group.consumer.session.timeout.ms", Kind::Int, "45000", at_least(1), Medium, ReadOnly)
        .applied("Time without a heartbeat after which a consumer group member is removed."),
    row("group.coordinator.append.linger.ms", Kind::Int, "-1", at_least(-1), Medium, ReadOnly)
        .ignored("Time the group coordinator waits to batch records into one write."),
    row("group.coordinator.background.threads", Kind::Int, "2", at_least(1), High, ReadOnly)
        .ignored("Number of threads that compute assignments; Ottla has no dedicated pool."),
    row(
        "group.coordinator.cached.buffer.max.bytes",
        Kind::Int,
        "1048588",
        at_least(524288),
        Medium,
        ClusterWide,
    )
    .ignored("Maximum size of the write buffer that a coordinator reuses."),
    row(
        "group.coordinator.rebalance.protocols",
        Kind::List,
        "classic,consumer,streams",
        Valid::OneOf(&["consumer", "classic", "share", "streams"]),
        Medium,
        ReadOnly,
    )
    .applied(
        "Enabled group protocols. Share groups are always enabled, and streams groups are not supported.",
    ),
    row("group.coordinator.threads", Kind::Int, "4", at_least(1), High, ReadOnly)
        .ignored("Number of threads of Kafka's group coordinator."),
    row("group.initial.rebalance.delay.ms", Kind::Int, "3000", ANY, Medium, ReadOnly)
        .applied("Time a new classic group waits for more members before its first rebalance."),
    row("group.max.session.timeout.ms", Kind::Int, "1800000", ANY, Medium, ReadOnly)
        .applied("Maximum session timeout a classic member may request."),
    row("group.max.size", Kind::Int, "2147483647", at_least(1), Medium, ReadOnly)
        .applied("Maximum number of members of a classic group."),
    row("group.min.session.timeout.ms", Kind::Int, "6000", ANY, Medium, ReadOnly)
        .applied("Minimum session timeout a classic member may request."),
    row("group.share.assignment.interval.ms", Kind::Int, "1000", at_least(0), Medium, ClusterWide)
        .applied("Minimum interval between assignment computations for a share group."),
    row("group.share.assignors", Kind::List, "simple", ANY, Medium, ReadOnly)
        .ignored("Share groups always use the simple assignor."),
    row("group.share.delivery.count.limit", Kind::Int, "5", between(1, 32_767), Medium, ReadOnly)
        .applied("Number of deliveries after which a share group gives a record up. Unless this is set, a declared queue has 36."),
    row("group.share.heartbeat.interval.ms", Kind::Int, "5000", at_least(1), Medium, ReadOnly)
        .applied("Heartbeat interval that the coordinator sets for share group members."),
    row("group.share.max.assignment.interval.ms", Kind::Int, "15000", at_least(0), Medium, ReadOnly)
        .applied("Highest share.assignment.interval.ms that a group may set."),
    row("group.share.max.delivery.count.limit", Kind::Int, "32767", between(5, 32_767), Medium, ReadOnly)
        .applied("Highest share.delivery.count.limit that a group may set."),
    row("group.share.max.heartbeat.interval.ms", Kind::Int, "15000", at_least(1), Medium, ReadOnly)
        .applied("Highest share.heartbeat.interval.ms that a group may set."),
    row(
        "group.share.max.partition.max.record.locks",
        Kind::Int,
        "4000",
        between(2000, 10000),
        Medium,
        ReadOnly,
    )
    .applied("Highest share.partition.max.record.locks that a group may set."),
    row(
        "group.share.max.record.lock.duration.ms",
        Kind::Int,
        "43200000",
        between(30000, 43_200_000),
        Medium,
        ClusterWide,
    )
    .applied("Highest share.record.lock.duration.ms that a group may set."),
    row("group.share.max.session.timeout.ms", Kind::Int, "60000", at_least(1), Medium, ReadOnly)
        .applied("Highest share.session.timeout.ms that a group may set."),
    row("group.share.max.share.sessions", Kind::Int, "10000", at_least(1), Medium, ReadOnly)
        .applied("Maximum number of share sessions on a broker."),
    row("group.share.max.size", Kind::Int, "200", between(1, 1000), Medium, ReadOnly)
        .applied("Maximum number of members in a share group."),
    row("group.share.min.assignment.interval.ms", Kind::Int, "0", at_least(0), Medium, ReadOnly)
        .applied("Lowest share.assignment.interval.ms that a group may set."),
    row("group.share.min.delivery.count.limit", Kind::Int, "1", between(1, 5), Medium, ReadOnly)
        .applied("Lowest share.delivery.count.limit that a group may set."),
    row("group.share.min.heartbeat.interval.ms", Kind::Int, "5000", at_least(1), Medium, ReadOnly)
        .applied("Lowest share.heartbeat.interval.ms that a group may set."),
    row("group.share.min.partition.max.record.locks", Kind::Int, "100", between(100, 2000), Medium, ReadOnly)
        .applied("Lowest share.partition.max.record.locks that a group may set."),
    row(
        "group.share.min.record.lock.duration.ms",
        Kind::Int,
        "15000",
        between(1000, 30000),
        Medium,
        ClusterWide,
    )
    .applied("Lowest share.record.lock.duration.ms that a group may set."),
    row("group.share.min.session.timeout.ms", Kind::Int, "45000", at_least(1), Medium, ReadOnly)
        .applied("Lowest share.session.timeout.ms that a group may set."),
    row("group.share.partition.max.record.locks", Kind::Int, "2000", between(100, 10000), Medium, ReadOnly)
        .applied("Maximum number of records that a share group has in flight in one partition."),
    row(
        "group.share.record.lock.duration.ms",
        Kind::Int,
        "30000",
        between(1000, 43_200_000),
        Medium,
        ReadOnly,
    )
    .applied("Time that a share consumer has to acknowledge a record or renew its lock."),
    row("group.share.session.timeout.ms", Kind::Int, "45000", at_least(1), Medium, ReadOnly)
        .applied("Time without a heartbeat after which a share group member is removed."),
    row("group.streams.assignment.interval.ms", Kind::Int, "1000", at_least(0), Medium, ClusterWide)
        .not_implemented(STREAMS),
    row("group.streams.heartbeat.interval.ms", Kind::Int, "5000", at_least(1), Medium, ReadOnly)
        .not_implemented(STREAMS),
    row("group.streams.initial.rebalance.delay.ms", Kind::Int, "3000", at_least(0), Medium, ReadOnly)
        .not_implemented(STREAMS),
    row("group.streams.max.assignment.interval.ms", Kind::Int, "15000", at_least(0), Medium, ReadOnly)
        .not_implemented(STREAMS),
    row("group.streams.max.heartbeat.interval.ms", Kind::Int, "15000", at_least(1), Medium, ReadOnly)
        .not_implemented(STREAMS),
    row("group.streams.max.session.timeout.ms", Kind::Int, "60000", at_least(1), Medium, ReadOnly)
        .not_implemented(STREAMS),
    row("group.streams.max.size", Kind::Int, "2147483647", at_least(1), Medium, ReadOnly)
        .not_implemented(STREAMS),
    row("group.streams.max.standby.replicas", Kind::Int, "2", at_least(0), Medium, ReadOnly)
        .not_implemented(STREAMS),
    row("group.streams.min.assignment.interval.ms", Kind::Int, "0", at_least(0), Medium, ReadOnly)
        .not_implemented(STREAMS),
    row("group.streams.min.heartbeat.interval.ms", Kind::Int, "5000", at_least(1), Medium, ReadOnly)
        .not_implemented(STREAMS),
    row("group.streams.min.session.timeout.ms", Kind::Int, "45000", at_least(1), Medium, ReadOnly)
        .not_implemented(STREAMS),
    row("group.streams.num.standby.replicas", Kind::Int, "0", at_least(0), Medium, ReadOnly)
        .not_implemented(STREAMS),
    row("group.streams.session.timeout.ms", Kind::Int, "45000", at_least(1), Medium, ReadOnly)
        .not_implemented(STREAMS),
    row("share.coordinator.append.linger.ms", Kind::Int, "-1", at_least(-1), Medium, ReadOnly)
        .ignored(SHARE_TUNING),
    row(
        "share.coordinator.cached.buffer.max.bytes",
        Kind::Int,
        "1048588",
        at_least(524288),
        Medium,
        ClusterWide,
    )
    .ignored(SHARE_TUNING),
    row("share.coordinator.load.buffer.size", Kind::Int, "5242880", at_least(1), High, ReadOnly)
        .ignored(SHARE_TUNING),
    row(
        "share.coordinator.snapshot.update.records.per.snapshot",
        Kind::Int,
        "500",
        between(0, 500),
        Medium,
        ReadOnly,
    )
    .applied("Maximum number of updates between two snapshots of a share-partition."),
    row("share.coordinator.state.topic.compression.codec", Kind::Int, "0", ANY, High, ReadOnly)
        .ignored(SHARE_TUNING),
    row("share.coordinator.state.topic.min.isr", Kind::Short, "2", at_least(1), High, ReadOnly)
        .applied("min.insync.replicas of __share_group_state. The default applies from three replicas."),
    row("share.coordinator.state.topic.num.partitions", Kind::Int, "50", at_least(1), High, ReadOnly)
        .applied("Number of partitions of __share_group_state."),
    row("share.coordinator.state.topic.replication.factor", Kind::Short, "3", at_least(1), High, ReadOnly)
        .applied(
            "Replication factor of __share_group_state. The default is limited to the number of brokers.",
        ),
    row("share.coordinator.state.topic.segment.bytes", Kind::Int, "104857600", at_least(1), High, ReadOnly)
        .applied("Segment size of __share_group_state."),
    row("share.coordinator.threads", Kind::Int, "1", at_least(1), Medium, ReadOnly).ignored(SHARE_TUNING),
    row("share.coordinator.write.timeout.ms", Kind::Int, "5000", at_least(1), High, ReadOnly)
        .applied("Time that an acknowledgement waits for its state to be replicated."),
    row("share.fetch.purgatory.purge.interval.requests", Kind::Int, "1000", ANY, Medium, ReadOnly)
        .ignored(SHARE_TUNING),
    row(
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        Kind::Int,
        "10000",
        at_least(1),
        Low,
        ReadOnly,
    )
    .ignored("Interval of the search for timed-out transactions; Ottla aborts each at its timeout."),
    row("transaction.max.timeout.ms", Kind::Int, "900000", at_least(1), High, ReadOnly)
        .applied("Maximum timeout a transaction may request."),
    row("transaction.partition.verification.enable", Kind::Boolean, "true", ANY, Low, ClusterWide)
        .applied("Whether leaders check with the coordinator that a partition is part of a transaction."),
    row(
        "transaction.remove.expired.transaction.cleanup.interval.ms",
        Kind::Int,
        "3600000",
        at_least(1),
        Low,
        ReadOnly,
    )
    .applied("Interval of the search for expired transactional ids."),
    row("transaction.state.log.load.buffer.size", Kind::Int, "5242880", at_least(1), High, ReadOnly)
        .ignored("Size of the reads that load the transaction state topic; Ottla reads 4 MiB at a time."),
    row("transaction.state.log.min.isr", Kind::Int, "2", at_least(1), High, ReadOnly)
        .applied("The min.insync.replicas of the transaction state topic, set when it is created."),
    row("transaction.state.log.num.partitions", Kind::Int, "50", at_least(1), High, ReadOnly)
        .applied("Partition count of the transaction state topic."),
    row("transaction.state.log.replication.factor", Kind::Short, "3", at_least(1), High, ReadOnly)
        .applied("Replication factor of the transaction state topic."),
    row("transaction.state.log.segment.bytes", Kind::Int, "104857600", at_least(1), High, ReadOnly)
        .applied("Segment size of the transaction state topic."),
    row("transaction.two.phase.commit.enable", Kind::Boolean, "false", ANY, Low, ReadOnly)
        .not_implemented("Allows participation in two-phase commits (KIP-939)."),
    row("transactional.id.expiration.ms", Kind::Int, "604800000", at_least(1), High, ReadOnly)
        .applied("How long an unused transactional id is retained."),
];
