//! On a calm cluster, no job stays due for long while a worker is idle.

use super::{LOCK_MS, backlog};
use crate::history::History;
use crate::scenario::JobQueue;
use crate::system::now_ms;
use ottla_types::{Offset, TopicIdPartition};
use std::collections::BTreeMap;

/// A worker that has held nothing for this long is not just between two jobs.
const MIN_IDLE_MS: u64 = 200;
/// A new member has to join first, and a job may be locked for a session that was replaced.
const MAX_WAIT_MS: u64 = LOCK_MS + 1_000;
/// The coordinator keeps the permits of a crashed broker for ten seconds, which reach this far into the calm.
const LOST_PERMITS_MS: u64 = 7_000;

#[derive(Debug, Default)]
pub struct Idleness {
    /// Since when each job has been due beside an idle worker in every sample.
    waiting_since_ms: BTreeMap<(TopicIdPartition, Offset), u64>,
}

impl Idleness {
    pub fn sample(&mut self, history: &History, queue: &JobQueue, partitions: &[TopicIdPartition]) {
        let earlier = std::mem::take(&mut self.waiting_since_ms);
        if !could_start_job(history, queue) {
            return;
        }
        for &id in partitions {
            let Some(partition) = history.partitions.get(&id) else { continue };
            let Some(leader) = partition.leaders.values().last() else { continue };
            let wall_ms = history.clocks[leader].wall_ms();
            for job in backlog::jobs(partition, queue.is_ordered) {
                let key = (id, job.offset);
                if !job.is_due(wall_ms) || history.workers.held().any(|held| (held.id, held.offset) == key) {
                    continue;
                }
                // Under a limit, workers rightly idle while the partition delivers its other jobs.
                let delivered_ms = if queue.max_in_flight.is_some() {
                    partition.queue.delivered_ms
                } else {
                    partition.queue.attempts.get(&job.offset).map_or(0, |last| last.delivery.received_ms)
                };
                let since_ms = earlier.get(&key).map_or(now_ms(), |since_ms| delivered_ms.max(*since_ms));
                assert!(
                    now_ms() - since_ms <= MAX_WAIT_MS,
                    "workers have idled since {since_ms} ms beside {job:?} of {}",
                    history.name(id)
                );
                self.waiting_since_ms.insert(key, since_ms);
            }
        }
    }
}

fn could_start_job(history: &History, queue: &JobQueue) -> bool {
    let may_lack_permits = queue.max_in_flight.is_some() && history.calm.follows_faults;
    let needed_calm_ms = if may_lack_permits { LOST_PERMITS_MS } else { 0 };
    history.calm.has_lasted_since(now_ms().saturating_sub(needed_calm_ms))
        && history.workers.longest_idle_ms() >= MIN_IDLE_MS
        && queue.max_in_flight.is_none_or(|limit| history.workers.held().count() < limit)
}
