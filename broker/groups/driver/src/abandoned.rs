//! Deletes the oldest abandoned groups of all shards, once other uses have taken their memory.

use super::GroupCoordinator;
use ottla_groups_core::coordinator::{AbandonedGroup, oldest_groups};
use ottla_metadata::diagnostics::{Examples, quote};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
/// A round frees at least this fraction of the memory limit, because it scans all offsets.
const LEAST_DIVISOR: usize = 2_048;
/// Bounds the tombstones that are held at a time, and the time for which a shard is locked.
const GROUPS_PER_WRITE: usize = 128;
const DAY_MS: i64 = 86_400_000;

impl GroupCoordinator {
    /// Runs until the task is aborted.
    pub async fn make_room(self: Arc<Self>) {
        let ledger = &self.context.config.memory.ledger;
        loop {
            ottla_runtime::beat::sleep(INTERVAL).await;
            if ledger.abandoned_excess_bytes() == 0 {
                continue;
            }
            // Listing also replaces the shards' reservations, which can exceed the real size.
            let mut abandoned = Vec::new();
            for shard in self.leased_shards() {
                shard.list_abandoned(&mut abandoned).await;
            }
            let excess_bytes = ledger.abandoned_excess_bytes();
            if excess_bytes > 0 {
                let bytes = excess_bytes.max(ledger.limit_bytes() / LEAST_DIVISOR);
                let deleted = self.delete_abandoned(oldest_groups(abandoned, bytes)).await;
                self.report_deleted(deleted);
            }
        }
    }

    /// Returns the groups that were deleted.
    async fn delete_abandoned(&self, groups: Vec<AbandonedGroup>) -> Vec<AbandonedGroup> {
        let image = self.context.metadata.image();
        let mut by_shard = BTreeMap::new();
        for group in groups {
            if let Ok(shard) = self.shard_of(&image, &group.id) {
                let (_, groups) = by_shard.entry(shard.replica().id.partition).or_insert((shard, Vec::new()));
                groups.push(group);
            }
        }
        let mut deleted = Vec::new();
        for (shard, groups) in by_shard.into_values() {
            for some in groups.chunks(GROUPS_PER_WRITE) {
                // A partition that cannot be written refuses new groups too. The next round tries again.
                let Ok(done) = shard.give_way(some).await else { break };
                self.evictions.fetch_add(done.len() as u64, Relaxed);
                deleted.extend(done);
            }
            shard.measure_memory().await;
        }
        deleted
    }

    fn report_deleted(&self, mut deleted: Vec<AbandonedGroup>) {
        deleted.sort_unstable();
        let Some(newest) = deleted.last() else { return };
        let retention_ms = self.settings.load().broker.offsets_retention_ms;
        let unused_days = (self.context.clock.wall_ms() - newest.since_ms + retention_ms) / DAY_MS;
        let names: Examples = deleted.iter().map(|group| quote(&group.id)).collect();
        tracing::warn!(
            groups = deleted.len(),
            unused_days,
            "deleted the oldest abandoned groups with their offsets, because memory is short: {names}; \
             raise the brokers' memory limit to keep more of them"
        );
        for group in &deleted {
            tracing::debug!(group = quote(&group.id), "an abandoned group was deleted");
        }
    }
}
