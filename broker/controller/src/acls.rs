//! Handles CreateAcls and DeleteAcls (Kafka's `AclControlManager`).

use super::draft::Draft;
use super::{Controller, ControllerResult, Reply};
use ottla_metadata::Acls;
use ottla_metadata::memory::Use;
use ottla_metadata::record::{AccessControlEntry, RemoveAccessControlEntry};
use ottla_types::acl::{Acl, AclFilter, HostPattern};
use ottla_types::limits::ACLS_CHANGED_PER_REQUEST;
use ottla_types::{ApiError, ErrorCode};
use std::collections::BTreeSet;

/// The ACLs that one filter deleted.
pub type DeletedAcls = Result<Vec<Acl>, ApiError>;

/// Bounds the time for which the filters of one request keep the controller from handling heartbeats.
const COMPARISONS_PER_REQUEST: usize = 10_000_000;

impl Controller {
    pub(super) fn create_acls(&mut self, acls: &[Acl]) -> ControllerResult {
        let mut draft = self.draft();
        let results = acls.iter().map(|acl| self.create_acl(&mut draft, acl)).collect();
        self.finish(draft, Reply::CreateAcls(results))
    }

    /// Returns false if the ACL exists already.
    pub(super) fn create_acl(&self, draft: &mut Draft, acl: &Acl) -> Result<bool, ApiError> {
        acl.validate().map_err(|error| ApiError::new(error.code(), error.to_string()))?;
        let existing = draft.image.acls();
        if existing.contains(acl) {
            return Ok(false);
        }
        if acl.names_network() {
            let invalid = |error| ApiError::new(ErrorCode::InvalidRequest, format!("The host {error}."));
            acl.host.parse::<HostPattern>().map_err(invalid)?;
        }
        if draft.records.len() >= ACLS_CHANGED_PER_REQUEST {
            let message = format!("Cannot create more than {ACLS_CHANGED_PER_REQUEST} ACLs in one request.");
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        let claimant = self.allowances.claimant_of_acl(&draft.image, acl);
        if let Err(mut error) =
            self.check_memory(&draft.image, Use::Acls, claimant, Acls::memory_bytes_of(acl))
        {
            if self.revocation_bytes() > 0 {
                *error.message.get_or_insert_default() += " Deleted ACLs count until each mirror has seen that its source lacks them, or is deleted.";
            }
            return Err(error);
        }
        draft.push(AccessControlEntry::from(acl));
        Ok(true)
    }

    /// As in Kafka, every filter sees the ACLs from before the request, so several may report the same one.
    pub(super) fn delete_acls(&mut self, filters: &[AclFilter]) -> ControllerResult {
        let existing = self.image.acls();
        let too_many = |message: String| Err(ApiError::new(ErrorCode::InvalidRequest, message));
        let (mut reported, mut comparisons) = (0, 0);
        let mut deleted = BTreeSet::new();
        let results = filters.iter().map(|filter| {
            if comparisons > COMPARISONS_PER_REQUEST {
                return too_many(
                    "Too many broad filters in one request; name a principal or a resource.".into(),
                );
            }
            let candidates = existing.candidates(filter).inspect(|_| comparisons += 1);
            let matching: BTreeSet<&Acl> = candidates.filter(|acl| filter.matches(acl)).collect();
            if reported + matching.len() > ACLS_CHANGED_PER_REQUEST {
                return too_many(format!(
                    "Cannot delete more than {ACLS_CHANGED_PER_REQUEST} ACLs in one request."
                ));
            }
            reported += matching.len();
            deleted.extend(matching.iter().copied());
            Ok(matching.into_iter().cloned().collect())
        });
        let results = results.collect();
        let mut draft = self.draft();
        self.remember_revocations(&mut draft, &deleted);
        for acl in deleted {
            self.allowances.note_deletion(&acl.principal);
            draft.push(RemoveAccessControlEntry { entry: acl.into() });
        }
        self.finish(draft, Reply::DeleteAcls(results))
    }
}
