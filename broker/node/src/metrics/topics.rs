//! Per-topic traffic counters (Kafka's `BrokerTopicMetrics`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

use super::exposition::Exposition;

/// The label shared by topics beyond the limit. The value is not a legal topic name.
pub const OTHER_TOPICS: &str = "(other)";

/// The counters of one topic on this broker. `ROWS` describes each of them.
#[derive(Debug, Default)]
pub struct TopicMetrics {
    pub messages_in: AtomicU64,
    pub bytes_in: AtomicU64,
    pub bytes_out: AtomicU64,
    pub bytes_rejected: AtomicU64,
    pub replication_bytes_in: AtomicU64,
    pub replication_bytes_out: AtomicU64,
    pub produce_requests: AtomicU64,
    pub fetch_requests: AtomicU64,
    pub failed_produce_requests: AtomicU64,
    pub failed_fetch_requests: AtomicU64,
    pub produce_conversions: AtomicU64,
    /// Batches rejected for their checksum, format, sequence number or a missing key.
    pub invalid_batches: AtomicU64,
}

type Row = (&'static str, &'static str, fn(&TopicMetrics) -> &AtomicU64);

const ROWS: [Row; 12] = [
    ("ottla_topic_messages_in_total", "Records appended for producers.", |topic| &topic.messages_in),
    ("ottla_topic_bytes_in_total", "Bytes appended for producers.", |topic| &topic.bytes_in),
    ("ottla_topic_bytes_out_total", "Bytes sent to consumers.", |topic| &topic.bytes_out),
    ("ottla_topic_bytes_rejected_total", "Bytes rejected.", |topic| &topic.bytes_rejected),
    ("ottla_topic_replication_bytes_in_total", "Bytes copied from leaders.", |topic| {
        &topic.replication_bytes_in
    }),
    ("ottla_topic_replication_bytes_out_total", "Bytes sent to followers.", |topic| {
        &topic.replication_bytes_out
    }),
    ("ottla_topic_produce_requests_total", "Produce requests, by partition.", |topic| {
        &topic.produce_requests
    }),
    ("ottla_topic_fetch_requests_total", "Fetch requests, by partition.", |topic| &topic.fetch_requests),
    ("ottla_topic_failed_produce_requests_total", "Failed produce requests, by partition.", |topic| {
        &topic.failed_produce_requests
    }),
    ("ottla_topic_failed_fetch_requests_total", "Failed fetch requests, by partition.", |topic| {
        &topic.failed_fetch_requests
    }),
    ("ottla_topic_produce_conversions_total", "Produce requests that were recompressed.", |topic| {
        &topic.produce_conversions
    }),
    ("ottla_topic_invalid_batches_total", "Batches rejected as malformed.", |topic| &topic.invalid_batches),
];

/// The counters of all topics.
#[derive(Debug)]
pub(super) struct TopicMetricsMap {
    max: usize,
    topics: Mutex<BTreeMap<String, Arc<TopicMetrics>>>,
    other: Arc<TopicMetrics>,
}

impl TopicMetricsMap {
    pub(super) fn new(max: usize) -> Self {
        Self { max, topics: Mutex::default(), other: Arc::default() }
    }

    pub(super) fn topic(&self, name: &str) -> Arc<TopicMetrics> {
        let mut topics = self.topics.lock();
        if let Some(topic) = topics.get(name) {
            return Arc::clone(topic);
        }
        if topics.len() >= self.max {
            return Arc::clone(&self.other);
        }
        Arc::clone(topics.entry(name.to_owned()).or_default())
    }

    pub(super) fn remove(&self, name: &str) {
        self.topics.lock().remove(name);
    }

    pub(super) fn traffic(&self) -> BTreeMap<String, [u64; 2]> {
        let bytes = |it: &TopicMetrics| [it.bytes_in.load(Relaxed), it.bytes_out.load(Relaxed)];
        let other = (OTHER_TOPICS.to_owned(), bytes(&self.other));
        self.topics.lock().iter().map(|(name, topic)| (name.clone(), bytes(topic))).chain([other]).collect()
    }

    pub(super) fn write(&self, out: &mut Exposition) {
        let topics: Vec<_> =
            self.topics.lock().iter().map(|(name, topic)| (name.clone(), Arc::clone(topic))).collect();
        for (name, help, counter) in ROWS {
            out.family(name, "counter", help);
            for (topic, metrics) in &topics {
                out.sample(name, &[("topic", topic)], counter(metrics).load(Relaxed));
            }
            let other = counter(&self.other).load(Relaxed);
            if other > 0 {
                out.sample(name, &[("topic", OTHER_TOPICS)], other);
            }
        }
    }
}
