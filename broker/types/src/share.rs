//! The names and counts of share groups that brokers and tools have in common.

use serde::{Deserialize, Serialize};

/// The group setting that names the dead-letter topic (KIP-1191).
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
/// The group setting that names the queue whose jobs the dead letters are, as an SQS redrive policy does.
pub const DEAD_LETTER_QUEUE: &str = "ottla.sqs.dead.letter.queue";
/// The group setting that takes the place of [`LOCK_DURATION`] for SQS workers.
pub const VISIBILITY_TIMEOUT: &str = "ottla.sqs.visibility.timeout.seconds";
/// The group setting with which dead letters contain their records.
pub const DEAD_LETTER_COPY: &str = "errors.deadletterqueue.copy.record.enable";
/// The topic setting that admits dead letters.
pub const ACCEPTS_DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";
/// A dead letter has the headers `topic`, `partition`, `offset`, `group`, `delivery.count` and `message` with this
/// prefix.
pub const DEAD_LETTER_HEADER_PREFIX: &str = "__dlq.errors.";
/// A letter for a range of removed records also has this header after the prefix, and [`RANGE_COUNT_HEADER`].
pub const RANGE_LAST_OFFSET_HEADER: &str = "last.offset";
pub const RANGE_COUNT_HEADER: &str = "record.count";
/// A letter has this header after the prefix if more is known about the failure than Kafka's message says.
pub const REASON_HEADER: &str = "reason";
/// 0.5.0 stored the progress of a share group's redrives in a consumer group, whose id has this suffix.
pub const REDRIVE_GROUP_SUFFIX: &str = ".redrive";

/// The group setting that declares a queue, which then subscribes to these topics without any member.
pub const TOPICS: &str = "ottla.share.topics";
/// The group setting for the rules of a job queue where they contradict Kafka's, such as late acknowledgements.
pub const JOB_RULES: &str = "ottla.share.job.rules.enable";
/// The group setting that limits the records that one member holds.
pub const PREFETCH: &str = "ottla.share.member.max.records";
/// The group setting that limits the locked records of a group in the whole cluster.
pub const MAX_IN_FLIGHT: &str = "ottla.share.max.in.flight";
pub const PAUSED: &str = "ottla.share.paused";
pub const KEY_ORDER: &str = "ottla.share.key.order.enable";
pub const FILTER: &str = "ottla.share.filter";
pub const LOCK_DURATION: &str = "share.record.lock.duration.ms";
pub const BACKOFF: &str = "ottla.share.retry.backoff.ms";
pub const MAX_BACKOFF: &str = "ottla.share.retry.backoff.max.ms";
pub const DELIVERY_LIMIT: &str = "share.delivery.count.limit";
/// The [`DELIVERY_LIMIT`] that is never reached.
pub const UNLIMITED_DELIVERIES: i16 = i16::MAX;
/// The default [`DELIVERY_LIMIT`] of a declared queue. With its default backoff, the retries last for a day.
pub const QUEUE_DELIVERY_LIMIT: &str = "36";
/// The topic setting that keeps records until all share groups have finished them, up to a size. Without it, only
/// declared queues keep records, and without a limit.
pub const UNFINISHED_BYTES: &str = "ottla.retention.unfinished.bytes";
/// The topic setting with which a record's header `ottla-group` names the only one of its queues that gets it.
pub const GROUP_HEADER_ENABLE: &str = "ottla.delivery.group.enable";

/// The settings of a newly declared queue, besides [`TOPICS`] and [`DEAD_LETTER_TOPIC`].
pub const QUEUE_DEFAULTS: [(&str, &str); 8] = [
    (JOB_RULES, "true"),
    (PREFETCH, "1"),
    (DEAD_LETTER_COPY, "true"),
    ("ottla.share.expired.dead.letter.enable", "true"),
    (BACKOFF, "1000"),
    ("share.auto.offset.reset", "earliest"),
    ("share.isolation.level", "read_committed"),
    (LOCK_DURATION, "300000"),
];
/// The setting of a topic that is created for a queue.
pub const QUEUE_TOPIC_DEFAULT: (&str, &str) = ("ottla.delivery.max.delay.ms", "604800000");

/// The consumer group that says how far 0.5.0 has redriven the dead letters of `group`.
#[must_use]
pub fn redrive_group(group: &str) -> String {
    format!("{group}{REDRIVE_GROUP_SUFFIX}")
}

/// The names in a value of [`TOPICS`].
pub fn topic_names(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|name| !name.is_empty())
}

/// The unfinished records of a share-partition by state, and its dead letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RecordCounts {
    /// Includes the records that wait for a pause, a limit or their key. See [`DueJobs`].
    pub available: i64,
    pub in_flight: i64,
    /// These records wait for their first delivery or for a retry.
    pub delayed: i64,
    /// These records wait until their dead letter is written.
    pub archiving: i64,
    /// The records that were rejected, ran out of deliveries, expired or were removed since the last offset reset.
    pub dead: i64,
}

impl RecordCounts {
    /// The tag of these counts, as JSON, in a partition of a DescribeShareGroupOffsets response.
    pub const TAG: i32 = 10_000;

    #[must_use]
    pub const fn lag(&self) -> i64 {
        self.available + self.in_flight + self.delayed + self.archiving
    }

    pub const fn add(&mut self, other: &Self) {
        self.available += other.available;
        self.in_flight += other.in_flight;
        self.delayed += other.delayed;
        self.archiving += other.archiving;
        self.dead += other.dead;
    }
}

/// The part of a share-partition's available records that a worker could start now.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct DueJobs {
    /// This is 0 during a pause. [`QueueStatus::due`] applies the group's limit.
    pub due: i64,
    /// The records that wait for an earlier one of their key.
    pub behind_key: i64,
    /// The time since the oldest due record was produced or its delay ended, or 0 if none is due.
    pub oldest_age_ms: Option<i64>,
    /// The leader has not read all of the backlog, and counts each unread offset as available and due.
    pub is_estimate: bool,
    /// The start offset at the subscription or the last reset. State from 0.4.0 lacks it.
    pub initial_offset: Option<i64>,
    /// The limit of the broker that keeps the share-partition from delivering further records.
    pub obstacle: Option<String>,
    /// The records that the group's filter has skipped since the last offset reset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub filtered: Option<i64>,
    /// The dead jobs that nobody has retried or discarded. Without dead letters, these are all that were given up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead: Option<i64>,
    /// An SQS worker holds a job, or has lately asked for one. Such workers are no members of the group.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_polled: bool,
}

impl DueJobs {
    /// The tag of this value, as JSON, in a partition of a DescribeShareGroupOffsets response.
    pub const TAG: i32 = 10_001;
}

/// The settings that decide whether a share group can work, as its coordinator sees them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct QueueStatus {
    /// The declared topics. Those that the caller may not describe are left out.
    pub topics: Vec<String>,
    /// The declared topics that do not exist.
    pub missing_topics: Vec<String>,
    pub is_paused: bool,
    pub max_in_flight: Option<i64>,
    pub dead_letter_topic: Option<String>,
    /// The reason why letters cannot be written to that topic.
    pub dead_letter_problem: Option<String>,
}

impl QueueStatus {
    /// The tag of this value, as JSON, in a group of a DescribeShareGroupOffsets response, even an unknown group.
    pub const TAG: i32 = 10_000;

    /// The due jobs of the group, given the sums over its partitions.
    #[must_use]
    pub fn due(&self, due_in_partitions: i64, in_flight: i64) -> i64 {
        let room = self.max_in_flight.map_or(i64::MAX, |limit| (limit - in_flight).max(0));
        due_in_partitions.min(room)
    }
}

/// The offset of the first dead letter that a group still needs, in each partition of its dead-letter topic.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LetterStarts {
    pub topic: String,
    /// The index is the partition. `None` stands for a coordinator that has not answered.
    pub offsets: Vec<Option<crate::Offset>>,
}

impl LetterStarts {
    /// The tag of this value, as JSON, in a group of a DescribeShareGroupOffsets response for all topics.
    pub const TAG: i32 = 10_001;
    /// The metadata that tells such an offset from the group's other start offsets while a mirror copies them.
    pub const MARK: &str = "dead letters";
}

/// The start offset until the partition's leader has applied `share.auto.offset.reset`.
pub const UNRESOLVED: crate::Offset = -1;
