//! Settings that an individual group can override.

use super::{ANY, at_least, between, row};
use crate::settings::Importance::Medium;
use crate::settings::UpdateMode::ClusterWide;
use crate::settings::{Kind, Setting, Valid};

const STREAMS: &str = "Configures streams groups.";

pub const ROWS: &[Setting] = &[
    row("consumer.assignment.interval.ms", Kind::Int, "1000", at_least(0), Medium, ClusterWide)
        .applied("Minimum interval between assignment computations for a consumer group."),
    row("consumer.heartbeat.interval.ms", Kind::Int, "5000", at_least(1), Medium, ClusterWide)
        .applied("Heartbeat interval that the coordinator sets for consumer group members."),
    row("consumer.session.timeout.ms", Kind::Int, "45000", at_least(1), Medium, ClusterWide)
        .applied("Time without a heartbeat after which a consumer group member is removed."),
    row("errors.deadletterqueue.copy.record.enable", Kind::Boolean, "false", ANY, Medium, ClusterWide)
        .applied("Whether a dead letter contains the key, value and headers of its record."),
    row("errors.deadletterqueue.topic.name", Kind::String, "", ANY, Medium, ClusterWide)
        .applied("Topic for the records that a share group gives up; empty for none."),
    row("ottla.share.expired.dead.letter.enable", Kind::Boolean, "false", ANY, Medium, ClusterWide)
        .applied("Whether expired records become dead letters."),
    row("ottla.share.filter", Kind::String, "", ANY, Medium, ClusterWide).applied(
        "Conditions on the headers of the records that a share group receives; empty for all records.",
    ),
    row("ottla.share.job.rules.enable", Kind::Boolean, "false", ANY, Medium, ClusterWide).applied(
        "Whether late acknowledgements count, fetches keep their limit, and every last attempt is alone.",
    ),
    row("ottla.share.key.order.enable", Kind::Boolean, "false", ANY, Medium, ClusterWide)
        .applied("Whether a record waits until the earlier records of its key and partition are finished."),
    row("ottla.share.max.in.flight", Kind::Int, "0", at_least(0), Medium, ClusterWide).applied(
        "Maximum number of records that a share group has in flight in the cluster; 0 means no limit.",
    ),
    row("ottla.share.member.max.records", Kind::Int, "0", at_least(0), Medium, ClusterWide).applied(
        "Maximum number of records that a member holds, above 1 from each broker; 0 leaves that to the client.",
    ),
    row("ottla.share.paused", Kind::Boolean, "false", ANY, Medium, ClusterWide)
        .applied("Whether a share group delivers no records."),
    row("ottla.share.record.ttl.ms", Kind::Long, "0", at_least(0), Medium, ClusterWide)
        .applied("Age from which a share group no longer delivers a record; 0 means no limit."),
    row("ottla.share.retry.backoff.max.ms", Kind::Int, "3600000", at_least(0), Medium, ClusterWide)
        .applied("Longest delay before a redelivery."),
    row("ottla.share.retry.backoff.ms", Kind::Int, "0", at_least(0), Medium, ClusterWide)
        .applied("Delay before the first redelivery. It doubles with each further one."),
    row("ottla.share.topics", Kind::List, "", ANY, Medium, ClusterWide)
        .applied("Topics to which a share group subscribes even without members."),
    row("ottla.sqs.content.deduplication.enable", Kind::Boolean, "false", ANY, Medium, ClusterWide)
        .applied("The SQS attribute ContentBasedDeduplication."),
    row("ottla.sqs.created.seconds", Kind::Long, "0", at_least(0), Medium, ClusterWide)
        .applied("When CreateQueue made the queue and its topic. DeleteQueue deletes the topic only if this is set."),
    row("ottla.sqs.dead.letter.queue", Kind::String, "", ANY, Medium, ClusterWide)
        .applied("The queue of an SQS redrive policy, which reads the dead-letter topic."),
    row("ottla.sqs.deduplication.scope", Kind::String, "queue", Valid::OneOf(&["queue", "messageGroup"]), Medium, ClusterWide)
        .applied("The SQS attribute DeduplicationScope."),
    row("ottla.sqs.delay.seconds", Kind::Int, "0", between(0, 900), Medium, ClusterWide)
        .applied("The SQS attribute DelaySeconds."),
    row("ottla.sqs.max.message.bytes", Kind::Int, "1048576", between(1024, 1_048_576), Medium, ClusterWide)
        .applied("The SQS attribute MaximumMessageSize."),
    row("ottla.sqs.modified.seconds", Kind::Long, "0", at_least(0), Medium, ClusterWide)
        .applied("When an SQS request last set the queue's attributes."),
    row("ottla.sqs.move.cancelled", Kind::String, "", ANY, Medium, ClusterWide)
        .applied("The last SQS message move task that was cancelled."),
    row("ottla.sqs.move.task", Kind::String, "", ANY, Medium, ClusterWide)
        .applied("The progress of the last SQS message move task, which its broker writes."),
    row("ottla.sqs.receive.wait.seconds", Kind::Int, "0", between(0, 20), Medium, ClusterWide)
        .applied("The SQS attribute ReceiveMessageWaitTimeSeconds."),
    row("ottla.sqs.tags", Kind::String, "", ANY, Medium, ClusterWide)
        .applied("The queue's SQS tags, in the form team=shop&stage=test."),
    row("ottla.sqs.throughput.limit", Kind::String, "perQueue", Valid::OneOf(&["perQueue", "perMessageGroupId"]), Medium, ClusterWide)
        .applied("The SQS attribute FifoThroughputLimit, which limits nothing."),
    row("ottla.sqs.visibility.timeout.seconds", Kind::Int, "-1", between(-1, 43_200), Medium, ClusterWide)
        .applied("The SQS attribute VisibilityTimeout; -1 uses share.record.lock.duration.ms."),
    row("share.assignment.interval.ms", Kind::Int, "1000", at_least(0), Medium, ClusterWide)
        .applied("Minimum interval between assignment computations for a share group."),
    row("share.auto.offset.reset", Kind::String, "latest", ANY, Medium, ClusterWide)
        .applied("Where a share group starts in a topic: latest, earliest, or by_duration:PnDTnHnMnS."),
    row("share.delivery.count.limit", Kind::Int, "5", between(1, 32_767), Medium, ClusterWide)
        .applied("Number of deliveries after which a share group gives a record up; 32767 means never. A declared queue has 36."),
    row("share.heartbeat.interval.ms", Kind::Int, "5000", at_least(1), Medium, ClusterWide)
        .applied("Heartbeat interval that the coordinator sets for share group members."),
    row(
        "share.isolation.level",
        Kind::String,
        "read_uncommitted",
        Valid::OneOf(&["read_committed", "read_uncommitted"]),
        Medium,
        ClusterWide,
    )
    .applied("Whether a share group receives the records of open and aborted transactions."),
    row("share.partition.max.record.locks", Kind::Int, "2000", between(100, 10000), Medium, ClusterWide)
        .applied("Maximum number of records that a share group has in flight in one partition."),
    row("share.record.lock.duration.ms", Kind::Int, "30000", between(1000, 43_200_000), Medium, ClusterWide)
        .applied("Time that a share consumer has to acknowledge a record or renew its lock."),
    row("share.renew.acknowledge.enable", Kind::Boolean, "true", ANY, Medium, ClusterWide)
        .applied("Whether share consumers may renew their locks."),
    row("share.session.timeout.ms", Kind::Int, "45000", at_least(1), Medium, ClusterWide)
        .applied("Time without a heartbeat after which a share group member is removed."),
    row("streams.assignment.interval.ms", Kind::Int, "1000", at_least(0), Medium, ClusterWide)
        .not_implemented(STREAMS),
    row("streams.heartbeat.interval.ms", Kind::Int, "5000", at_least(1), Medium, ClusterWide)
        .not_implemented(STREAMS),
    row("streams.initial.rebalance.delay.ms", Kind::Int, "3000", at_least(0), Medium, ClusterWide)
        .not_implemented(STREAMS),
    row("streams.num.standby.replicas", Kind::Int, "0", at_least(0), Medium, ClusterWide)
        .not_implemented(STREAMS),
    row("streams.session.timeout.ms", Kind::Int, "45000", at_least(1), Medium, ClusterWide)
        .not_implemented(STREAMS),
];
