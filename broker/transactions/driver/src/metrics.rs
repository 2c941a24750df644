//! The metrics of the transaction coordinator. Counters outlive the shards, so they never decrease.

use super::TransactionCoordinator;
use ottla_metadata::memory::{Claimant, Use};
use ottla_node::metrics::Exposition;
use ottla_transactions_core::{Counters, Stats};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

#[derive(Debug, Default)]
pub(super) struct TransactionMetrics {
    commits: AtomicU64,
    aborts: AtomicU64,
    timeouts: AtomicU64,
}

impl TransactionMetrics {
    pub fn add(&self, counters: Counters) {
        if counters == Counters::default() {
            return;
        }
        self.commits.fetch_add(counters.commits, Relaxed);
        self.aborts.fetch_add(counters.aborts, Relaxed);
    }

    pub fn count_timeout(&self) {
        self.timeouts.fetch_add(1, Relaxed);
    }
}

impl TransactionCoordinator {
    pub fn write_metrics(&self, out: &mut Exposition) {
        let now_ms = self.context.clock.now_ms();
        let shards = self.shards.all();
        let stats: Vec<_> =
            shards.iter().flat_map(|shard| shard.inspect(|machine| machine.stats(now_ms))).collect();
        let sum = |read: fn(&Stats) -> usize| stats.iter().map(read).sum::<usize>();
        let ledger = &self.config.memory.ledger;
        let gauges = [
            ("ottla_transactional_ids", "Transactional ids that this broker coordinates.", sum(|it| it.ids)),
            (
                "ottla_transactions_ongoing",
                "Transactions that have begun and are undecided.",
                sum(|it| it.ongoing),
            ),
            (
                "ottla_transactions_prepared",
                "Transactions whose markers are being written.",
                sum(|it| it.prepared),
            ),
            ("ottla_transactions_stalled", "Transactions prepared for over a second.", sum(|it| it.stalled)),
            (
                "ottla_transaction_shards_loading",
                "Coordinator partitions being loaded.",
                shards.len() - stats.len(),
            ),
            (
                "ottla_transaction_memory_bytes",
                "Estimated memory of the transactional ids.",
                ledger.used_bytes(Use::Transactions),
            ),
            (
                "ottla_transaction_memory_limit_bytes",
                "Memory limit of the transactional ids.",
                ledger.limit_of(Use::Transactions, Claimant::New),
            ),
        ];
        for (name, help, value) in gauges {
            out.family(name, "gauge", help);
            out.sample(name, &[], value);
        }
        let metrics = &self.context.metrics;
        let counters = [
            ("ottla_transactions_committed_total", "Completed commits.", metrics.commits.load(Relaxed)),
            ("ottla_transactions_aborted_total", "Completed aborts.", metrics.aborts.load(Relaxed)),
            (
                "ottla_transactions_timed_out_total",
                "Aborts begun by transaction.timeout.ms.",
                metrics.timeouts.load(Relaxed),
            ),
            (
                "ottla_transaction_memory_refusals_total",
                "Requests beyond the memory limit.",
                ledger.refusals(Use::Transactions),
            ),
        ];
        for (name, help, value) in counters {
            out.family(name, "counter", help);
            out.sample(name, &[], value);
        }
    }
}
