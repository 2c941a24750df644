//! Describes and alters client quotas (KIP-546).

use super::{Admin, check_error, missing, text};
use crate::error::{ApiError, ClientError};
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use ottla_protocol::StrBytes;
use ottla_types::quota::{EntityName, QuotaEntity, QuotaKey};
use std::collections::BTreeMap;

/// The limits of each entity that has any.
pub type ClientQuotas = BTreeMap<QuotaEntity, BTreeMap<QuotaKey, f64>>;

/// Changes to the quotas of one entity, which succeed or fail together.
#[derive(Debug, Clone, PartialEq)]
pub struct QuotaChange {
    pub entity: QuotaEntity,
    /// The new limit for each key; `None` removes the limit.
    pub values: BTreeMap<QuotaKey, Option<f64>>,
}

impl Admin {
    /// Returns all client quotas of the cluster, except for entity types and keys that this client does not know.
    pub async fn describe_client_quotas(&self) -> Result<ClientQuotas, ClientError> {
        let response = self.client.any().await?.send(DescribeClientQuotasRequest::default()).await?;
        check_error(response.error_code, response.error_message.as_ref())
            .map_err(|error| ClientError::refused("client quotas", error))?;
        let entries = response.entries.iter().flatten().filter_map(|entry| {
            let entity = entity_of(entry.entity.iter().map(|part| (&part.entity_type, &part.entity_name)))?;
            let values = entry.values.iter().filter_map(|it| Some((QuotaKey::from_name(&it.key)?, it.value)));
            Some((entity, values.collect()))
        });
        Ok(entries.collect())
    }

    /// Applies `changes`, or only checks them if `validate_only` is set. Returns a result for each, in order.
    pub async fn alter_client_quotas(
        &self,
        changes: &[QuotaChange],
        validate_only: bool,
    ) -> Result<Vec<Result<(), ApiError>>, ClientError> {
        let request = AlterClientQuotasRequest::default()
            .with_entries(changes.iter().map(entry).collect())
            .with_validate_only(validate_only);
        let response = self
            .send_to_controller(request, |response| {
                response.entries.first().map_or(0, |entry| entry.error_code)
            })
            .await?;
        // Apache Kafka does not respond in the order of the request.
        let results = response.entries.iter().filter_map(|entry| {
            let entity = entity_of(entry.entity.iter().map(|part| (&part.entity_type, &part.entity_name)))?;
            Some((entity, check_error(entry.error_code, entry.error_message.as_ref())))
        });
        let results: BTreeMap<_, _> = results.collect();
        let result_of = |change: &QuotaChange| results.get(&change.entity).cloned();
        changes.iter().map(|change| result_of(change).ok_or_else(|| missing("client quotas"))).collect()
    }
}

fn entry(change: &QuotaChange) -> EntryData {
    let parts = change.entity.parts().map(|(entity_type, name)| {
        EntityData::default()
            .with_entity_type(text(entity_type))
            .with_entity_name(name.as_nullable().map(text))
    });
    let operations = change.values.iter().map(|(key, value)| {
        OpData::default()
            .with_key(text(key.name()))
            .with_value(value.unwrap_or(0.0))
            .with_remove(value.is_none())
    });
    EntryData::default().with_entity(parts.collect()).with_ops(operations.collect())
}

fn entity_of<'a>(parts: impl Iterator<Item = (&'a StrBytes, &'a Option<StrBytes>)>) -> Option<QuotaEntity> {
    let mut entity = QuotaEntity::default();
    for (entity_type, name) in parts {
        *entity.part_mut(entity_type)? = Some(EntityName::from_nullable(name.as_deref()));
    }
    Some(entity)
}
