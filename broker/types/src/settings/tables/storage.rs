//! Broker settings for segments, retention, flushing, compaction and record timestamps.

use super::{ANY, NONE, at_least, between, row};
use crate::settings::Importance::{High, Low, Medium};
use crate::settings::UpdateMode::{ClusterWide, PerBroker, ReadOnly};
use crate::settings::{Kind, Setting, Valid};

const TIERED: &str =
    "Configures Kafka's plugins and threads for tiered storage; Ottla has the ottla.tier settings.";

pub const ROWS: &[Setting] = &[
    row("compression.gzip.level", Kind::Int, "-1", Valid::GzipLevel, Medium, ClusterWide)
        .applied("Compression level if compression.type is gzip; -1 selects the codec's default."),
    row("compression.lz4.level", Kind::Int, "9", between(1, 17), Medium, ClusterWide)
        .applied("Compression level if compression.type is lz4."),
    row(
        "compression.type",
        Kind::String,
        "producer",
        Valid::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
        High,
        ClusterWide,
    )
    .applied("Codec of stored batches; 'producer' stores them as the producer compressed them."),
    row("compression.zstd.level", Kind::Int, "3", between(-131072, 22), Medium, ClusterWide)
        .applied("Compression level if compression.type is zstd."),
    row("cordoned.log.dirs", Kind::List, "", ANY, Medium, PerBroker)
        .not_implemented("Log directories on which no new replicas are placed."),
    row("default.replication.factor", Kind::Int, "3", ANY, Medium, ReadOnly)
        .applied("Replication factor of topics that are created without one. Unless it is set, it is limited to the number \
         of brokers, and such topics grow with the cluster."),
    row("delete.records.purgatory.purge.interval.requests", Kind::Int, "1", ANY, Medium, ReadOnly)
        .ignored("Purge interval of a request purgatory; Ottla needs no purging."),
    row("delete.topic.enable", Kind::Boolean, "true", ANY, High, ReadOnly)
        .applied("Whether topics may be deleted."),
    row("follower.fetch.last.tiered.offset.enable", Kind::Boolean, "false", ANY, Medium, ClusterWide)
        .ignored("A new replica always copies only what is not in the bucket."),
    row("log.cleaner.backoff.ms", Kind::Long, "15000", at_least(0), Medium, ClusterWide)
        .applied("Time the cleaner sleeps when there is nothing to clean."),
    row("log.cleaner.dedupe.buffer.size", Kind::Long, "134217728", ANY, Medium, ClusterWide)
        .applied("Total memory for the offset maps of all cleaner threads."),
    row("log.cleaner.delete.retention.ms", Kind::Long, "86400000", at_least(0), Medium, ClusterWide)
        .applied("Time a tombstone is retained after it is first compacted."),
    row("log.cleaner.enable", Kind::Boolean, "true", ANY, Medium, ReadOnly)
        .applied("Whether compacted topics are cleaned."),
    row("log.cleaner.io.buffer.load.factor", Kind::Double, "0.9", ANY, Medium, ClusterWide)
        .applied("Maximum load factor of a cleaner's offset map."),
    row("log.cleaner.io.buffer.size", Kind::Int, "524288", at_least(0), Medium, ClusterWide)
        .applied("Total memory for the I/O buffers of all cleaner threads."),
    row(
        "log.cleaner.io.max.bytes.per.second",
        Kind::Double,
        "1.7976931348623157E308",
        ANY,
        Medium,
        ClusterWide,
    )
    .applied("Maximum combined read and write rate of all cleaner threads."),
    row(
        "log.cleaner.max.compaction.lag.ms",
        Kind::Long,
        "9223372036854775807",
        at_least(1),
        Medium,
        ClusterWide,
    )
    .applied("Maximum time before a record becomes eligible for compaction."),
    row("log.cleaner.min.cleanable.ratio", Kind::Double, "0.5", Valid::Fraction, Medium, ClusterWide)
        .applied("Fraction of a log that must be dirty before the log is compacted."),
    row("log.cleaner.min.compaction.lag.ms", Kind::Long, "0", at_least(0), Medium, ClusterWide)
        .applied("Minimum time before a record becomes eligible for compaction."),
    row("log.cleaner.threads", Kind::Int, "1", at_least(0), Medium, ClusterWide)
        .applied("Number of log cleaner threads."),
    row(
        "log.cleanup.policy",
        Kind::List,
        "delete",
        Valid::OneOf(&["compact", "delete"]),
        Medium,
        ClusterWide,
    )
    .applied("Whether old records are deleted, compacted, or both."),
    row("log.dir", Kind::List, "/tmp/kafka-logs", ANY, High, ReadOnly)
        .applied("Data directories if log.dirs is not set."),
    row("log.dir.failure.timeout.ms", Kind::Long, "30000", at_least(1), Low, ReadOnly)
        .not_implemented("Time a broker tries to report a failed directory before it stops."),
    row("log.dirs", Kind::List, NONE, ANY, High, ReadOnly).applied("Data directories, separated by commas."),
    row("log.flush.interval.messages", Kind::Long, "1", at_least(1), High, ClusterWide)
        .applied(
            "Number of records between fsyncs. With 1, acks=all and consumers wait for the disk, and if it is set \
             explicitly, so does acks=1. With more, a power loss can remove acknowledged records.",
        ),
    row("log.flush.interval.ms", Kind::Long, NONE, ANY, High, ClusterWide)
        .applied("Maximum time before appended records are fsynced."),
    row("log.flush.offset.checkpoint.interval.ms", Kind::Int, "60000", at_least(0), High, ReadOnly)
        .applied("Interval between recovery point checkpoints."),
    row("log.flush.scheduler.interval.ms", Kind::Long, "9223372036854775807", ANY, High, ReadOnly)
        .applied("Flush interval that applies if log.flush.interval.ms is not set."),
    row("log.flush.start.offset.checkpoint.interval.ms", Kind::Int, "60000", at_least(0), High, ReadOnly)
        .not_implemented("Interval between log start offset checkpoints."),
    row("log.index.interval.bytes", Kind::Int, "4096", at_least(0), Medium, ClusterWide)
        .applied("Number of log bytes between two offset index entries."),
    row("log.index.size.max.bytes", Kind::Int, "10485760", at_least(4), Medium, ClusterWide)
        .applied("Maximum size of an index file."),
    row("log.local.retention.bytes", Kind::Long, "-2", at_least(-2), Medium, ClusterWide)
        .applied("Default local.retention.bytes of tiered topics."),
    row("log.local.retention.ms", Kind::Long, "-2", at_least(-2), Medium, ClusterWide)
        .applied("Default local.retention.ms of tiered topics."),
    row("log.message.timestamp.after.max.ms", Kind::Long, "3600000", at_least(0), Medium, ClusterWide)
        .applied("How far a record's timestamp may be in the future."),
    row(
        "log.message.timestamp.before.max.ms",
        Kind::Long,
        "9223372036854775807",
        at_least(0),
        Medium,
        ClusterWide,
    )
    .applied("How far a record's timestamp may be in the past."),
    row(
        "log.message.timestamp.type",
        Kind::String,
        "CreateTime",
        Valid::OneOf(&["CreateTime", "LogAppendTime"]),
        Medium,
        ClusterWide,
    )
    .applied("Whether records carry the producer's timestamp or the broker's append time."),
    row("log.preallocate", Kind::Boolean, "false", ANY, Medium, ClusterWide)
        .not_implemented("Whether new segment files are preallocated to their full size."),
    row("log.retention.bytes", Kind::Long, "-1", ANY, High, ClusterWide)
        .applied("Partition size above which the oldest segments are deleted; -1 means no limit."),
    row("log.retention.check.interval.ms", Kind::Long, "300000", at_least(1), Medium, ReadOnly)
        .applied("Interval between checks for segments that exceed retention."),
    row("log.retention.hours", Kind::Int, "168", ANY, High, ReadOnly)
        .applied("Retention in hours; log.retention.ms and log.retention.minutes take precedence."),
    row("log.retention.minutes", Kind::Int, NONE, ANY, High, ReadOnly)
        .applied("Retention in minutes; log.retention.ms takes precedence."),
    row("log.retention.ms", Kind::Long, NONE, ANY, High, ClusterWide)
        .applied("Time a segment is retained; -1 means no limit."),
    row("log.roll.hours", Kind::Int, "168", at_least(1), High, ReadOnly)
        .applied("Hours after which the active segment is rolled; log.roll.ms takes precedence."),
    row("log.roll.jitter.hours", Kind::Int, "0", at_least(0), High, ReadOnly)
        .applied("Maximum random jitter subtracted from log.roll.hours."),
    row("log.roll.jitter.ms", Kind::Long, NONE, ANY, High, ClusterWide)
        .applied("Maximum random jitter subtracted from log.roll.ms."),
    row("log.roll.ms", Kind::Long, NONE, ANY, High, ClusterWide)
        .applied("Time after which the active segment is rolled."),
    row("log.segment.bytes", Kind::Int, "1073741824", at_least(1048576), High, ClusterWide)
        .applied("Maximum size of a segment file."),
    row("log.segment.delete.delay.ms", Kind::Long, "60000", at_least(0), High, ClusterWide)
        .applied("Delay before the files of a deleted segment are removed from disk."),
    row("message.max.bytes", Kind::Int, "1048588", at_least(0), High, ClusterWide)
        .applied("Maximum size of a record batch."),
    row("metadata.log.dir", Kind::String, NONE, ANY, High, ReadOnly)
        .applied("Directory in which a new metadata log is created; the first data directory if not set."),
    row(
        "metadata.log.max.record.bytes.between.snapshots",
        Kind::Long,
        "20971520",
        at_least(1),
        High,
        ReadOnly,
    )
    .applied("Bytes of metadata records between snapshots; Ottla caps this at 4 MiB."),
    row("metadata.log.max.snapshot.interval.ms", Kind::Long, "3600000", at_least(0), High, ReadOnly)
        .not_implemented("Time after which a snapshot of the metadata is taken."),
    row("metadata.log.segment.bytes", Kind::Int, "1073741824", at_least(8388608), High, ReadOnly)
        .ignored("Maximum size of a segment of the metadata log."),
    row("metadata.log.segment.ms", Kind::Long, "604800000", ANY, High, ReadOnly)
        .ignored("Time after which a segment of the metadata log is rolled."),
    row("metadata.max.idle.interval.ms", Kind::Int, "500", at_least(0), Low, ReadOnly)
        .ignored("Interval between the no-op records of an idle Kafka controller."),
    row("metadata.max.retention.bytes", Kind::Long, "104857600", ANY, High, ReadOnly)
        .ignored("Retention size of the metadata log."),
    row("metadata.max.retention.ms", Kind::Long, "604800000", ANY, High, ReadOnly)
        .ignored("Retention time of the metadata log."),
    row("min.insync.replicas", Kind::Int, "1", at_least(1), High, ClusterWide)
        .applied("Minimum ISR size required to accept a write with acks=all. Unless it is set, it is 2 for a topic with at \
         least three replicas."),
    row("num.partitions", Kind::Int, "1", at_least(1), Medium, ReadOnly)
        .applied("Partition count of topics that are created without one."),
    row("num.recovery.threads.per.data.dir", Kind::Int, "2", at_least(1), High, ClusterWide)
        .not_implemented("Number of threads that load the logs of one directory at startup."),
    row("offset.metadata.max.bytes", Kind::Int, "4096", ANY, High, ReadOnly)
        .applied("Maximum size of the metadata stored with a committed offset."),
    row("offsets.commit.timeout.ms", Kind::Int, "5000", at_least(1), High, ReadOnly)
        .applied("Maximum time an offset commit waits for replication."),
    row("offsets.load.buffer.size", Kind::Int, "5242880", at_least(1), High, ReadOnly)
        .ignored("Bytes read at a time when committed offsets are loaded."),
    row("offsets.retention.check.interval.ms", Kind::Long, "600000", at_least(1), High, ReadOnly)
        .applied("Interval between checks for expired committed offsets."),
    row("offsets.retention.minutes", Kind::Int, "10080", at_least(1), High, ReadOnly)
        .applied("If set, the time after which unused committed offsets expire. Otherwise they are kept, and this is the time after which a group without members counts as abandoned."),
    row("offsets.topic.compression.codec", Kind::Int, "0", ANY, High, ReadOnly)
        .ignored("Codec of the offsets topic."),
    row("offsets.topic.num.partitions", Kind::Int, "50", at_least(1), High, ReadOnly)
        .applied("Partition count of the offsets topic."),
    row("offsets.topic.replication.factor", Kind::Short, "3", at_least(1), High, ReadOnly)
        .applied("Replication factor of the offsets topic; if unset, limited to the number of brokers."),
    row("offsets.topic.segment.bytes", Kind::Int, "104857600", at_least(1), High, ReadOnly)
        .applied("Maximum size of a segment of the offsets topic."),
    row("producer.id.expiration.ms", Kind::Int, "86400000", at_least(1), Low, ClusterWide)
        .applied("How long an idle producer's sequence numbers are retained."),
    row("remote.fetch.max.wait.ms", Kind::Int, "500", at_least(1), Medium, ClusterWide).ignored(TIERED),
    row("remote.list.offsets.request.timeout.ms", Kind::Long, "30000", at_least(1), Medium, ClusterWide)
        .applied("Maximum time that a lookup by timestamp waits for the bucket."),
    row(
        "remote.log.index.file.cache.total.size.bytes",
        Kind::Long,
        "1073741824",
        at_least(1),
        Low,
        ClusterWide,
    )
    .ignored(TIERED),
    row("remote.log.manager.copier.thread.pool.size", Kind::Int, "10", at_least(1), Medium, ClusterWide)
        .ignored(TIERED),
    row(
        "remote.log.manager.copy.max.bytes.per.second",
        Kind::Long,
        "9223372036854775807",
        at_least(1),
        Medium,
        ClusterWide,
    )
    .applied("Maximum rate at which this broker uploads to the bucket."),
    row("remote.log.manager.copy.quota.window.num", Kind::Int, "11", at_least(1), Medium, ReadOnly)
        .ignored(TIERED),
    row("remote.log.manager.copy.quota.window.size.seconds", Kind::Int, "1", at_least(1), Medium, ReadOnly)
        .ignored(TIERED),
    row("remote.log.manager.expiration.thread.pool.size", Kind::Int, "10", at_least(1), Medium, ClusterWide)
        .ignored(TIERED),
    row(
        "remote.log.manager.fetch.max.bytes.per.second",
        Kind::Long,
        "9223372036854775807",
        at_least(1),
        Medium,
        ClusterWide,
    )
    .applied("Maximum rate at which this broker downloads records from the bucket for its readers."),
    row("remote.log.manager.fetch.quota.window.num", Kind::Int, "11", at_least(1), Medium, ReadOnly)
        .ignored(TIERED),
    row("remote.log.manager.fetch.quota.window.size.seconds", Kind::Int, "1", at_least(1), Medium, ReadOnly)
        .ignored(TIERED),
    row("remote.log.manager.follower.thread.pool.size", Kind::Int, "2", at_least(1), Medium, ClusterWide)
        .ignored(TIERED),
    row("remote.log.manager.task.interval.ms", Kind::Long, "30000", at_least(1), Low, ReadOnly)
        .applied("Interval at which closed segments are uploaded and retention is applied to both tiers."),
    row("remote.log.manager.thread.pool.size", Kind::Int, "2", at_least(1), Medium, ReadOnly).ignored(TIERED),
    row("remote.log.metadata.custom.metadata.max.bytes", Kind::Int, "128", at_least(0), Low, ReadOnly)
        .ignored(TIERED),
    row(
        "remote.log.metadata.manager.class.name",
        Kind::String,
        "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager",
        Valid::NonEmpty,
        Medium,
        ReadOnly,
    )
    .ignored(TIERED),
    row("remote.log.metadata.manager.class.path", Kind::String, NONE, ANY, Medium, ReadOnly).ignored(TIERED),
    row(
        "remote.log.metadata.manager.impl.prefix",
        Kind::String,
        "rlmm.config.",
        Valid::NonEmpty,
        Medium,
        ReadOnly,
    )
    .ignored(TIERED),
    row("remote.log.metadata.manager.listener.name", Kind::String, NONE, ANY, Medium, ReadOnly)
        .ignored(TIERED),
    row("remote.log.reader.max.pending.tasks", Kind::Int, "100", at_least(1), Medium, ReadOnly)
        .ignored(TIERED),
    row("remote.log.reader.threads", Kind::Int, "10", at_least(1), Medium, ClusterWide).ignored(TIERED),
    row("remote.log.storage.manager.class.name", Kind::String, NONE, ANY, Medium, ReadOnly).ignored(TIERED),
    row("remote.log.storage.manager.class.path", Kind::String, NONE, ANY, Medium, ReadOnly).ignored(TIERED),
    row(
        "remote.log.storage.manager.impl.prefix",
        Kind::String,
        "rsm.config.",
        Valid::NonEmpty,
        Medium,
        ReadOnly,
    )
    .ignored(TIERED),
    row("remote.log.storage.system.enable", Kind::Boolean, "false", ANY, Medium, ReadOnly).applied(
        "Not needed, because ottla.tier.url turns tiered storage on; false is refused beside that URL.",
    ),
    row("unclean.leader.election.enable", Kind::Boolean, "false", ANY, High, ClusterWide)
        .applied("Whether an out-of-sync replica may be elected leader, which can lose records."),
];
