//! Decides when the plans take their next step, and lowers their rates while followers fall behind.

use super::update_plan;
use crate::Draft;
use ottla_metadata::Image;
use ottla_types::move_plan::MovePlanState;

/// The delay between a change of the metadata and the next step, which lets one step serve many changes.
const STEP_DELAY_MS: u64 = 20;
/// A step reads all pending moves, so large plans take fewer steps.
const PENDING_MOVES_PER_DELAY_MS: u64 = 100;
/// Disk space is not in the metadata, so waiting plans also take steps without a change.
const IDLE_STEP_MS: u64 = 2_000;
const MAX_HALVINGS: u32 = 4;
/// One overload shrinks many ISRs, which count as one event within this time.
const HALVING_INTERVAL_MS: u64 = 5_000;
/// The time without a shrinking ISR after which one halving is undone.
const RECOVERY_INTERVAL_MS: u64 = 60_000;

/// The executor's timers, in monotonic milliseconds. A new controller restarts them.
#[derive(Debug)]
pub(crate) struct Pace {
    step_at_ms: Option<u64>,
    halve_from_ms: u64,
    recover_at_ms: u64,
}

impl Pace {
    pub fn new(now_ms: u64, image: &Image) -> Self {
        let mut pace =
            Self { step_at_ms: None, halve_from_ms: now_ms, recover_at_ms: now_ms + RECOVERY_INTERVAL_MS };
        pace.observe(now_ms, image, true);
        pace
    }

    pub const fn poll_timeout(&self) -> Option<u64> {
        self.step_at_ms
    }

    /// Schedules a step while any plan is unfinished.
    pub fn observe(&mut self, now_ms: u64, image: &Image, has_changed: bool) {
        let pending = image.unfinished_plans().map(|plan| plan.pending.len() as u64).reduce(|a, b| a + b);
        self.step_at_ms = pending.map(|pending| {
            let delay_ms = if has_changed { STEP_DELAY_MS } else { IDLE_STEP_MS };
            (now_ms + delay_ms + pending / PENDING_MOVES_PER_DELAY_MS)
                .min(self.step_at_ms.unwrap_or(u64::MAX))
        });
    }

    pub(super) fn take_step(&mut self, now_ms: u64) -> bool {
        self.step_at_ms.take_if(|at_ms| now_ms >= *at_ms).is_some()
    }

    /// Halves the rates of the plans that are copying, because a leader has dropped a follower from an ISR.
    pub fn slow_down(&mut self, now_ms: u64, draft: &mut Draft) {
        self.recover_at_ms = now_ms + RECOVERY_INTERVAL_MS;
        if now_ms < self.halve_from_ms {
            return;
        }
        for plan in draft.image.clone().unfinished_plans() {
            if plan.state == MovePlanState::Running && !plan.moving.is_empty() {
                self.halve_from_ms = now_ms + HALVING_INTERVAL_MS;
                update_plan(draft, plan.id, |plan| plan.halvings = plan.halvings.min(MAX_HALVINGS - 1) + 1);
            }
        }
    }

    /// Doubles the lowered rates if no ISR has shrunk for long enough.
    pub fn recover(&mut self, now_ms: u64, draft: &mut Draft) {
        if now_ms >= self.recover_at_ms {
            self.recover_at_ms = now_ms + RECOVERY_INTERVAL_MS;
            for plan in draft.image.clone().unfinished_plans() {
                update_plan(draft, plan.id, |plan| plan.halvings = plan.halvings.saturating_sub(1));
            }
        }
    }
}
