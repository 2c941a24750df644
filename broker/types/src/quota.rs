//! The entities and keys of client quotas (KIP-546).

use std::fmt;
use std::sync::Arc;

/// The resource that a quota limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub enum QuotaKey {
    /// Bytes of Produce requests per second and broker.
    ProducerByteRate,
    /// Bytes of fetched records per second and broker.
    ConsumerByteRate,
    /// The share of one thread's time, per broker (KIP-124).
    RequestPercentage,
    /// Partitions created or deleted per second in the cluster (KIP-599).
    ControllerMutationRate,
    /// New connections per second and broker (KIP-612). This is the only key of an IP entity.
    ConnectionCreationRate,
}

impl QuotaKey {
    /// Every key, in the order of the discriminants.
    pub const ALL: [Self; 5] = [
        Self::ProducerByteRate,
        Self::ConsumerByteRate,
        Self::RequestPercentage,
        Self::ControllerMutationRate,
        Self::ConnectionCreationRate,
    ];

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::ProducerByteRate => "producer_byte_rate",
            Self::ConsumerByteRate => "consumer_byte_rate",
            Self::RequestPercentage => "request_percentage",
            Self::ControllerMutationRate => "controller_mutation_rate",
            Self::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|key| key.name() == name)
    }
}

impl fmt::Display for QuotaKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

/// One part of a [`QuotaEntity`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub enum EntityName {
    /// Stands for each name that has no quota of its own.
    Default,
    Named(Arc<str>),
}

impl EntityName {
    /// Converts from the wire format, in which null denotes the default.
    #[must_use]
    pub fn from_nullable(name: Option<&str>) -> Self {
        name.map_or(Self::Default, |name| Self::Named(name.into()))
    }

    #[must_use]
    pub fn as_nullable(&self) -> Option<&str> {
        match self {
            Self::Default => None,
            Self::Named(name) => Some(name),
        }
    }
}

/// The clients that a quota applies to: a user, a client id, both of them, or an IP address.
#[derive(
    Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
pub struct QuotaEntity {
    /// The principal's name, without `User:`.
    pub user: Option<EntityName>,
    pub client_id: Option<EntityName>,
    pub ip: Option<EntityName>,
}

impl QuotaEntity {
    pub const USER: &'static str = "user";
    pub const CLIENT_ID: &'static str = "client-id";
    pub const IP: &'static str = "ip";

    #[must_use]
    pub fn user(name: &str) -> Self {
        Self { user: Some(EntityName::Named(name.into())), ..Self::default() }
    }

    /// The parts that are present, each with its entity type.
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, &EntityName)> {
        [(Self::USER, &self.user), (Self::CLIENT_ID, &self.client_id), (Self::IP, &self.ip)]
            .into_iter()
            .filter_map(|(entity_type, name)| Some((entity_type, name.as_ref()?)))
    }

    /// The field for an entity type, or `None` if the type is unknown.
    pub fn part_mut(&mut self, entity_type: &str) -> Option<&mut Option<EntityName>> {
        match entity_type {
            Self::USER => Some(&mut self.user),
            Self::CLIENT_ID => Some(&mut self.client_id),
            Self::IP => Some(&mut self.ip),
            _ => None,
        }
    }
}

/// Formats the entity as `user="alice", client-id=<default>`. Names are escaped for use in logs.
impl fmt::Display for QuotaEntity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (entity_type, name)) in self.parts().enumerate() {
            let separator = if index == 0 { "" } else { ", " };
            match name {
                EntityName::Default => write!(formatter, "{separator}{entity_type}=<default>")?,
                EntityName::Named(name) => write!(formatter, "{separator}{entity_type}={name:?}")?,
            }
        }
        Ok(())
    }
}
