//! The broker's side of SCRAM. Both steps cost only a few HMACs.

use super::keys;
use super::message::{ClientFinal, ClientFirst, PLAIN_HEADER, encode};
use crate::sasl::server::{Credentials, Failure, FailureReason, ServerExchange, State, Step};
use ottla_types::scram::{ScramCredential, ScramMechanism};

/// The state between the server's first message and the client's proof.
#[derive(Debug)]
pub(in crate::sasl) struct AwaitingProof {
    mechanism: ScramMechanism,
    pub user: String,
    /// A decoy if the user is unknown, so that the exchange fails only at its end.
    credential: ScramCredential,
    is_known: bool,
    header: String,
    client_nonce: String,
    /// The client's nonce followed by the server's.
    nonce: String,
    /// The first message of each side, with which the signed text begins.
    first_messages: String,
}

pub(in crate::sasl) fn claimed_user(first_message: &str) -> Option<String> {
    Some(ClientFirst::parse(first_message)?.user)
}

/// Answers the client's first message.
pub(in crate::sasl) fn challenge(
    mechanism: ScramMechanism,
    message: &str,
    credentials: &dyn Credentials,
    server_nonce: &str,
) -> Result<Step, Failure> {
    let first = ClientFirst::parse(message).ok_or(FailureReason::Malformed)?;
    if first.is_token {
        return Err(FailureReason::DelegationToken.of(&first.user));
    }
    if first.authorization_id.is_some_and(|id| id != first.user) {
        return Err(FailureReason::AuthorizationId.of(&first.user));
    }
    let stored = credentials.scram_credential(&first.user, mechanism);
    // The decoy is always computed, so that both cases take as long.
    let decoy = keys::decoy(mechanism, &first.user, credentials.decoy_seed());
    let credential = stored.unwrap_or(&decoy).clone();
    let nonce = format!("{}{server_nonce}", first.nonce);
    let challenge = format!("r={nonce},s={},i={}", encode(&credential.salt), credential.iterations);
    let awaiting = AwaitingProof {
        mechanism,
        user: first.user,
        credential,
        is_known: stored.is_some(),
        header: first.header.to_owned(),
        client_nonce: first.nonce.to_owned(),
        nonce,
        first_messages: format!("{},{challenge}", first.bare),
    };
    Ok(Step::Challenge(challenge.into_bytes(), ServerExchange(State::ScramFinal(Box::new(awaiting)))))
}

impl AwaitingProof {
    pub(in crate::sasl) fn verify(
        self,
        message: &str,
        credentials: &dyn Credentials,
    ) -> Result<Step, Failure> {
        let last = ClientFinal::parse(message).ok_or_else(|| FailureReason::Malformed.of(&self.user))?;
        if !self.is_continued_by(&last) {
            return Err(FailureReason::Replayed.of(&self.user));
        }
        let Self { mechanism, credential, user, .. } = &self;
        if credentials.scram_credential(user, *mechanism) != self.is_known.then_some(credential) {
            return Err(FailureReason::CredentialChanged.of(user));
        }
        let auth_message = format!("{},{}", self.first_messages, last.without_proof);
        let client_key = keys::mask(*mechanism, credential, &auth_message, &last.proof);
        if !client_key.is_some_and(|key| keys::is_client_key(*mechanism, credential, &key)) {
            let reason =
                if self.is_known { FailureReason::WrongPassword } else { FailureReason::UnknownUser };
            return Err(reason.of(user));
        }
        let signature = keys::sign(*mechanism, &credential.server_key, &auth_message);
        Ok(Step::authenticated(user, format!("v={}", encode(signature)).into_bytes()))
    }

    /// Checks that the final message repeats the header and the nonce (CVE-2024-56128).
    fn is_continued_by(&self, last: &ClientFinal<'_>) -> bool {
        // librdkafka before 2.6.1 prepends its own nonce a second time.
        let has_nonce = last
            .nonce
            .strip_suffix(&self.nonce)
            .is_some_and(|rest| rest.is_empty() || rest == self.client_nonce);
        // Kafka ignores the header, so some clients leave their authorization id out of it.
        let has_header = [&self.header, PLAIN_HEADER].iter().any(|header| header.as_bytes() == last.header);
        has_nonce && has_header
    }
}
