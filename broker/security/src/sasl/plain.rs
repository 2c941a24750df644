//! The PLAIN mechanism (RFC 4616), verified against configured passwords and SCRAM credentials.

use super::server::{Credentials, Failure, FailureReason, Step};
use super::{Password, scram};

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
    // A decoy is hashed in place of each missing credential, so that the response takes as long.
    let candidate = |&mechanism| match credentials.scram_credential(&user, mechanism) {
        Some(stored) => (mechanism, stored.clone(), true),
        None => (mechanism, scram::decoy(mechanism, &user, credentials.decoy_seed()), false),
    };
    let candidates: Vec<_> = credentials.mechanisms_for_plain().iter().map(candidate).collect();
    let stored = candidates.iter().filter(|(.., is_stored)| *is_stored).count();
    let is_known = configured.is_some() || stored > 0;
    let count_matches = move || {
        candidates.iter().filter(|(mechanism, it, _)| scram::matches(*mechanism, it, &password)).count()
    };
    Ok(Step::Expensive(Box::new(move || match count_matches() {
        0 if is_known => Step::Failed(FailureReason::WrongPassword.of(&user)),
        0 => Step::Failed(FailureReason::UnknownUser.of(&user)),
        matches if matches < stored => Step::Failed(FailureReason::DifferentPasswords.of(&user)),
        _ => Step::authenticated(&user, Vec::new()),
    })))
}
