//! Selects the next log to clean.

use super::stats::ScanSummary;
use super::{Candidate, Cleaner, Job, State};
use crate::replicas::{Partition, Topic};
use ottla_storage::compaction::LogToClean;
use ottla_types::{TopicIdPartition, fail_point};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Cleaner {
    /// Claims the most urgent log that is due, and updates the gauges over all compacted logs.
    pub(super) fn next_job(self: &Arc<Self>) -> Option<Job> {
        if self.is_stopping() {
            return None;
        }
        let mut state = self.state.lock();
        let now_ms = self.clock.now_ms();
        state.retry_at_ms.retain(|_, until| *until > now_ms);
        let mut hosted = BTreeSet::new();
        let mut scan = ScanSummary::default();
        let mut best: Option<Candidate> = None;
        for topic in self.replicas.topics() {
            let settings = topic.settings.load();
            if !settings.log.compact || settings.is_cleanup_paused {
                continue;
            }
            for partition in topic.partitions() {
                hosted.insert(partition.id);
                if partition.is_hung() {
                    continue;
                }
                let Some(candidate) = self.examine(partition, &state) else { continue };
                scan.max_dirty_ratio = scan.max_dirty_ratio.max(candidate.cleanable.dirty_ratio());
                scan.max_overdue_ms = scan.max_overdue_ms.max(candidate.cleanable.overdue_ms);
                let better =
                    best.as_ref().is_none_or(|best| candidate.cleanable.urgency(&best.cleanable).is_gt());
                if better && is_due(&topic, &candidate.cleanable) {
                    best = Some(candidate);
                }
            }
        }
        state.uncleanable.retain(|id, _| hosted.contains(id));
        scan.uncleanable_logs = state.uncleanable.len();
        scan.uncleanable_bytes = state.uncleanable.values().sum();
        self.stats.record_scan(scan);
        let best = best?;
        state.busy.insert(best.partition.id);
        Some(Job { cleaner: self.clone(), candidate: best })
    }

    /// Returns `None` if the log is being cleaned, backing off, uncleanable, offline or an unconfirmed copy.
    fn examine(&self, partition: Arc<Partition>, state: &State) -> Option<Candidate> {
        let is_excluded = |id: &TopicIdPartition| {
            state.busy.contains(id)
                || state.retry_at_ms.contains_key(id)
                || state.uncleanable.contains_key(id)
        };
        if is_excluded(&partition.id) {
            return None;
        }
        let (log, high_watermark, replicated_offset) = {
            let guard = partition.lock();
            (guard.log.clone().ok()?, guard.compaction_limit()?, guard.replicated_offset())
        };
        let name = log.lock().partition().clone();
        let replicated_offset = self.dirs.replicated_offset(&name, replicated_offset);
        fail_point!("drop-unreplicated-tombstones", let replicated_offset = high_watermark);
        fail_point!("compact-uncommitted", let high_watermark = log.lock().log_end_offset());
        let cleanable = ottla_storage::cache_only::retry(|| {
            log.lock().log_to_clean(high_watermark, self.clock.wall_ms())
        })
        .ok()?;
        Some(Candidate { partition, log, cleanable, high_watermark, replicated_offset })
    }
}

fn is_due(topic: &Topic, cleanable: &LogToClean) -> bool {
    cleanable.is_due(topic.settings.load().log.min_cleanable_ratio)
}
