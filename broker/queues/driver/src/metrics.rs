//! The metrics of a broker's work for share groups. Those of each group come from [`super::samples`].

use super::Queues;
use super::backlogs::Backlogs;
use ottla_node::metrics::Exposition;
use ottla_queues_core::Counters;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

const OUTCOMES: [&str; 7] =
    ["accepted", "released", "lock_expired", "rejected", "delivery_limit", "expired", "removed"];

#[derive(Debug, Default)]
pub(super) struct QueueMetrics {
    deliveries: AtomicI64,
    outcomes: [AtomicI64; OUTCOMES.len()],
    pub dead_letters: AtomicI64,
    pub dead_letter_failures: AtomicI64,
    pub state_failures: AtomicI64,
    pub backlogs: Mutex<Backlogs>,
}

impl QueueMetrics {
    pub fn add(&self, counters: Counters) {
        let Counters { delivered, accepted, released, lock_expired, given_up } = counters;
        let totals = std::iter::once(&self.deliveries).chain(&self.outcomes);
        for (total, count) in
            totals.zip([delivered, accepted, released, lock_expired].into_iter().chain(given_up))
        {
            if count > 0 {
                total.fetch_add(count, Relaxed);
            }
        }
    }
}

impl Queues {
    pub fn write_metrics(&self, out: &mut Exposition) {
        let metrics = &self.metrics;
        let (sessions, partitions) = ({ self.sessions.lock().count() }, { self.partitions.lock().len() });
        let gauges = [
            ("ottla_share_sessions", "Open share sessions.", sessions),
            ("ottla_share_partitions", "Share-partitions that this leader has in memory.", partitions),
            ("ottla_share_memory_bytes", "Estimated memory of share groups.", self.quota.used_bytes()),
            ("ottla_share_memory_limit_bytes", "Memory limit of share groups.", self.quota.limit_bytes()),
        ];
        for (name, help, value) in gauges {
            out.family(name, "gauge", help);
            out.sample(name, &[], value);
        }
        let counters = [
            (
                "ottla_share_deliveries_total",
                "Deliveries of records to share consumers.",
                &metrics.deliveries,
            ),
            ("ottla_share_dead_letters_total", "Dead letters written.", &metrics.dead_letters),
            (
                "ottla_share_dead_letter_failures_total",
                "Failed writes of dead letters.",
                &metrics.dead_letter_failures,
            ),
            (
                "ottla_share_state_failures_total",
                "Failed calls to a share coordinator.",
                &metrics.state_failures,
            ),
        ];
        for (name, help, value) in counters {
            out.family(name, "counter", help);
            out.sample(name, &[], value.load(Relaxed));
        }
        let name = "ottla_share_outcomes_total";
        out.family(
            name,
            "counter",
            "Records by the end of a delivery, or by the reason why they were given up.",
        );
        OUTCOMES
            .iter()
            .zip(&metrics.outcomes)
            .for_each(|(outcome, it)| out.sample(name, &[("outcome", outcome)], it.load(Relaxed)));
        self.write_group_metrics(out);
        self.write_backlog_metrics(out);
    }
}
