//! Turns the share group of a run into a declared job queue.

use super::{Operation, RetentionLimits, Scenario, WORKLOAD_END_MS};
use crate::system::now_ms;
use rand::{random_bool, random_range};
use std::ops::Range;

#[derive(Debug, Clone)]
pub struct JobQueue {
    pub prefetch: usize,
    pub is_ordered: bool,
    pub max_in_flight: Option<usize>,
    /// An administrator changes single jobs. The pure model then checks the counts and the order, which the history
    /// cannot derive.
    pub is_managed: bool,
    /// Faults and administrative changes begin at this time, because some promises need a calm cluster.
    pub first_fault_ms: u64,
    /// No worker runs during these times. The first begins before the faults, and the second after them.
    pub absences_ms: [Range<u64>; 2],
}

impl Scenario {
    pub fn are_workers_absent(&self) -> bool {
        self.jobs.iter().flat_map(|jobs| &jobs.absences_ms).any(|absence| absence.contains(&now_ms()))
    }

    pub fn has_managed_jobs(&self) -> bool {
        self.jobs.as_ref().is_some_and(|jobs| jobs.is_managed)
    }

    pub(super) fn declare_job_queue(&mut self) {
        let first_fault_ms = random_range(11_000..16_000);
        self.jobs = Some(JobQueue {
            prefetch: random_range(1..=4),
            is_ordered: random_bool(0.5),
            max_in_flight: random_bool(0.4).then(|| random_range(2..=5)),
            is_managed: false,
            first_fault_ms,
            absences_ms: [
                first_fault_ms - 2_500..first_fault_ms + random_range(0..3_000),
                WORKLOAD_END_MS - 2_000..WORKLOAD_END_MS + 3_500,
            ],
        });
        if random_bool(0.35) {
            // The queue reads the trimmed topic, to which no transaction writes. A delay must not exceed its retention.
            let ms = random_range(7_500..12_000);
            self.retention = Some(RetentionLimits::new(ms, random_range(3_000..12_000)));
            self.operations.push(Operation::DeleteRecords);
            self.has_transactions = false;
            self.partitions = 1;
        } else {
            // Nearly every job takes a request and a write of its own.
            self.producers[0].max_pause_ms *= 3;
            self.partitions = 3;
            self.jobs.iter_mut().for_each(|jobs| jobs.is_managed = random_bool(0.5));
        }
    }
}
