//! Reports throttling. Clients choose their own names, so these appear in the log and never in a label.

use super::ClientUsage;
use crate::metrics::Exposition;
use crate::network::RepeatLimit;
use ottla_metadata::diagnostics::quote;
use ottla_metadata::quota::Limit;
use ottla_types::quota::QuotaKey;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

#[derive(Debug, Default)]
pub(super) struct ThrottleMetrics {
    /// One entry per [`QuotaKey`], indexed by its discriminant.
    quotas: [Throttles; QuotaKey::ALL.len()],
    /// The delays caused by `max.connection.creation.rate`.
    pub(super) listeners: Throttles,
}

#[derive(Debug, Default)]
pub(super) struct Throttles {
    count: AtomicU64,
    total_ms: AtomicU64,
}

impl Throttles {
    pub(super) fn count(&self, throttle_ms: u64) {
        self.count.fetch_add(1, Relaxed);
        self.total_ms.fetch_add(throttle_ms, Relaxed);
    }
}

impl ClientUsage {
    /// Counts a throttle time unless it is zero, and logs it at most once a minute per client and quota.
    pub fn report_throttle(&self, key: QuotaKey, limit: &Limit, throttle_ms: u64) {
        static LOG_LIMIT: RepeatLimit = RepeatLimit::new();
        if throttle_ms == 0 {
            return;
        }
        self.metrics.quotas[key as usize].count(throttle_ms);
        let Some(suppressed) = LOG_LIMIT.pass((key, &limit.shared_by)) else { return };
        let names = limit.shared_by.parts().map(|(entity_type, name)| {
            format!("{entity_type}={}", quote(name.as_nullable().unwrap_or_default()))
        });
        let (client, Limit { value, configured, .. }) = (names.collect::<Vec<_>>().join(", "), limit);
        tracing::info!(
            suppressed,
            "throttled {client} for {throttle_ms} ms: quota {key}={value} of {configured}"
        );
    }

    pub(super) fn write_metrics(&self, out: &mut Exposition) {
        const COUNT: &str = "ottla_quota_throttles_total";
        const SECONDS: &str = "ottla_quota_throttle_seconds_total";
        const TRACKED: &str = "ottla_quota_tracked_clients";
        let quotas = QuotaKey::ALL.map(QuotaKey::name).into_iter().zip(&self.metrics.quotas);
        let all = quotas.chain([("max.connection.creation.rate", &self.metrics.listeners)]);
        out.family(COUNT, "counter", "Requests and connections that were throttled.");
        for (quota, throttles) in all.clone() {
            out.sample(COUNT, &[("quota", quota)], throttles.count.load(Relaxed));
        }
        out.family(SECONDS, "counter", "The sum of the throttle times.");
        for (quota, throttles) in all {
            out.sample(SECONDS, &[("quota", quota)], throttles.total_ms.load(Relaxed) as f64 / 1_000.0);
        }
        out.family(TRACKED, "gauge", "Clients whose recent usage this broker tracks.");
        for key in QuotaKey::ALL.into_iter().filter(|key| *key != QuotaKey::ControllerMutationRate) {
            let tracked = match key {
                QuotaKey::ConsumerByteRate => self.fetches.tracked(self.clock.now_ms()),
                _ => self.tables[key as usize].tracked(self.clock.now_ms()),
            };
            out.sample(TRACKED, &[("quota", key.name())], tracked);
        }
    }
}
