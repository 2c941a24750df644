//! Replication quotas (KIP-73) as token buckets.
//!
//! A bucket holds one second's worth of bytes. One response may overdraw it; throttled traffic then pauses
//! until the debt is repaid, so the rate holds on average.

use super::move_quota::{MoveQuota, SharedBudget};
use ottla_types::BrokerId;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::time::Duration;

/// Kafka's default for the `*.throttled.rate` settings.
pub const UNLIMITED: u64 = i64::MAX as u64;

/// A parsed `leader.replication.throttled.replicas` or `follower.replication.throttled.replicas` value.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum ThrottledReplicas {
    #[default]
    Nothing,
    Everything,
    /// A list of `partition:broker` pairs.
    Replicas(BTreeSet<(i32, BrokerId)>),
}

impl ThrottledReplicas {
    /// Skips malformed entries; the value was validated when it was set.
    pub fn parse(value: &str) -> Self {
        if value.trim() == "*" {
            return Self::Everything;
        }
        let pair = |element: &str| {
            let (partition, broker) = element.trim().split_once(':')?;
            Some((partition.trim().parse().ok()?, BrokerId(broker.trim().parse().ok()?)))
        };
        let replicas: BTreeSet<_> = value.split(',').filter_map(pair).collect();
        if replicas.is_empty() { Self::Nothing } else { Self::Replicas(replicas) }
    }

    pub fn contains(&self, partition: i32, broker: BrokerId) -> bool {
        match self {
            Self::Nothing => false,
            Self::Everything => true,
            Self::Replicas(replicas) => replicas.contains(&(partition, broker)),
        }
    }
}

/// How the replication quotas apply to a partition in a follower's fetch. By default, none does.
#[derive(Debug, Default)]
pub struct Throttle {
    /// The bytes read count against the leader replication quota.
    pub is_counted: bool,
    /// The bytes read count against this budget of a planned move.
    pub move_budget: Option<SharedBudget>,
    /// One of the two is used up, so the partition is skipped.
    pub is_exceeded: bool,
}

/// A thread-safe byte rate limit, unlimited by default.
#[derive(Debug)]
pub struct Quota(Mutex<Bucket>);

#[derive(Debug)]
struct Bucket {
    bytes_per_s: u64,
    left_bytes: i64,
    at_ms: u64,
}

impl Default for Quota {
    fn default() -> Self {
        Self(Mutex::new(Bucket { bytes_per_s: UNLIMITED, left_bytes: i64::MAX, at_ms: 0 }))
    }
}

impl Bucket {
    fn fill(&mut self, now_ms: u64) {
        let most = i64::try_from(self.bytes_per_s).unwrap_or(i64::MAX);
        let passed_ms = now_ms.saturating_sub(self.at_ms);
        let more = u128::from(self.bytes_per_s) * u128::from(passed_ms) / 1_000;
        if more > 0 {
            self.left_bytes =
                self.left_bytes.saturating_add(i64::try_from(more).unwrap_or(i64::MAX)).min(most);
            self.at_ms = now_ms;
        }
    }
}

impl Quota {
    /// Sets the rate. A changed rate starts with a full bucket.
    pub fn set(&self, now_ms: u64, bytes_per_s: u64) {
        let mut bucket = self.0.lock();
        if bucket.bytes_per_s != bytes_per_s {
            let left_bytes = i64::try_from(bytes_per_s).unwrap_or(i64::MAX);
            *bucket = Bucket { bytes_per_s, left_bytes, at_ms: now_ms };
        }
    }

    /// Charges transferred bytes to the bucket.
    pub fn record(&self, now_ms: u64, bytes: u64) {
        let mut bucket = self.0.lock();
        if bucket.bytes_per_s < UNLIMITED {
            bucket.fill(now_ms);
            bucket.left_bytes = bucket.left_bytes.saturating_sub(i64::try_from(bytes).unwrap_or(i64::MAX));
        }
    }

    /// How long traffic must pause, or `None` if it is within the quota.
    pub fn wait(&self, now_ms: u64) -> Option<Duration> {
        let mut bucket = self.0.lock();
        if bucket.bytes_per_s >= UNLIMITED {
            return None;
        }
        bucket.fill(now_ms);
        if bucket.left_bytes > 0 {
            return None;
        }
        let missing = u128::from((1 - bucket.left_bytes).unsigned_abs());
        let ms = (missing * 1_000).div_ceil(u128::from(bucket.bytes_per_s.max(1)));
        Some(Duration::from_millis(u64::try_from(ms).unwrap_or(u64::MAX)))
    }
}

/// The broker-wide replication quotas.
#[derive(Debug, Default)]
pub struct Quotas {
    pub leader: Quota,
    pub follower: Quota,
    /// Limits copying between log directories (`replica.alter.log.dirs.io.max.bytes.per.second`).
    pub between_dirs: Quota,
    pub mirrors: Quota,
    pub moves: MoveQuota,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_holds_on_average_and_one_answer_may_overdraw_it() {
        let quota = Quota::default();
        quota.record(0, 1 << 40);
        assert_eq!(quota.wait(0), None);
        quota.set(0, 1_000);
        assert_eq!(quota.wait(0), None);
        quota.record(0, 3_000);
        assert_eq!(quota.wait(0), Some(Duration::from_millis(2_001)));
        assert_eq!(quota.wait(2_000), Some(Duration::from_millis(1)));
        assert_eq!(quota.wait(2_001), None);
        quota.set(2_001, UNLIMITED);
        quota.record(2_001, 1 << 40);
        assert_eq!(quota.wait(2_001), None);
    }

    #[test]
    fn a_zero_rate_blocks_all_traffic() {
        let quota = Quota::default();
        quota.set(0, 0);
        assert!(quota.wait(1_000_000).is_some());
    }

    #[test]
    fn the_settings_name_replicas_or_all() {
        let some = ThrottledReplicas::parse("0:1, 3:2");
        assert!(some.contains(0, BrokerId(1)) && some.contains(3, BrokerId(2)));
        assert!(!some.contains(0, BrokerId(2)));
        assert!(ThrottledReplicas::parse("*").contains(9, BrokerId(9)));
        assert_eq!(ThrottledReplicas::parse(""), ThrottledReplicas::Nothing);
    }
}
