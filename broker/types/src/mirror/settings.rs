//! Decides which topic settings a mirror copies.

use crate::settings::{PLACEMENT_RACKS, topic, unkept_promise};

/// The topic setting with which a promotion fences an Ottla source.
pub const READ_ONLY: &str = "ottla.read.only";

/// These decide when the start of a log is deleted.
pub const RETENTION: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];

/// These decide which records a topic accepts and keeps, so they are copied even if a broker default sets them.
const EFFECTIVE: [&str; 11] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

/// These describe the replicas and the bucket of one cluster.
const LOCAL: [&str; 8] = [
    "follower.replication.throttled.replicas",
    "leader.replication.throttled.replicas",
    "min.insync.replicas",
    PLACEMENT_RACKS,
    READ_ONLY,
    "remote.log.copy.disable",
    "remote.log.delete.on.disable",
    "unclean.leader.election.enable",
];

/// Returns whether a setting of the source is copied, or the reason why it should be and cannot.
pub fn is_copied(key: &str, value: &str, is_override: bool) -> Result<bool, String> {
    let disables_tiering = key == crate::tier::ENABLE && !value.trim().eq_ignore_ascii_case("true");
    if LOCAL.contains(&key) || disables_tiering || !(is_override || EFFECTIVE.contains(&key)) {
        return Ok(false);
    }
    let setting = topic::lookup(key).ok_or("Ottla has no such setting")?;
    let violation = setting.violation(value).map(|reason| format!("it {reason}"));
    violation.or(unkept_promise(key, value).map(str::to_owned)).map_or(Ok(true), Err)
}

/// True for a limit of segments that differs from Kafka's default. Retention and compaction work on whole segments,
/// so a copy with larger ones would need more space than its source.
#[must_use]
pub fn is_custom_segment_limit(key: &str, value: &str) -> bool {
    matches!(key, "segment.bytes" | "segment.ms")
        && topic::lookup(key).is_some_and(|it| it.default != Some(value))
}
