//! Sets and deletes the access keys with which users sign SQS requests.

use super::{Controller, ControllerResult, Reply};
use ottla_metadata::Image;
use ottla_metadata::feature::{ACCESS_KEYS, METADATA_VERSION};
use ottla_metadata::footprint::access_key_bytes;
use ottla_metadata::memory::Use;
use ottla_metadata::record::AccessKey;
use ottla_types::security::{AccessSecret, Principal};
use ottla_types::{ApiError, ErrorCode, limits};
use std::ops::RangeInclusive;

/// Any signed request allows guessing its secret offline, so a short one is refused.
const SECRET_BYTES: RangeInclusive<usize> = 20..=128;

impl Controller {
    /// Deleting a key that does not exist succeeds.
    pub(super) fn set_access_key(&mut self, user: String, secret: Option<AccessSecret>) -> ControllerResult {
        let mut draft = self.draft();
        let result =
            secret.as_ref().map_or(Ok(()), |secret| self.check_access_key(&draft.image, &user, secret));
        if result.is_ok() && draft.image.access_keys().get(user.as_str()) != secret.as_ref() {
            draft.push(AccessKey { user, secret: secret.map(|secret| secret.0) });
        }
        self.finish(draft, Reply::SetAccessKey(result))
    }

    fn check_access_key(&mut self, image: &Image, user: &str, secret: &AccessSecret) -> Result<(), ApiError> {
        let unacceptable = |message: String| Err(ApiError::new(ErrorCode::UnacceptableCredential, message));
        if image.feature(METADATA_VERSION) < ACCESS_KEYS {
            let message =
                format!("Access keys need {METADATA_VERSION} {ACCESS_KEYS}; see docs/operate/upgrade.md.");
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
        }
        if !(1..=limits::SCRAM_FIELD_BYTES).contains(&user.len()) {
            return unacceptable(format!("A user name has from 1 to {} bytes", limits::SCRAM_FIELD_BYTES));
        }
        if Principal::user(user).is_reserved() {
            return unacceptable("ANONYMOUS and the names that begin with ottla: are reserved".to_owned());
        }
        if !SECRET_BYTES.contains(&secret.0.len()) {
            return unacceptable(format!(
                "A secret has from {} to {} bytes",
                SECRET_BYTES.start(),
                SECRET_BYTES.end()
            ));
        }
        let growth = if image.access_keys().contains_key(user) { 0 } else { access_key_bytes(user) };
        let claimant = self.allowances.claimant_of_user(image, user);
        self.check_memory(image, Use::Users, claimant, growth)
    }
}
