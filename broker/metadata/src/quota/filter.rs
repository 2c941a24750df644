//! The entity filter of a DescribeClientQuotas request (KIP-546).

use super::alteration::shorten;
use super::{invalid, parse_ip_name};
use ottla_types::quota::{EntityName, QuotaEntity};
use ottla_types::{ApiError, ErrorCode};
use std::collections::BTreeMap;

const MATCH_EXACT: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_ANY: i8 = 2;

/// A condition on one entity type, as it appears in the request.
#[derive(Debug, Clone, Copy)]
pub struct FilterComponent<'a> {
    pub entity_type: &'a str,
    pub match_type: i8,
    pub name: Option<&'a str>,
}

/// Selects the entities whose quotas are described.
#[derive(Debug)]
pub struct QuotaFilter<'a> {
    /// The types that an entity must have, each with the required name or `None` for any.
    required: BTreeMap<&'a str, Option<EntityName>>,
    /// A strict filter excludes entities that have further types.
    is_strict: bool,
}

impl<'a> QuotaFilter<'a> {
    /// # Errors
    /// `UnsupportedVersion` for an unknown entity type, as in Kafka, and otherwise `InvalidRequest`.
    pub fn parse(
        components: impl IntoIterator<Item = FilterComponent<'a>>,
        is_strict: bool,
    ) -> Result<Self, ApiError> {
        let mut required = BTreeMap::new();
        for component in components {
            let entity_type = component.entity_type;
            if required.insert(entity_type, component.required_name()?).is_some() {
                return Err(invalid(format!("The entity type {entity_type} occurs more than once.")));
            }
        }
        if required.contains_key(QuotaEntity::IP) && required.len() > 1 {
            return Err(invalid("An IP filter cannot be combined with a user or client id filter."));
        }
        Ok(Self { required, is_strict })
    }

    #[must_use]
    pub fn matches(&self, entity: &QuotaEntity) -> bool {
        let matching = entity.parts().filter(|(entity_type, name)| {
            self.required.get(entity_type).is_some_and(|wanted| wanted.as_ref().is_none_or(|it| it == *name))
        });
        matching.count() == self.required.len()
            && (!self.is_strict || entity.parts().count() == self.required.len())
    }
}

impl FilterComponent<'_> {
    fn required_name(self) -> Result<Option<EntityName>, ApiError> {
        match self.entity_type {
            QuotaEntity::USER | QuotaEntity::CLIENT_ID | QuotaEntity::IP => {}
            "" => return Err(invalid("Invalid empty entity type.")),
            other => {
                let message = format!("Unsupported entity type {}", shorten(other));
                return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
            }
        }
        match (self.match_type, self.name) {
            (MATCH_EXACT, Some(name)) => {
                let address = parse_ip_name(name).filter(|_| self.entity_type == QuotaEntity::IP);
                Ok(Some(address.unwrap_or_else(|| EntityName::Named(name.into()))))
            }
            (MATCH_DEFAULT, None) => Ok(Some(EntityName::Default)),
            (MATCH_ANY, None) => Ok(None),
            (MATCH_EXACT, None) => Err(invalid("An exact match requires a name.")),
            (MATCH_DEFAULT | MATCH_ANY, Some(_)) => Err(invalid("Only an exact match can have a name.")),
            (other, _) => Err(invalid(format!("Unknown match type {other}"))),
        }
    }
}
