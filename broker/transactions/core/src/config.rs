//! The settings of the transaction coordinator, with Kafka's defaults.

/// Settings that are fixed while a broker runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Config {
    /// The value of `transaction.max.timeout.ms`.
    pub max_timeout_ms: i32,
    /// The value of `transactional.id.expiration.ms`.
    pub id_expiration_ms: i64,
    /// The value of `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub expiration_interval_ms: u64,
    /// How long a request waits for the previous transaction to complete before it fails with
    /// `CONCURRENT_TRANSACTIONS` (`add.partitions.to.txn.retry.backoff.max.ms`).
    pub completion_wait_ms: u64,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_timeout_ms: 900_000,
            id_expiration_ms: 604_800_000,
            expiration_interval_ms: 3_600_000,
            completion_wait_ms: 100,
        }
    }
}
