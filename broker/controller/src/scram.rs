//! AlterUserScramCredentials (KIP-554), with the errors of Kafka's `ScramControlManager`.

use super::{Controller, ControllerResult, Reply};
use ottla_metadata::footprint::credential_bytes;
use ottla_metadata::memory::Use;
use ottla_metadata::record::{AccessKey, RemoveUserScramCredential, UserScramCredential};
use ottla_metadata::{Image, MetadataRecord};
use ottla_types::scram::{ITERATIONS, ScramCredential, ScramMechanism};
use ottla_types::security::Principal;
use ottla_types::{ApiError, ErrorCode, limits};
use std::collections::BTreeMap;

/// Sets or deletes one credential.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ScramAlteration {
    pub user: String,
    /// The id that the client sent, which may be unknown.
    pub mechanism: i8,
    /// `None` deletes the credential.
    pub credential: Option<ScramCredential>,
}

impl Controller {
    /// Returns one result per user. As in Kafka, a request may alter each user only once.
    pub(super) fn alter_scram_credentials(&mut self, alterations: Vec<ScramAlteration>) -> ControllerResult {
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        for alteration in &alterations {
            *counts.entry(alteration.user.clone()).or_default() += 1;
        }
        let mut draft = self.draft();
        let mut results = Vec::new();
        for alteration in alterations {
            let Some((user, count)) = counts.remove_entry(&alteration.user) else { continue };
            let record = match self.credential_record(&draft.image, alteration) {
                Ok(_) if count > 1 => Err(ApiError::new(
                    ErrorCode::DuplicateResource,
                    "A user credential cannot be altered twice in the same request",
                )),
                record => record,
            };
            let result = record.map(|record| draft.push(record));
            // Deleting the last password deletes the user, whichever tool does it.
            let is_deleted = result.is_ok() && !draft.image.scram_users().contains_key(user.as_str());
            if is_deleted && draft.image.access_keys().contains_key(user.as_str()) {
                draft.push(AccessKey { user: user.clone(), secret: None });
            }
            results.push((user, result));
        }
        self.finish(draft, Reply::AlterScramCredentials(results))
    }

    fn credential_record(
        &mut self,
        image: &Image,
        alteration: ScramAlteration,
    ) -> Result<MetadataRecord, ApiError> {
        let ScramAlteration { user, mechanism, credential } = alteration;
        if user.is_empty() {
            return Err(unacceptable("Username must not be empty"));
        }
        let mechanism = ScramMechanism::from_id(mechanism.into())
            .ok_or_else(|| ApiError::new(ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism"))?;
        match credential {
            Some(credential) => {
                check_credential(image, &user, &credential)?;
                let replaced_bytes =
                    image.scram_credential(&user, mechanism).map(|old| credential_bytes(&user, old));
                let claimant = self.allowances.claimant_of_user(image, &user);
                let growth = credential_bytes(&user, &credential).saturating_sub(replaced_bytes.unwrap_or(0));
                self.check_memory(image, Use::Users, claimant, growth)?;
                Ok(UserScramCredential::new(&user, mechanism, credential).into())
            }
            None if image.scram_credential(&user, mechanism).is_some() => {
                self.allowances.note_deletion(&format!("User:{user}"));
                Ok(RemoveUserScramCredential { user, mechanism: mechanism.id().into() }.into())
            }
            None => Err(ApiError::new(
                ErrorCode::ResourceNotFound,
                "Attempt to delete a user credential that does not exist",
            )),
        }
    }
}

fn check_credential(image: &Image, user: &str, credential: &ScramCredential) -> Result<(), ApiError> {
    let users = image.scram_users();
    if credential.iterations < *ITERATIONS.start() {
        Err(unacceptable("Too few iterations"))
    } else if credential.iterations > *ITERATIONS.end() {
        Err(unacceptable("Too many iterations"))
    } else if credential.salt.is_empty() || credential.stored_key.is_empty() {
        Err(unacceptable("The salt and the salted password must not be empty"))
    } else if Principal::user(user).is_reserved() && !users.contains_key(user) {
        Err(unacceptable("ANONYMOUS and the names that begin with ottla: are reserved"))
    } else if user.len().max(credential.salt.len()) > limits::SCRAM_FIELD_BYTES {
        Err(unacceptable(format!(
            "The user name and the salt are limited to {} bytes",
            limits::SCRAM_FIELD_BYTES
        )))
    } else if users.len() >= limits::SCRAM_USERS && !users.contains_key(user) {
        let message = format!(
            "The cluster has reached its limit of {} SCRAM users; delete unused ones",
            limits::SCRAM_USERS
        );
        Err(ApiError::new(ErrorCode::PolicyViolation, message))
    } else {
        Ok(())
    }
}

fn unacceptable(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::UnacceptableCredential, message)
}
