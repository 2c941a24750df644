//! Passes time to Raft and to the controller, and decides for how long the node may sleep.

use super::{NodeError, Running};
use ottla_controller::Controller;

impl Running {
    pub(super) fn next_wake_ms(&self) -> u64 {
        let ticks = self.node.quorum.needs_ticks() || self.unwritten.is_some();
        let tick = if ticks { self.next_tick_ms + self.idle_ticks() * self.node.tick_ms } else { u64::MAX };
        let controller = self.controller.as_ref().and_then(Controller::poll_timeout).unwrap_or(u64::MAX);
        // Even an idle single node wakes up once a minute, as a guard against clock errors.
        let now = self.node.clock.now_ms();
        tick.min(controller).min(now + 60_000)
    }

    pub(super) fn idle_ticks(&self) -> u64 {
        if self.unwritten.is_some() || self.wakeful_ticks > 0 {
            0
        } else {
            self.node.quorum.idle_ticks() as u64
        }
    }

    /// A tick that is still owed must not count towards a timeout that the next event starts. After the loss of a
    /// leader, this node would campaign before the other voters have noticed that loss.
    pub(super) fn catch_up_with_idle_ticks(&mut self) -> Result<(), NodeError> {
        let now = self.node.clock.now_ms();
        let Some(late_ms) = now.checked_sub(self.next_tick_ms) else { return Ok(()) };
        // Only the last tick that has passed needs the work that accompanies a tick.
        for _ in 0..self.idle_ticks().min(late_ms / self.node.tick_ms) {
            self.node.quorum.tick();
            self.next_tick_ms += self.node.tick_ms;
        }
        if self.idle_ticks() > 0 { self.tick_if_due(now) } else { Ok(()) }
    }

    fn tick_if_due(&mut self, now: u64) -> Result<(), NodeError> {
        if now >= self.next_tick_ms {
            self.retry_persist()?;
            // A sole voter keeps leading while its disk is full, and its requesters time out.
            self.pending.retain(|pending| !pending.to.is_closed());
            self.node.quorum.tick();
            self.wakeful_ticks = self.wakeful_ticks.saturating_sub(1);
            self.connect_to_voters();
            self.fence_stalled_brokers(now);
            if let Some(controller) = &self.controller {
                *self.node.full_directories.lock() = controller.full_directories();
            }
            self.next_tick_ms = (self.next_tick_ms + self.node.tick_ms).max(now);
            self.plan_due = true;
        }
        Ok(())
    }

    pub(super) fn pass_time(&mut self) -> Result<(), NodeError> {
        let now = self.node.clock.now_ms();
        if let Some(controller) = &mut self.controller {
            controller.excuse_standstill(self.previous_turn_ms, now);
        }
        self.previous_turn_ms = now;
        self.tick_if_due(now)?;
        let due = self.controller.as_ref().and_then(Controller::poll_timeout).is_some_and(|at| now >= at);
        if due
            && self.node.quorum.can_propose()
            && let Some(controller) = &mut self.controller
        {
            let outcome = controller.tick(now);
            _ = self.propose(&outcome.records);
        }
        Ok(())
    }
}
