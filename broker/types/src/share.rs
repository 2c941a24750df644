//! The names and counts of share groups that brokers and tools have in common.

use serde::{Deserialize, Serialize};

/// The group setting that names the dead-letter topic (KIP-1191).
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
/// The group setting with which dead letters contain their records.
pub const DEAD_LETTER_COPY: &str = "errors.deadletterqueue.copy.record.enable";
/// The topic setting that admits dead letters.
pub const ACCEPTS_DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";
/// A dead letter has the headers `topic`, `partition`, `offset`, `group`, `delivery.count` and `message` with this
/// prefix.
pub const DEAD_LETTER_HEADER_PREFIX: &str = "__dlq.errors.";

/// The unfinished records of a share-partition by state, and its dead letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RecordCounts {
    /// Includes the offsets that no fetch has examined yet.
    pub available: i64,
    pub in_flight: i64,
    /// These records wait for their first delivery or for a retry.
    pub delayed: i64,
    /// These records wait until their dead letter is written.
    pub archiving: i64,
    /// The records that were rejected, ran out of deliveries or expired since the last offset reset.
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
