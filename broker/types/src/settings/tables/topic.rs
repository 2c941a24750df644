//! Settings that an individual topic can override.

use super::{ANY, at_least, between, row};
use crate::settings::Importance::Medium;
use crate::settings::UpdateMode::ClusterWide;
use crate::settings::{Kind, PLACEMENT_RACKS, Setting, Valid};

pub const ROWS: &[Setting] = &[
    row("cleanup.policy", Kind::List, "delete", Valid::OneOf(&["compact", "delete"]), Medium, ClusterWide)
        .applied("Whether old records are deleted, compacted, or both."),
    row("compression.gzip.level", Kind::Int, "-1", Valid::GzipLevel, Medium, ClusterWide)
        .applied("Compression level if compression.type is gzip; -1 selects the codec's default."),
    row("compression.lz4.level", Kind::Int, "9", between(1, 17), Medium, ClusterWide)
        .applied("Compression level if compression.type is lz4."),
    row(
        "compression.type",
        Kind::String,
        "producer",
        Valid::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
        Medium,
        ClusterWide,
    )
    .applied("Codec of stored batches; 'producer' stores them as the producer compressed them."),
    row("compression.zstd.level", Kind::Int, "3", between(-131072, 22), Medium, ClusterWide)
        .applied("Compression level if compression.type is zstd."),
    row("delete.retention.ms", Kind::Long, "86400000", at_least(0), Medium, ClusterWide)
        .applied("Time a tombstone is retained after it is first compacted."),
    row("errors.deadletterqueue.group.enable", Kind::Boolean, "false", ANY, Medium, ClusterWide)
        .applied("Whether share groups may write dead letters to this topic."),
    row("file.delete.delay.ms", Kind::Long, "60000", at_least(0), Medium, ClusterWide)
        .applied("Delay before the files of a deleted segment are removed from disk."),
    row("flush.messages", Kind::Long, "1", at_least(1), Medium, ClusterWide)
        .applied(
            "Number of records between fsyncs. With 1, acks=all and consumers wait for the disk, and if it is set \
             explicitly, so does acks=1. With more, a power loss can remove acknowledged records.",
        ),
    row("flush.ms", Kind::Long, "9223372036854775807", at_least(0), Medium, ClusterWide)
        .applied("Maximum time before appended records are fsynced."),
    row(
        "follower.replication.throttled.replicas",
        Kind::List,
        "",
        Valid::ThrottledReplicas,
        Medium,
        ClusterWide,
    )
    .applied("Replicas that are throttled as followers, each as partition:broker, or * for all."),
    row("index.interval.bytes", Kind::Int, "4096", at_least(0), Medium, ClusterWide)
        .applied("Number of log bytes between two offset index entries."),
    row(
        "leader.replication.throttled.replicas",
        Kind::List,
        "",
        Valid::ThrottledReplicas,
        Medium,
        ClusterWide,
    )
    .applied("Replicas that are throttled as leaders, each as partition:broker, or * for all."),
    row("local.retention.bytes", Kind::Long, "-2", at_least(-2), Medium, ClusterWide).applied(
        "Size of a tiered partition that stays on the disks after its upload; -2 means retention.bytes.",
    ),
    row("local.retention.ms", Kind::Long, "-2", at_least(-2), Medium, ClusterWide)
        .applied("Time for which records of a tiered topic stay on the disks; -2 means retention.ms."),
    row("max.compaction.lag.ms", Kind::Long, "9223372036854775807", at_least(1), Medium, ClusterWide)
        .applied("Maximum time before a record becomes eligible for compaction."),
    row("max.message.bytes", Kind::Int, "1048588", at_least(0), Medium, ClusterWide)
        .applied("Maximum size of a record batch."),
    row("message.timestamp.after.max.ms", Kind::Long, "3600000", at_least(0), Medium, ClusterWide)
        .applied("How far a record's timestamp may be in the future."),
    row(
        "message.timestamp.before.max.ms",
        Kind::Long,
        "9223372036854775807",
        at_least(0),
        Medium,
        ClusterWide,
    )
    .applied("How far a record's timestamp may be in the past."),
    row(
        "message.timestamp.type",
        Kind::String,
        "CreateTime",
        Valid::OneOf(&["CreateTime", "LogAppendTime"]),
        Medium,
        ClusterWide,
    )
    .applied("Whether records carry the producer's timestamp or the broker's append time."),
    row("min.cleanable.dirty.ratio", Kind::Double, "0.5", Valid::Fraction, Medium, ClusterWide)
        .applied("Fraction of a log that must be dirty before the log is compacted."),
    row("min.compaction.lag.ms", Kind::Long, "0", at_least(0), Medium, ClusterWide)
        .applied("Minimum time before a record becomes eligible for compaction."),
    row("min.insync.replicas", Kind::Int, "1", at_least(1), Medium, ClusterWide)
        .applied("Minimum ISR size required to accept a write with acks=all. Unless it is set, it is 2 for a topic with at \
         least three replicas."),
    row("ottla.backup.enable", Kind::Boolean, "true", ANY, Medium, ClusterWide)
        .applied("Whether the topic is backed up if the brokers have a bucket; false in a cluster created before 0.6.0."),
    row("ottla.delivery.group.enable", Kind::Boolean, "false", ANY, Medium, ClusterWide)
        .applied("Whether a record whose ottla-group header names a queue of this topic goes to no other share group."),
    row("ottla.delivery.max.delay.ms", Kind::Long, "0", at_least(0), Medium, ClusterWide)
        .applied("Longest delay that a record may request from share groups in a header; 0 disables delays."),
    row("ottla.delivery.ttl.enable", Kind::Boolean, "false", ANY, Medium, ClusterWide)
        .applied("Whether share groups apply the ottla-ttl header."),
    row(PLACEMENT_RACKS, Kind::List, "", ANY, Medium, ClusterWide)
        .applied("Racks whose brokers may receive replicas of the topic; empty allows all."),
    row("ottla.read.only", Kind::Boolean, "false", ANY, Medium, ClusterWide)
        .applied("Whether produce requests are refused; open transactions can still end."),
    row("ottla.retention.arrival.enable", Kind::Boolean, "true", ANY, Medium, ClusterWide)
        .applied("Whether retention.ms counts from a record's arrival if that is later than its timestamp."),
    row("ottla.retention.unfinished.bytes", Kind::Long, "0", at_least(0), Medium, ClusterWide).applied(
        "Size up to which a partition keeps what share groups have not finished. Unless set, declared queues keep all.",
    ),
    row("preallocate", Kind::Boolean, "false", ANY, Medium, ClusterWide)
        .not_implemented("Whether new segment files are preallocated to their full size."),
    row("remote.log.copy.disable", Kind::Boolean, "false", ANY, Medium, ClusterWide)
        .applied("Whether uploads are stopped, while the records in the bucket stay readable."),
    row("remote.log.delete.on.disable", Kind::Boolean, "false", ANY, Medium, ClusterWide)
        .applied("Whether remote.storage.enable may be turned off, which deletes the records in the bucket."),
    row("remote.storage.enable", Kind::Boolean, "false", ANY, Medium, ClusterWide)
        .applied("Whether the records of the topic are copied to the bucket of tiered storage."),
    row("retention.bytes", Kind::Long, "-1", ANY, Medium, ClusterWide)
        .applied("Partition size above which the oldest segments are deleted; -1 means no limit."),
    row("retention.ms", Kind::Long, "604800000", at_least(-1), Medium, ClusterWide)
        .applied("Time a segment is retained; -1 means no limit."),
    row("segment.bytes", Kind::Int, "1073741824", at_least(1048576), Medium, ClusterWide)
        .applied("Maximum size of a segment file."),
    row("segment.index.bytes", Kind::Int, "10485760", at_least(4), Medium, ClusterWide)
        .applied("Maximum size of an index file."),
    row("segment.jitter.ms", Kind::Long, "0", at_least(0), Medium, ClusterWide)
        .applied("Maximum random jitter subtracted from segment.ms."),
    row("segment.ms", Kind::Long, "604800000", at_least(1), Medium, ClusterWide)
        .applied("Time after which the active segment is rolled."),
    row("unclean.leader.election.enable", Kind::Boolean, "false", ANY, Medium, ClusterWide)
        .applied("Whether an out-of-sync replica may be elected leader, which can lose records."),
];
