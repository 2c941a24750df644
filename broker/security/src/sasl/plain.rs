//! The PLAIN mechanism (RFC 4616), verified against configured passwords and SCRAM credentials.

use super::server::{Credentials, Failure, FailureReason, Step};
use super::{Password, scram};
use ottla_types::scram::ScramMechanism;

pub(super) fn message(user: &str, password: &Password) -> Vec<u8> {
    format!("\0{user}\0{}", password.expose()).into_bytes()
}

pub(super) fn verify(message: &str, credentials: &dyn Credentials) -> Result<Step, Failure> {
    let fields: Vec<&str> = message.splitn(4, '\0').collect();
    let [authorization_id, user, password] = fields[..] else { return Err(FailureReason::Malformed.into()) };
    if user.is_empty() || password.is_empty() {
        return Err(FailureReason::Malformed.into());
    }
    if !authorization_id.is_empty() && authorization_id != user {
        return Err(FailureReason::AuthorizationId.of(user));
    }
    let (user, password) = (user.to_owned(), Password::new(password));
    let configured = credentials.plain_password(&user);
    if configured == Some(&password) {
        return Ok(Step::authenticated(&user, Vec::new()));
    }
    let stored = [ScramMechanism::Sha512, ScramMechanism::Sha256]
        .into_iter()
        .find_map(|mechanism| Some((mechanism, credentials.scram_credential(&user, mechanism)?.clone())));
    let is_known = configured.is_some() || stored.is_some();
    // The password of an unknown user is hashed too, so that the response takes as long.
    let (mechanism, credential) = stored.unwrap_or_else(|| {
        (ScramMechanism::Sha512, scram::decoy(ScramMechanism::Sha512, &user, credentials.decoy_seed()))
    });
    Ok(Step::Expensive(Box::new(move || match scram::matches(mechanism, &credential, &password) {
        true => Step::authenticated(&user, Vec::new()),
        false if is_known => Step::Failed(FailureReason::WrongPassword.of(&user)),
        false => Step::Failed(FailureReason::UnknownUser.of(&user)),
    })))
}
