//! Measures this broker's clients against their quotas. The arithmetic is in [`ottla_core::quota`].
//!
//! The limits are read from the metadata image for each request, so a change takes effect at once. The controller
//! measures `controller_mutation_rate`, because that quota is cluster-wide.

mod connections;
mod metrics;

use crate::config::BrokerConfig;
use crate::metadata::Metadata;
use crate::metrics::Metrics;
use crate::process::clock::Clock;
use connections::ListenerRates;
use metrics::ThrottleMetrics;
use ottla_core::quota::{FetchDecision, Limit, Rate, UsageTable, Window};
use ottla_types::broker_key;
use ottla_types::quota::QuotaKey;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// The recent usage of this broker's clients (Kafka's `ClientQuotaManager` and `ConnectionQuotas`).
#[derive(Debug)]
pub struct ClientUsage {
    config: Arc<BrokerConfig>,
    metadata: Arc<Metadata>,
    clock: Clock,
    window: Window,
    /// One entry per [`QuotaKey`], indexed by its discriminant.
    tables: [Mutex<UsageTable<Rate>>; QuotaKey::ALL.len()],
    listeners: Mutex<ListenerRates>,
    metrics: ThrottleMetrics,
}

impl ClientUsage {
    pub fn new(
        config: Arc<BrokerConfig>,
        clock: Clock,
        metadata: Arc<Metadata>,
        metrics: &Metrics,
    ) -> Arc<Self> {
        let window = Window {
            samples: config.settings.get(broker_key!("quota.window.num")),
            sample_ms: config.settings.get::<u64>(broker_key!("quota.window.size.seconds")) * 1_000,
        };
        let usage = Arc::new(Self {
            config,
            metadata,
            clock,
            window,
            tables: QuotaKey::ALL.map(|_| Mutex::new(UsageTable::new(window, rand::random()))),
            listeners: Mutex::default(),
            metrics: ThrottleMetrics::default(),
        });
        let scraped = usage.clone();
        metrics.add_source(move |out| scraped.write_metrics(out));
        usage
    }

    /// Records bytes that cannot be held back, and returns the throttle time.
    pub fn record_bytes(&self, key: QuotaKey, limit: &Limit, bytes: usize) -> u64 {
        self.measure(key, limit, |rate, now_ms| rate.record(now_ms, self.window, limit.value, bytes as f64))
    }

    /// The size beyond which a Fetch response would be throttled even for an idle client.
    pub fn max_fetch_bytes(&self, limit: &Limit) -> u64 {
        self.window.burst(limit.value) as u64
    }

    /// Records a Fetch response unless it has to be sent empty; see [`Rate::record_fetch`].
    pub fn record_fetch(&self, limit: &Limit, bytes: u64, has_waited: bool) -> FetchDecision {
        self.measure(QuotaKey::ConsumerByteRate, limit, |rate, now_ms| {
            rate.record_fetch(now_ms, self.window, limit.value, bytes as f64, has_waited)
        })
    }

    /// Records the time that a thread spent on a client, and returns the throttle time. That is at most one
    /// sample, because a stall of the broker itself would otherwise pause the client for long.
    pub fn record_request_time(&self, limit: &Limit, busy: Duration) -> u64 {
        self.measure(QuotaKey::RequestPercentage, limit, |rate, now_ms| {
            rate.record(now_ms, self.window, limit.value, busy.as_secs_f64() * 100.0)
                .min(self.window.sample_ms)
        })
    }

    fn measure<T>(&self, key: QuotaKey, limit: &Limit, record: impl FnOnce(&mut Rate, u64) -> T) -> T {
        let mut table = self.tables[key as usize].lock();
        let now_ms = self.clock.now_ms();
        record(table.meter(now_ms, limit), now_ms)
    }
}
