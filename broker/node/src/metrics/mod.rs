//! The broker's Prometheus metrics. `docs/reference/metrics.md` lists them with their Kafka equivalents.
//!
//! The request path only increments relaxed atomics, through handles that are resolved once per API or topic.
//! Values derived from the broker's state are read by callbacks at scrape time. Both kinds are written
//! through [`Exposition`]; all other metrics belong in the [`Registry`].
//!
//! Cardinality is bounded: topics beyond [`MetricsOptions::topics_max`] are aggregated under
//! [`OTHER_TOPICS`], and per-partition series can be disabled. The size of a scrape is bounded by the memory limit.

mod cluster;
mod connections;
mod exposition;
mod histogram;
mod partitions;
mod requests;
mod topics;

#[cfg(test)]
mod tests;

pub use cluster::{ClusterSample, ControllerSample, DirSample};
pub use exposition::Exposition;
pub use histogram::{BucketCounts, DurationHistogram};
pub use partitions::{LeaderSample, PartitionSample, PartitionSource};
pub use topics::{OTHER_TOPICS, TopicMetrics};

use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use ottla_metadata::memory::{Charge, Ledger, Use};
use ottla_observability::ProcessCollector;
use ottla_types::ErrorCode;
use parking_lot::Mutex;
use prometheus::{Registry, TextEncoder};

use crate::network::{BoxFuture, CloseReason, Observer, RequestDone};
use connections::ConnectionMetrics;
use requests::RequestMetrics;
use topics::TopicMetricsMap;

/// A scrape takes at most this fraction of the memory limit,
const SCRAPE_DIVISOR: usize = 16;
/// and the series of the replicas in it this one.
const PARTITIONS_DIVISOR: usize = 32;

/// Limits on the number of series.
#[derive(Debug, Clone, Copy)]
pub struct MetricsOptions {
    /// The maximum number of topics with their own series.
    pub topics_max: usize,
    /// Enables the per-partition series.
    pub partitions: bool,
}

impl Default for MetricsOptions {
    fn default() -> Self {
        Self { topics_max: 1000, partitions: true }
    }
}

type Source = Box<dyn Fn(&mut Exposition) + Send + Sync>;
type PreScrapeHook = Arc<dyn Fn() -> BoxFuture<()> + Send + Sync>;

/// All metrics of this process.
pub struct Metrics {
    options: MetricsOptions,
    ledger: Arc<Ledger>,
    registry: Registry,
    requests: RequestMetrics,
    topics: TopicMetricsMap,
    connections: ConnectionMetrics,
    partitions: ArcSwapOption<Arc<dyn PartitionSource>>,
    sources: Mutex<Vec<Source>>,
    pre_scrape_hook: ArcSwapOption<PreScrapeHook>,
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").field("options", &self.options).finish_non_exhaustive()
    }
}

impl Metrics {
    pub fn new(options: MetricsOptions) -> Self {
        let registry = Registry::new();
        ProcessCollector::register(&registry).expect("the registry is empty");
        let connections = ConnectionMetrics::register(&registry).expect("the metric names are unique");
        Self {
            options,
            ledger: Arc::default(),
            registry,
            requests: RequestMetrics::default(),
            topics: TopicMetricsMap::new(options.topics_max),
            connections,
            partitions: ArcSwapOption::empty(),
            sources: Mutex::default(),
            pre_scrape_hook: ArcSwapOption::empty(),
        }
    }

    /// Bounds and counts the scrapes by the memory of a broker.
    #[must_use]
    pub fn with_memory(self, ledger: Arc<Ledger>) -> Self {
        Self { ledger, ..self }
    }

    /// Counts the memory of a scrape for as long as the result is held.
    pub fn charge(&self, bytes: usize) -> Charge {
        self.ledger.charge(Use::Reports, bytes)
    }

    /// The registry for low-cardinality metrics outside the request path.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// The counters of a topic. The lookup locks, so callers should cache the handle.
    pub fn topic(&self, name: &str) -> Arc<TopicMetrics> {
        self.topics.topic(name)
    }

    /// The bytes that each topic has received and sent so far, including [`OTHER_TOPICS`].
    pub fn traffic(&self) -> std::collections::BTreeMap<String, [u64; 2]> {
        self.topics.traffic()
    }

    pub fn produce_times(&self) -> BucketCounts {
        self.requests.total_times(ottla_protocol::ApiKey::Produce).unwrap_or_default()
    }

    /// Removes the series of a deleted topic.
    pub fn remove_topic(&self, name: &str) {
        self.topics.remove(name);
    }

    /// Counts an error code in a response.
    pub fn error(&self, api_key: i16, code: ErrorCode) {
        self.requests.error(api_key, code);
    }

    pub fn set_partition_source(&self, source: Arc<dyn PartitionSource>) {
        self.partitions.store(Some(Arc::new(source)));
    }

    /// Adds a callback that writes its own families on each scrape. The callback must not block.
    pub fn add_source(&self, source: impl Fn(&mut Exposition) + Send + Sync + 'static) {
        self.sources.lock().push(Box::new(source));
    }

    /// Adds the callback that samples the cluster and the disks. The callback must not block for long.
    pub fn set_cluster_source(&self, read: impl Fn() -> ClusterSample + Send + Sync + 'static) {
        self.add_source(move |out| cluster::write(&read(), out));
    }

    /// Adds a gauge that is read at each scrape.
    pub fn add_gauge(
        &self,
        name: &'static str,
        help: &'static str,
        read: impl Fn() -> f64 + Send + Sync + 'static,
    ) {
        self.add_source(move |out| {
            out.family(name, "gauge", help);
            out.sample(name, &[], read());
        });
    }

    /// Sets a hook that is awaited before each scrape, for sources that must first query other brokers.
    pub fn set_pre_scrape_hook(&self, prepare: impl Fn() -> BoxFuture<()> + Send + Sync + 'static) {
        self.pre_scrape_hook.store(Some(Arc::new(Arc::new(prepare))));
    }

    /// Runs the pre-scrape hook, then renders without stalling the runtime's other tasks.
    pub async fn scrape(&self) -> String {
        if let Some(prepare) = self.pre_scrape_hook.load_full() {
            prepare().await;
        }
        crate::process::blocking::run_if(true, || self.render())
    }

    /// Renders all metrics in the Prometheus text format.
    pub fn render(&self) -> String {
        let limit_bytes = self.ledger.limit_bytes();
        let mut out = Exposition::within(limit_bytes / SCRAPE_DIVISOR);
        build_info(&mut out);
        self.requests.write(&mut out);
        self.topics.write(&mut out);
        if let Some(source) = &*self.partitions.load() {
            partitions::write(
                &***source,
                self.options.partitions.then_some(limit_bytes / PARTITIONS_DIVISOR),
                &mut out,
            );
        }
        for source in &*self.sources.lock() {
            source(&mut out);
        }
        let (name, left_out) = ("ottla_series_left_out", out.left_out);
        out.family(
            name,
            "gauge",
            "Series of partitions, groups and topics for which this scrape has no memory.",
        );
        out.sample(name, &[], left_out);
        let mut text = out.into_text();
        if let Err(error) = TextEncoder::new().encode_utf8(&self.registry.gather(), &mut text) {
            tracing::error!("failed to encode metrics: {error}");
        }
        text
    }
}

impl Observer for Metrics {
    fn connection_opened(&self, listener: &str) {
        self.connections.opened(listener);
    }

    fn connection_closed(&self, listener: &str, reason: CloseReason) {
        self.connections.closed(listener, reason);
    }

    fn request_done(&self, done: &RequestDone) {
        self.requests.done(done);
    }
}

fn build_info(out: &mut Exposition) {
    const NAME: &str = "ottla_build_info";
    out.family(NAME, "gauge", "Always 1; the labels identify the build.");
    let commit = ottla_observability::build_info::commit();
    out.sample(NAME, &[("version", env!("CARGO_PKG_VERSION")), ("commit", commit)], 1);
}
