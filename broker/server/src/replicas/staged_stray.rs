//! The copy of a tiered follower's log that is about to be discarded, although the bucket may lack its records.

use super::{Partition, Replicas};
use ottla_storage::SetAsidePlan;
use ottla_types::Offset;
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

/// The copy shares files with the log. If the log stays after all, dropping this therefore removes the copy.
#[derive(Debug)]
pub struct StagedStray {
    /// `None` once the copy is kept.
    plan: Option<SetAsidePlan>,
    offsets: Range<Offset>,
}

impl StagedStray {
    /// `plan` must have run.
    pub const fn new(plan: SetAsidePlan, offsets: Range<Offset>) -> Self {
        Self { plan: Some(plan), offsets }
    }

    /// Must precede the discarding of the log.
    pub fn keep(mut self, replica: &Partition, replicas: &Replicas) {
        let plan = self.plan.take().expect("a copy is kept once");
        let offsets = &self.offsets;
        replicas.records_set_aside.fetch_add(offsets.start.abs_diff(offsets.end), Relaxed);
        let reason = "the bucket may lack them";
        let path = plan.path().display();
        tracing::error!(%replica, ?offsets, reason, %path, "committed records were set aside as a stray log");
    }
}

impl Drop for StagedStray {
    fn drop(&mut self) {
        if let Some(plan) = &self.plan {
            plan.discard();
        }
    }
}
