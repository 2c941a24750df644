//! The topic defaults of a broker that is never the controller, which would otherwise apply only its own file.

use crate::config::{BrokerConfig, NodeRole};
use ottla_controller::CreateTopic;
use ottla_metadata::{MIN_INSYNC_REPLICAS, StaticSettings};
use ottla_types::INTERNAL_TOPICS;

/// The explicit settings of a broker without the controller role; empty on other nodes.
#[derive(Debug, Default)]
pub struct TopicDefaults(StaticSettings);

impl TopicDefaults {
    pub fn of(config: &BrokerConfig) -> Self {
        let settings = config
            .static_settings
            .iter()
            .filter(|(key, _)| [".partitions", ".factor", ".min.isr"].iter().any(|end| key.ends_with(end)));
        Self(
            settings
                .filter(|_| config.role() == NodeRole::Broker)
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect(),
        )
    }

    /// Fills in what `topic` leaves open.
    pub fn apply(&self, mut topic: CreateTopic) -> CreateTopic {
        let prefix = INTERNAL_TOPICS.iter().find(|(name, _)| *name == topic.name).map(|(_, prefix)| prefix);
        let value = |internal: &str, other: &str| {
            self.0.get(&prefix.map_or(other.to_owned(), |prefix| format!("{prefix}.{internal}")))
        };
        if topic.assignments.is_empty() && topic.partitions == -1 {
            topic.partitions =
                value("num.partitions", "num.partitions").and_then(|it| it.parse().ok()).unwrap_or(-1);
        }
        if topic.assignments.is_empty() && topic.replication_factor == -1 {
            topic.replication_factor = value("replication.factor", "default.replication.factor")
                .and_then(|it| it.parse().ok())
                .unwrap_or(-1);
        }
        if let Some(min_isr) =
            value("min.isr", "").filter(|_| topic.configs.iter().all(|(key, _)| key != MIN_INSYNC_REPLICAS))
        {
            topic.configs.push((MIN_INSYNC_REPLICAS.to_owned(), Some(min_isr.clone())));
        }
        topic
    }
}
