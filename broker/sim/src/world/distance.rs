//! Faults that make a healthy broker look dead to the controller, or a stale one look healthy.

use super::World;
use crate::coverage::Path;
use crate::invariants::staleness::{MAX_STALE_LEADERSHIP_MS, Staleness};
use crate::scenario::FAULT_PHASE_MS;
use crate::system::now_ms;
use crate::workload::MAIN_TOPIC;
use ottla_types::BrokerId;
use rand::rng;
use rand::seq::IteratorRandom;

/// Long enough for the controller to replace the broker, and then to elect it again by mistake.
const STARVATION_MS: u64 = MAX_STALE_LEADERSHIP_MS + 4_000;
const CHECK_INTERVAL_MS: u64 = 10;

impl World {
    pub(super) fn close_connections(&mut self) {
        self.network.lock().close_connections();
        if self.scenario.shape.has_slow_links() {
            self.history.lock().coverage.count(Path::DistantReconnect);
        }
    }

    /// Runs until the cluster is healthy again. Returns `None` if the fault cannot happen now.
    pub(super) fn starve_leader(&mut self) -> Option<()> {
        self.check_health().ok()?;
        let end_ms = now_ms() + STARVATION_MS;
        if end_ms > FAULT_PHASE_MS.end {
            return None;
        }
        let broker = self.leader_other_than(self.controller()?)?;
        tracing::info!(%broker, "a leader receives no metadata");
        self.history.lock().starved = Some(broker);
        self.delay_metadata(broker, STARVATION_MS);
        let mut staleness = Staleness::of(broker);
        let mut was_overdue = false;
        while now_ms() < end_ms {
            was_overdue |= staleness.check(&self.history.lock());
            self.advance(CHECK_INTERVAL_MS);
        }
        self.advance_until(Self::check_health);
        let mut history = self.history.lock();
        history.starved = None;
        if was_overdue {
            history.coverage.count(Path::StarvedLeaderReplaced);
        }
        Some(())
    }

    fn leader_other_than(&self, controller: BrokerId) -> Option<BrokerId> {
        let history = self.history.lock();
        let leaders =
            history.image.topic_by_name(MAIN_TOPIC)?.partitions.iter().map(|partition| partition.leader);
        leaders.filter(|leader| *leader != controller).choose(&mut rng())
    }
}
