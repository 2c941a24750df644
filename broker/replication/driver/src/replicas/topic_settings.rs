//! Typed topic settings. They are parsed once per metadata change and replaced atomically.

use crate::replicas::quota::ThrottledReplicas;
use ottla_metadata::{ConfigResource, ConfigSource, Image};
use ottla_node::config::BrokerConfig;
use ottla_queues_core::holds::{Hold, TopicHolds};
use ottla_records::delivery::DeliveryRules;
use ottla_records::validate::{ProduceRules, TargetCompression};
use ottla_records::{Compression, TimestampType};
use ottla_storage::{LocalRetention, LogConfig};
use ottla_types::settings::{CLEANUP_PAUSED, TopicKey, Value};
use ottla_types::share::UNFINISHED_BYTES;
use ottla_types::{BrokerId, TimestampMs, broker_key, is_internal_topic, topic_key};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The effective settings of one topic on this broker.
#[derive(Debug, Clone)]
pub struct TopicSettings {
    pub log: Arc<LogConfig>,
    /// The cleaner skips the topic, and `log` has unlimited retention.
    pub is_cleanup_paused: bool,
    pub is_read_only: bool,
    /// `acks=1` waits for the syncs that `flush.messages` causes, as in Kafka, but only if somebody has set it.
    pub acks_one_waits: bool,
    /// The replicas give up the records that are uploaded, as `local_retention` says.
    pub is_tiered: bool,
    pub local_retention: LocalRetention,
    /// Applies if the topic has a folder in the bucket.
    pub uploads: bool,
    pub replication: ottla_replication_core::LeaderConfig,
    pub throttled_leaders: ThrottledReplicas,
    pub throttled_followers: ThrottledReplicas,
    pub delivery: DeliveryRules,
    /// Somebody has set `ottla.delivery.max.delay.ms`, possibly to 0.
    has_chosen_delays: bool,
    pub holds: TopicHolds,
    /// A template whose `now` and `max_decompressed_bytes` are set for each request.
    rules: ProduceRules,
}

struct Resolver<'a> {
    image: &'a Image,
    topic: &'a str,
    broker: BrokerId,
    config: &'a BrokerConfig,
}

impl Resolver<'_> {
    fn get<T: Value>(&self, key: TopicKey<T>) -> T {
        self.image.topic_config(self.topic, key, self.broker, &self.config.static_settings)
    }

    fn is_explicit(&self, key: &str) -> bool {
        let values = self.image.topic_setting(self.topic, key, self.broker, &self.config.static_settings);
        values.iter().any(|value| value.source != ConfigSource::Default)
    }
}

impl TopicSettings {
    /// Resolves each setting from the topic's overrides, the broker's settings and the defaults.
    pub fn resolve(image: &Image, topic: &str, broker: BrokerId, config: &BrokerConfig) -> Self {
        let settings = Resolver { image, topic, broker, config };
        let policies: Vec<String> = settings.get(topic_key!("cleanup.policy"));
        let has_policy = |wanted: &str| policies.iter().any(|policy| policy == wanted);
        let log_append_time = settings.get::<String>(topic_key!("message.timestamp.type")) == "LogAppendTime";
        let timestamp_type =
            if log_append_time { TimestampType::LogAppendTime } else { TimestampType::CreateTime };
        let flush_messages = settings.get(topic_key!("flush.messages"));
        let is_cleanup_paused = is_cleanup_paused(image, config) && !is_internal_topic(topic);
        let retention = |key| if is_cleanup_paused { -1 } else { settings.get(key) };
        let is_tiered = image.is_tiered(topic);
        let log = LogConfig {
            segment_bytes: settings.get(topic_key!("segment.bytes")),
            segment_ms: settings.get(topic_key!("segment.ms")),
            segment_jitter_ms: settings.get(topic_key!("segment.jitter.ms")),
            segment_index_bytes: settings.get(topic_key!("segment.index.bytes")),
            index_interval_bytes: settings.get(topic_key!("index.interval.bytes")),
            retention_ms: retention(topic_key!("retention.ms")),
            counts_arrival: settings.get(topic_key!("ottla.retention.arrival.enable")),
            retention_bytes: retention(topic_key!("retention.bytes")),
            unfinished_bytes: settings.get(topic_key!("ottla.retention.unfinished.bytes")),
            delete: has_policy("delete"),
            // The controller cannot refuse a default in a broker's file.
            compact: has_policy("compact") && !image.relies_on_bucket(topic),
            delete_retention_ms: settings.get(topic_key!("delete.retention.ms")),
            min_compaction_lag_ms: settings.get(topic_key!("min.compaction.lag.ms")),
            max_compaction_lag_ms: settings.get(topic_key!("max.compaction.lag.ms")),
            min_cleanable_ratio: settings.get(topic_key!("min.cleanable.dirty.ratio")),
            file_delete_delay_ms: settings.get(topic_key!("file.delete.delay.ms")),
            flush_messages,
            // The broker-level synonyms accept negative values, which disable the timer.
            flush_ms: u64::try_from(settings.get::<i64>(topic_key!("flush.ms"))).unwrap_or(u64::MAX),
            timestamp_type,
            producer_expiration_ms: image.broker_config(
                broker_key!("producer.id.expiration.ms"),
                broker,
                &config.static_settings,
            ),
        };
        let rules = ProduceRules {
            max_message_bytes: settings.get(topic_key!("max.message.bytes")),
            timestamp_type,
            before_max_ms: settings.get(topic_key!("message.timestamp.before.max.ms")),
            after_max_ms: settings.get(topic_key!("message.timestamp.after.max.ms")),
            compression: target_compression(&settings),
            compacted: log.compact,
            max_decompressed_bytes: 0,
            now: 0,
        };
        let replication = ottla_replication_core::LeaderConfig {
            min_insync_replicas: settings.get(topic_key!("min.insync.replicas")),
            replica_lag_time_max_ms: config.replica_lag_time_max_ms,
            count_flushed_only: flush_messages == 1,
        };
        let throttled = |key| ThrottledReplicas::parse(&settings.get::<String>(key));
        Self {
            delivery: delivery_rules(&settings, &log),
            has_chosen_delays: settings.is_explicit("ottla.delivery.max.delay.ms"),
            holds: TopicHolds::default(),
            local_retention: local_retention(&settings, &log),
            is_tiered,
            uploads: if is_tiered {
                !settings.get::<bool>(topic_key!("remote.log.copy.disable"))
            } else {
                image.topic_id(topic).is_some_and(|id| image.is_backed_up(id))
            },
            log: Arc::new(log),
            is_cleanup_paused,
            is_read_only: settings.get(topic_key!("ottla.read.only")) && !is_internal_topic(topic),
            acks_one_waits: settings.is_explicit("flush.messages"),
            replication,
            throttled_leaders: throttled(topic_key!("leader.replication.throttled.replicas")),
            throttled_followers: throttled(topic_key!("follower.replication.throttled.replicas")),
            rules,
        }
    }

    /// Adds the holds of the queues that are `declared` on the topic.
    #[must_use]
    pub fn with_holds(mut self, image: &Image, topic: &str, declared: Option<&BTreeSet<Hold>>) -> Self {
        let own = image.config(&ConfigResource::topic(topic));
        let has_own_limit = own.is_some_and(|own| own.contains_key(UNFINISHED_BYTES));
        self.holds = TopicHolds::new(declared, has_own_limit.then_some(self.log.unfinished_bytes));
        if self.keeps_unfinished() {
            // A delayed record outlasts the retention.
            self.delivery.retention_ms = i64::MAX;
        }
        let has_jobs = declared.into_iter().flatten().any(|hold| matches!(hold, Hold::Jobs(_)));
        if has_jobs && !self.has_chosen_delays {
            // A delayed job is refused, because the queue would run it at once.
            self.delivery.max_delay_ms = Some(0);
        }
        self
    }

    /// True if retention waits for any share group.
    pub fn keeps_unfinished(&self) -> bool {
        self.log.unfinished_bytes > 0 || self.holds.is_unlimited
    }

    /// False for a topic with delayed records, and for one that is leaving the bucket. Their replicas need the records
    /// on their disks.
    pub const fn relies_on_bucket(&self) -> bool {
        self.is_tiered && self.uploads && self.local_retention.min_age_ms == 0
    }

    /// The validation rules for a batch that is produced at `now`.
    pub fn produce_rules(&self, now: TimestampMs, max_decompressed_bytes: usize) -> ProduceRules {
        ProduceRules { now, max_decompressed_bytes, ..self.rules }
    }
}

/// The effective value of `ottla.cleanup.paused` on this broker.
pub fn is_cleanup_paused(image: &Image, config: &BrokerConfig) -> bool {
    image.broker_config(broker_key!(CLEANUP_PAUSED), config.node_id, &config.static_settings)
}

fn local_retention(settings: &Resolver<'_>, log: &LogConfig) -> LocalRetention {
    const INHERITED: i64 = -2;
    let limit = |key, total: i64| match settings.get::<i64>(key) {
        INHERITED => Some(total).filter(|total| *total >= 0),
        local => Some(local).filter(|local| *local >= 0),
    };
    LocalRetention {
        max_age_ms: limit(topic_key!("local.retention.ms"), log.retention_ms),
        max_bytes: limit(topic_key!("local.retention.bytes"), log.retention_bytes).map(i64::unsigned_abs),
        min_age_ms: settings.get(topic_key!("ottla.delivery.max.delay.ms")),
        surplus_end_offset: 0,
    }
}

fn delivery_rules(settings: &Resolver<'_>, log: &LogConfig) -> DeliveryRules {
    DeliveryRules {
        max_delay_ms: Some(settings.get(topic_key!("ottla.delivery.max.delay.ms"))).filter(|max| *max > 0),
        retention_ms: if log.delete && log.retention_ms >= 0 { log.retention_ms } else { i64::MAX },
        has_ttl: settings.get(topic_key!("ottla.delivery.ttl.enable")),
    }
}

fn target_compression(settings: &Resolver<'_>) -> TargetCompression {
    let leveled = |codec, key| TargetCompression::Codec {
        codec,
        level: Some(settings.get::<i32>(key)).filter(|level| *level != -1),
    };
    match settings.get::<String>(topic_key!("compression.type")).as_str() {
        "uncompressed" => TargetCompression::Codec { codec: Compression::None, level: None },
        "gzip" => leveled(Compression::Gzip, topic_key!("compression.gzip.level")),
        "snappy" => TargetCompression::Codec { codec: Compression::Snappy, level: None },
        "lz4" => leveled(Compression::Lz4, topic_key!("compression.lz4.level")),
        "zstd" => leveled(Compression::Zstd, topic_key!("compression.zstd.level")),
        _ => TargetCompression::Producer,
    }
}
