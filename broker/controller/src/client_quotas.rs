//! Handles AlterClientQuotas (KIP-546). The broker that received the request has validated each entry.

use super::draft::Draft;
use super::{Controller, ControllerResult, Reply};
use ottla_metadata::footprint::quota_bytes;
use ottla_metadata::memory::Use;
use ottla_metadata::quota::{QuotaAlteration, QuotaValue};
use ottla_types::limits::{QUOTA_ENTITIES, QUOTA_ENTITIES_PER_REQUEST};
use ottla_types::{ApiError, ErrorCode};
use std::collections::BTreeMap;

impl Controller {
    pub(super) fn alter_client_quotas(
        &mut self,
        alterations: &[QuotaAlteration],
        validate_only: bool,
    ) -> ControllerResult {
        if let Err(error) = self.check_quota_request(alterations.len()) {
            return ControllerResult::reply(Reply::AlterClientQuotas(vec![Err(error); alterations.len()]));
        }
        let mut mentions: BTreeMap<_, usize> = BTreeMap::new();
        for alteration in alterations {
            *mentions.entry(&alteration.entity).or_default() += 1;
        }
        let mut draft = self.draft();
        let results = alterations.iter().map(|alteration| match mentions[&alteration.entity] {
            1 => self.alter_quota(&mut draft, alteration),
            _ => Err(ApiError::new(ErrorCode::InvalidRequest, "The entity occurs more than once.")),
        });
        let reply = Reply::AlterClientQuotas(results.collect());
        if validate_only { ControllerResult::reply(reply) } else { self.finish(draft, reply) }
    }

    fn check_quota_request(&self, entities: usize) -> Result<(), ApiError> {
        if entities > QUOTA_ENTITIES_PER_REQUEST {
            let message = format!("A request can alter at most {QUOTA_ENTITIES_PER_REQUEST} quota entities.");
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        Ok(())
    }

    fn alter_quota(
        &self,
        draft: &mut Draft,
        QuotaAlteration { entity, changes }: &QuotaAlteration,
    ) -> Result<(), ApiError> {
        let entities = draft.image.client_quotas().entities();
        let before = entities.get(entity).copied().unwrap_or_default();
        let mut after = before;
        for (key, value) in changes {
            after.set(*key, value.map(QuotaValue::get));
        }
        if after == before {
            return Ok(());
        }
        if before.is_empty() && entities.len() >= QUOTA_ENTITIES {
            let message = format!(
                "The cluster has reached its limit of {QUOTA_ENTITIES} quota entities; delete unused ones, or use default quotas."
            );
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        if before.is_empty() {
            let claimant = self.allowances.claimant_of_quota(&draft.image, entity);
            self.check_memory(&draft.image, Use::Users, claimant, quota_bytes(entity))?;
        }
        draft.push(after.to_record(entity));
        Ok(())
    }
}
