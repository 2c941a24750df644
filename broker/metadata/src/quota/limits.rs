//! The configured quotas, and the precedence by which they apply to a client.

use super::ip_name;
use crate::ReplayError;
use crate::footprint::quota_bytes;
use crate::record::{ClientQuota, QuotaEntityPart, QuotaLimit};
use imbl::OrdMap;
use ottla_types::quota::{EntityName, QuotaEntity, QuotaKey};
use std::net::IpAddr;

/// The limits of one entity.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct QuotaValues([Option<f64>; QuotaKey::ALL.len()]);

impl QuotaValues {
    #[must_use]
    pub const fn get(&self, key: QuotaKey) -> Option<f64> {
        self.0[key as usize]
    }

    pub const fn set(&mut self, key: QuotaKey, value: Option<f64>) {
        self.0[key as usize] = value;
    }

    pub fn iter(&self) -> impl Iterator<Item = (QuotaKey, f64)> {
        QuotaKey::ALL.into_iter().zip(self.0).filter_map(|(key, value)| Some((key, value?)))
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// The record that gives `entity` exactly these limits.
    #[must_use]
    pub fn to_record(&self, entity: &QuotaEntity) -> ClientQuota {
        let parts = entity.parts().map(|(entity_type, name)| QuotaEntityPart {
            entity_type: entity_type.to_owned(),
            name: name.as_nullable().map(str::to_owned),
        });
        let limits = self.iter().map(|(key, value)| QuotaLimit { key: key.name().to_owned(), value });
        ClientQuota { entity: parts.collect(), limits: limits.collect() }
    }
}

/// A limit that applies to a client.
#[derive(Debug, Clone, PartialEq)]
pub struct Limit {
    pub value: f64,
    /// The entity on which the limit is configured.
    pub configured: QuotaEntity,
    /// The clients that share the limit: `configured`, with the client's own names in place of defaults.
    pub shared_by: QuotaEntity,
}

/// The limits that apply to one client, by key.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Limits([Option<Limit>; QuotaKey::ALL.len()]);

impl Limits {
    #[must_use]
    pub const fn get(&self, key: QuotaKey) -> Option<&Limit> {
        self.0[key as usize].as_ref()
    }
}

/// The client quotas of a cluster. No entity is stored without a limit.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ClientQuotas {
    entities: OrdMap<QuotaEntity, QuotaValues>,
    memory_bytes: usize,
}

impl ClientQuotas {
    pub const fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    #[must_use]
    pub const fn entities(&self) -> &OrdMap<QuotaEntity, QuotaValues> {
        &self.entities
    }

    /// The limits of a user and client id, or `None` if there are none. Each key is resolved separately.
    #[must_use]
    pub fn of_client(&self, user: &str, client_id: &str) -> Option<Box<Limits>> {
        if self.entities.is_empty() {
            return None;
        }
        let client =
            QuotaEntity { client_id: Some(EntityName::Named(client_id.into())), ..QuotaEntity::user(user) };
        // The order of these loops is Kafka's precedence, from user and client id down to the default client id.
        let choices = |own: &Option<EntityName>| [own.clone(), Some(EntityName::Default), None];
        let candidates = choices(&client.user).into_iter().flat_map(|user| {
            choices(&client.client_id).map(|client_id| QuotaEntity {
                user: user.clone(),
                client_id,
                ip: None,
            })
        });
        self.resolve(&client, candidates)
    }

    /// The `connection_creation_rate` of an address.
    #[must_use]
    pub fn of_address(&self, address: IpAddr) -> Option<Limit> {
        if self.entities.is_empty() {
            return None;
        }
        let entity = |name| QuotaEntity { ip: Some(name), ..QuotaEntity::default() };
        let client = entity(ip_name(address));
        let limits = self.resolve(&client, [client.clone(), entity(EntityName::Default)])?;
        limits.get(QuotaKey::ConnectionCreationRate).cloned()
    }

    /// Takes each key from the first candidate that has it.
    fn resolve(
        &self,
        client: &QuotaEntity,
        candidates: impl IntoIterator<Item = QuotaEntity>,
    ) -> Option<Box<Limits>> {
        let mut limits: Option<Box<Limits>> = None;
        for configured in candidates {
            for (key, value) in self.entities.get(&configured).into_iter().flat_map(QuotaValues::iter) {
                limits.get_or_insert_default().0[key as usize].get_or_insert_with(|| Limit {
                    value,
                    configured: configured.clone(),
                    shared_by: QuotaEntity {
                        user: configured.user.as_ref().and(client.user.clone()),
                        client_id: configured.client_id.as_ref().and(client.client_id.clone()),
                        ip: client.ip.clone(),
                    },
                });
            }
        }
        limits
    }

    pub fn replay(&mut self, record: &ClientQuota) -> Result<(), ReplayError> {
        let unknown = |name: &String| ReplayError::UnknownQuotaName(name.clone());
        let mut entity = QuotaEntity::default();
        for QuotaEntityPart { entity_type, name } in &record.entity {
            let part = entity.part_mut(entity_type).ok_or_else(|| unknown(entity_type))?;
            *part = Some(EntityName::from_nullable(name.as_deref()));
        }
        let mut values = QuotaValues::default();
        for QuotaLimit { key, value } in &record.limits {
            if value.is_nan() || *value <= 0.0 {
                return Err(ReplayError::InvalidQuotaValue(key.clone()));
            }
            values.set(QuotaKey::from_name(key).ok_or_else(|| unknown(key))?, Some(*value));
        }
        if self.entities.contains_key(&entity) {
            self.memory_bytes -= quota_bytes(&entity);
        }
        if values.is_empty() {
            self.entities.remove(&entity);
        } else {
            self.memory_bytes += quota_bytes(&entity);
            self.entities.insert(entity, values);
        }
        Ok(())
    }
}
