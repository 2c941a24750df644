//! Measures this broker's clients against their quotas. The arithmetic is in [`ottla_metadata::quota`].
//!
//! The limits are read from the metadata image for each request, so a change takes effect at once. The controller
//! measures `controller_mutation_rate`, because that quota is cluster-wide.

mod connections;
mod metrics;
mod striped;

use crate::config::BrokerConfig;
use crate::metadata::Metadata;
use crate::metrics::Metrics;
use crate::network::ConnectionInfo;
use crate::process::clock::Clock;
use connections::ListenerRates;
use metrics::ThrottleMetrics;
use ottla_metadata::quota::{Consumer, FetchAllowance, FetchDecision, Limit, PausedProducers, Rate, Window};
use ottla_types::broker_key;
use ottla_types::quota::QuotaKey;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use striped::StripedTable;

/// The recent usage of this broker's clients (Kafka's `ClientQuotaManager` and `ConnectionQuotas`).
#[derive(Debug)]
pub struct ClientUsage {
    config: Arc<BrokerConfig>,
    metadata: Arc<Metadata>,
    clock: Clock,
    window: Window,
    /// One entry per [`QuotaKey`], indexed by its discriminant.
    tables: [StripedTable<Rate>; QuotaKey::ALL.len()],
    /// Takes the place of the table of `consumer_byte_rate`.
    fetches: StripedTable<FetchAllowance>,
    paused_producers: Mutex<PausedProducers>,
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
            tables: QuotaKey::ALL.map(|_| StripedTable::new(window)),
            fetches: StripedTable::new(window),
            paused_producers: Mutex::default(),
            listeners: Mutex::default(),
            metrics: ThrottleMetrics::default(),
        });
        let scraped = usage.clone();
        metrics.add_source(move |out| scraped.write_metrics(out));
        usage
    }

    /// Records a Produce request, and returns the throttle time.
    pub fn record_produce(&self, limit: &Limit, bytes: usize) -> u64 {
        self.measure(QuotaKey::ProducerByteRate, limit, |rate, now_ms| {
            let debt_ms = rate.record(now_ms, self.window, limit.value, bytes as f64);
            if debt_ms == 0 {
                return 0;
            }
            let cost_ms = bytes as f64 / limit.value * 1_000.0;
            self.paused_producers.lock().pause(now_ms, self.window, debt_ms, cost_ms)
        })
    }

    /// Records the bytes of a producer without a connection to pause, and returns the time until they are paid off.
    pub fn record_send(&self, limit: &Limit, bytes: usize) -> u64 {
        self.measure(QuotaKey::ProducerByteRate, limit, |rate, now_ms| {
            rate.record(now_ms, self.window, limit.value, bytes as f64)
        })
    }

    /// The size to which a consumer's read is limited.
    pub fn max_fetch_bytes(&self, limit: &Limit) -> u64 {
        self.measure_fetch(limit, |allowance, now_ms| allowance.read_bytes(now_ms, self.window, limit.value))
    }

    /// Records a Fetch response, unless it has to be sent empty.
    pub fn record_fetch(&self, limit: &Limit, bytes: u64, connection: &ConnectionInfo) -> FetchDecision {
        let throttle = &connection.throttle;
        let consumer = Consumer {
            connection: connection.id,
            waits_since_ms: throttle.withheld_since_ms(),
            was_throttled: throttle.was_ever_muted(),
        };
        self.measure_fetch(limit, |allowance, now_ms| {
            let decision = allowance.decide(now_ms, self.window, limit.value, bytes as f64, consumer);
            let since_ms = consumer.waits_since_ms.unwrap_or(now_ms);
            throttle.set_withheld_since_ms((!decision.sends_records).then_some(since_ms));
            decision
        })
    }

    /// Records acquired records, which cannot be withheld, and returns the throttle time.
    pub fn record_share_fetch(&self, limit: &Limit, bytes: usize) -> u64 {
        self.measure_fetch(limit, |allowance, now_ms| {
            allowance.record(now_ms, self.window, limit.value, bytes as f64)
        })
    }

    fn measure_fetch<T>(&self, limit: &Limit, record: impl FnOnce(&mut FetchAllowance, u64) -> T) -> T {
        let mut table = self.fetches.lock(limit);
        let now_ms = self.clock.now_ms();
        record(table.meter(now_ms, limit), now_ms)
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
        let mut table = self.tables[key as usize].lock(limit);
        let now_ms = self.clock.now_ms();
        record(table.meter(now_ms, limit), now_ms)
    }
}
