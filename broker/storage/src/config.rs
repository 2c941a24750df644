//! The resolved topic configuration of a log, with Kafka's semantics and defaults.

use ottla_records::TimestampType;

/// Shared by all logs of a topic and replaced as a whole by [`crate::Log::set_config`].
#[derive(Debug, Clone, PartialEq)]
pub struct LogConfig {
    /// `segment.bytes`: the log rolls before a segment would exceed this size.
    pub segment_bytes: u64,
    /// `segment.ms`: the log rolls when the active segment spans this much time.
    pub segment_ms: i64,
    /// `segment.jitter.ms`: upper bound of the per-segment amount subtracted from `segment_ms`.
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`: the log rolls when an index reaches this size.
    pub segment_index_bytes: u32,
    /// `index.interval.bytes`: approximate distance between index entries.
    pub index_interval_bytes: u32,
    /// `retention.ms`, or -1 for no limit.
    pub retention_ms: i64,
    /// `ottla.retention.arrival.enable`; see [`crate::Log::arrival_before`].
    pub counts_arrival: bool,
    /// `retention.bytes`, or -1 for no limit.
    pub retention_bytes: i64,
    /// `ottla.retention.unfinished.bytes`; see [`crate::Log::cleanup_limit`].
    pub unfinished_bytes: u64,
    /// True if `cleanup.policy` includes `delete`.
    pub delete: bool,
    /// True if `cleanup.policy` includes `compact`.
    pub compact: bool,
    /// `delete.retention.ms`: how long a tombstone is retained after it was first cleaned.
    pub delete_retention_ms: i64,
    /// `min.compaction.lag.ms`: the minimum time that a record remains uncompacted.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`: the maximum time that a record remains ineligible for compaction.
    pub max_compaction_lag_ms: i64,
    /// `min.cleanable.dirty.ratio`: the dirty fraction above which the log is compacted.
    pub min_cleanable_ratio: f64,
    /// `file.delete.delay.ms`: the delay between deleting a segment and unlinking its files.
    pub file_delete_delay_ms: i64,
    /// `flush.messages`: the number of unflushed records that triggers a sync.
    pub flush_messages: u64,
    /// `flush.ms`: the age of the oldest unflushed record that triggers a sync.
    pub flush_ms: u64,
    pub timestamp_type: TimestampType,
    /// The broker setting `producer.id.expiration.ms`.
    pub producer_expiration_ms: i64,
}

impl LogConfig {
    /// The effective `segment.ms`. The active segment is never compacted, so the maximum compaction lag caps
    /// it.
    #[must_use]
    pub fn roll_ms(&self) -> i64 {
        match self.max_compaction_lag_ms {
            lag if self.compact && lag > 0 => self.segment_ms.min(lag),
            _ => self.segment_ms,
        }
    }
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3_600 * 1_000,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4_096,
            retention_ms: 7 * 24 * 3_600 * 1_000,
            counts_arrival: false,
            retention_bytes: -1,
            unfinished_bytes: 0,
            delete: true,
            compact: false,
            delete_retention_ms: 24 * 3_600 * 1_000,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            min_cleanable_ratio: 0.5,
            file_delete_delay_ms: 60_000,
            flush_messages: u64::MAX,
            flush_ms: u64::MAX,
            timestamp_type: TimestampType::CreateTime,
            producer_expiration_ms: 24 * 3_600 * 1_000,
        }
    }
}
