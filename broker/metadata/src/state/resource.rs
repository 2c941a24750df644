//! The resources that can have dynamic settings.

use super::error::ReplayError;
use super::record::Config;
use ottla_types::BrokerId;

/// The type of a resource with dynamic settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub enum ConfigResourceKind {
    /// A topic, by name.
    Topic,
    /// A broker, by decimal id. The empty name is the cluster-wide default.
    Broker,
    /// A client metrics subscription, by name.
    ClientMetrics,
    /// A consumer group, by id.
    Group,
}

impl ConfigResourceKind {
    /// Returns the id of Kafka's `ConfigResource.Type`.
    #[must_use]
    pub const fn id(self) -> i32 {
        match self {
            ConfigResourceKind::Topic => 2,
            ConfigResourceKind::Broker => 4,
            ConfigResourceKind::ClientMetrics => 16,
            ConfigResourceKind::Group => 32,
        }
    }

    #[must_use]
    pub const fn from_id(id: i32) -> Option<Self> {
        match id {
            2 => Some(ConfigResourceKind::Topic),
            4 => Some(ConfigResourceKind::Broker),
            16 => Some(ConfigResourceKind::ClientMetrics),
            32 => Some(ConfigResourceKind::Group),
            _ => None,
        }
    }
}

/// The owner of a set of dynamic settings.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct ConfigResource {
    pub kind: ConfigResourceKind,
    pub name: String,
}

impl ConfigResource {
    #[must_use]
    pub fn topic(name: impl Into<String>) -> Self {
        Self { kind: ConfigResourceKind::Topic, name: name.into() }
    }

    #[must_use]
    pub fn broker(id: BrokerId) -> Self {
        Self { kind: ConfigResourceKind::Broker, name: id.to_string() }
    }

    /// The dynamic default for all brokers.
    #[must_use]
    pub fn all_brokers() -> Self {
        Self { kind: ConfigResourceKind::Broker, name: String::new() }
    }

    /// The values from the brokers' configuration files that the controller has recorded for the whole
    /// cluster. Clients cannot alter this resource, because no broker has its id.
    #[must_use]
    pub fn static_defaults() -> Self {
        Self::broker(BrokerId::NONE)
    }

    #[must_use]
    pub fn group(id: impl Into<String>) -> Self {
        Self { kind: ConfigResourceKind::Group, name: id.into() }
    }

    pub(super) fn from_record(record: &Config) -> Result<Self, ReplayError> {
        let kind = ConfigResourceKind::from_id(record.resource_type);
        let kind = kind.ok_or(ReplayError::UnknownResourceType(record.resource_type))?;
        Ok(Self { kind, name: record.resource_name.clone() })
    }
}
