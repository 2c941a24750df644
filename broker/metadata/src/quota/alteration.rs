//! Validates the entries of an AlterClientQuotas request, by the rules of Kafka's `ClientQuotaControlManager`.

use super::{invalid, parse_ip_name};
use ottla_types::ApiError;
use ottla_types::limits::QUOTA_NAME_BYTES;
use ottla_types::quota::{EntityName, QuotaEntity, QuotaKey};
use std::collections::BTreeSet;
use std::fmt;

/// A positive, finite limit. It is serialized as its bits, because parsing a float from JSON may round it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct QuotaValue(u64);

impl QuotaValue {
    fn new(key: QuotaKey, value: f64) -> Result<Self, ApiError> {
        let integer_max = match key {
            QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => Some(i64::MAX as f64),
            QuotaKey::ConnectionCreationRate => Some(f64::from(i32::MAX)),
            QuotaKey::RequestPercentage | QuotaKey::ControllerMutationRate => None,
        };
        if value.is_nan() || value <= 0.0 {
            Err(invalid(format!("Quota {key} must be greater than 0")))
        } else if value > integer_max.unwrap_or(f64::MAX) {
            Err(invalid(format!("The value for {key} is too large.")))
        } else if integer_max.is_some() && value.fract() > 1e-6 {
            Err(invalid(format!("{key} cannot be a fractional value.")))
        } else {
            Ok(Self(value.to_bits()))
        }
    }

    #[must_use]
    pub const fn get(self) -> f64 {
        f64::from_bits(self.0)
    }
}

/// Valid changes to the quotas of one entity.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct QuotaAlteration {
    pub entity: QuotaEntity,
    /// The new limit for each key; `None` removes the limit.
    pub changes: Vec<(QuotaKey, Option<QuotaValue>)>,
}

impl QuotaAlteration {
    /// Validates an entity, given as pairs of type and name, and its operations, given as pairs of key and value.
    ///
    /// # Errors
    /// `InvalidRequest`, with the reason.
    pub fn parse<'a>(
        parts: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
        operations: impl IntoIterator<Item = (&'a str, Option<f64>)>,
    ) -> Result<Self, ApiError> {
        let entity = parse_entity(parts)?;
        let fits_entity = |key: &QuotaKey| (*key == QuotaKey::ConnectionCreationRate) == entity.ip.is_some();
        let mut names = BTreeSet::new();
        let mut changes = Vec::new();
        for (name, value) in operations {
            if !names.insert(name) {
                return Err(invalid(format!("Duplicate quota key {}", shorten(name))));
            }
            match (QuotaKey::from_name(name).filter(fits_entity), value) {
                (Some(key), Some(value)) => changes.push((key, Some(QuotaValue::new(key, value)?))),
                (Some(key), None) => changes.push((key, None)),
                (None, Some(_)) => {
                    return Err(invalid(format!("Invalid configuration key {}", shorten(name))));
                }
                // Kafka accepts the removal of any key that is not set.
                (None, None) => {}
            }
        }
        Ok(Self { entity, changes })
    }
}

/// Formats the changes as `user="alice": producer_byte_rate=1024, request_percentage removed`.
impl fmt::Display for QuotaAlteration {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let changes = self.changes.iter().map(|(key, value)| match value {
            Some(value) => format!("{key}={}", value.get()),
            None => format!("{key} removed"),
        });
        write!(formatter, "{}: {}", self.entity, changes.collect::<Vec<_>>().join(", "))
    }
}

fn parse_entity<'a>(
    parts: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
) -> Result<QuotaEntity, ApiError> {
    let mut entity = QuotaEntity::default();
    for (entity_type, name) in parts {
        let Some(part) = entity.part_mut(entity_type) else {
            return Err(invalid(format!("Unhandled client quota entity type: {}", shorten(entity_type))));
        };
        if part.replace(parse_name(entity_type, name)?).is_some() {
            return Err(invalid(format!("The entity type {entity_type} occurs more than once.")));
        }
    }
    match (entity.ip.is_some(), entity.user.is_some() || entity.client_id.is_some()) {
        (false, false) => Err(invalid("Invalid empty client quota entity")),
        (true, true) => Err(invalid("An IP entity cannot be combined with a user or a client id.")),
        _ => Ok(entity),
    }
}

fn parse_name(entity_type: &str, name: Option<&str>) -> Result<EntityName, ApiError> {
    match name {
        Some("") => Err(invalid(format!("Empty {entity_type} not supported"))),
        Some(name) if name.len() > QUOTA_NAME_BYTES => {
            Err(invalid(format!("The {entity_type} is longer than {QUOTA_NAME_BYTES} bytes.")))
        }
        Some(name) if entity_type == QuotaEntity::IP => parse_ip_name(name).ok_or_else(|| {
            invalid(format!("{name} is not a valid IP address. Host names are not resolved."))
        }),
        name => Ok(EntityName::from_nullable(name)),
    }
}

/// Keeps an error message that repeats a part of the request within the size of a protocol string.
pub(super) fn shorten(text: &str) -> &str {
    &text[..text.floor_char_boundary(QUOTA_NAME_BYTES)]
}
