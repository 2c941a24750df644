//! The replication factor and the minimum ISR of a topic for which nobody has chosen them.
//!
//! A topic gets as many replicas as there are brokers, up to three. Three replicas mean a minimum ISR of two, and
//! fewer mean one. The controller keeps both results among the topic's settings, under keys that clients can neither
//! read nor change. A topic without these keys is older than the rule, and stays as it is.

use super::{ConfigResource, Image, MIN_INSYNC_REPLICAS, StaticSettings, TopicImage, feature};
use crate::placement::is_allowed;
use ottla_types::{BrokerId, broker_key, topic_key};

/// The minimum ISR that applies if neither the topic nor the cluster has a `min.insync.replicas`.
pub const DEFAULT_MIN_ISR: &str = "ottla.internal.min.insync.replicas";

/// The replication factor of a topic that gets more replicas when brokers join.
pub const LIMITED_FACTOR: &str = "ottla.internal.replication.factor";

pub(super) const DEFAULT_REPLICATION_FACTOR: &str = "default.replication.factor";

/// With this many replicas, a record has two copies even while one of them is away.
pub const SAFE_FACTOR: usize = 3;

/// The replication factor for a topic that is created without one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DefaultFactor {
    pub replicas: usize,
    /// The topic would get more replicas if there were more brokers.
    pub is_limited: bool,
}

impl Image {
    /// The replication factor of a topic that is restricted to the racks `allowed`. Brokers that are down count. An
    /// explicit `default.replication.factor` describes the whole cluster, so only such a restriction lowers it.
    #[must_use]
    pub fn default_factor(&self, allowed: &[String], file: &StaticSettings) -> DefaultFactor {
        let explicit = file.get(DEFAULT_REPLICATION_FACTOR).map(String::as_str);
        let wanted: i32 = broker_key!("default.replication.factor").parse(explicit);
        let wanted = usize::try_from(wanted).unwrap_or(0);
        if explicit.is_some() && allowed.is_empty() {
            return DefaultFactor { replicas: wanted, is_limited: false };
        }
        let brokers = self
            .data_brokers()
            .filter(|broker| !broker.cordoned && is_allowed(allowed, broker.rack.as_deref()));
        let replicas = wanted.min(brokers.count().max(1));
        DefaultFactor { replicas, is_limited: replicas < wanted }
    }

    /// The default minimum ISR for partitions with so many replicas.
    #[must_use]
    pub fn default_min_isr(&self, replicas: usize) -> usize {
        if replicas >= SAFE_FACTOR && self.applies_default_min_isr() { SAFE_FACTOR - 1 } else { 1 }
    }

    /// Leaders and the controller must agree on the minimum ISR, so the default is 1 while any node would use 1.
    #[must_use]
    pub fn applies_default_min_isr(&self) -> bool {
        self.brokers().values().all(|node| node.supports(feature::DEFAULT_MIN_ISR))
    }

    /// A setting that is stored for the topic itself.
    #[must_use]
    pub fn topic_override(&self, topic: &str, key: &str) -> Option<&str> {
        self.config(&ConfigResource::topic(topic))?.get(key).map(String::as_str)
    }

    /// True if the topic is older than these defaults and has fewer copies than they would give it. A
    /// `min.insync.replicas` of its own shows that somebody has considered that.
    #[must_use]
    pub fn is_weak_topic(&self, topic: &TopicImage, file: &StaticSettings) -> bool {
        if [DEFAULT_MIN_ISR, MIN_INSYNC_REPLICAS]
            .iter()
            .any(|key| self.topic_override(&topic.name, key).is_some())
        {
            return false;
        }
        let replicas = topic.replication_factor();
        let minimum: usize =
            self.topic_config(&topic.name, topic_key!(MIN_INSYNC_REPLICAS), BrokerId::NONE, file);
        let possible = self.default_factor(&self.allowed_racks(&topic.name), file).replicas;
        replicas < possible.min(SAFE_FACTOR) || minimum < self.default_min_isr(replicas)
    }
}

impl TopicImage {
    /// The fewest replicas of any partition, without those that a reassignment is adding.
    #[must_use]
    pub fn replication_factor(&self) -> usize {
        let counts =
            self.partitions.iter().map(|partition| partition.replicas.len() - partition.adding.len());
        counts.min().unwrap_or(0)
    }
}
