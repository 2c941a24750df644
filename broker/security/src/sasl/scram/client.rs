//! The client's side of SCRAM, which also verifies that the broker holds the credential.

use super::keys::{self, SaltedPassword};
use super::message::{PLAIN_HEADER, ServerFirst, decode, encode, escape};
use crate::sasl::{ExchangeError, Password};
use ottla_types::scram::{ITERATIONS, ScramMechanism};
use subtle::ConstantTimeEq;

pub(in crate::sasl) struct AwaitingChallenge {
    mechanism: ScramMechanism,
    password: Password,
    nonce: String,
    first_bare: String,
}

pub(in crate::sasl) struct AwaitingSignature {
    expected: Vec<u8>,
}

impl AwaitingChallenge {
    /// Returns the client's first message and the state that awaits the answer.
    pub fn start(mechanism: ScramMechanism, user: &str, password: Password, nonce: String) -> (String, Self) {
        let first_bare = format!("n={},r={nonce}", escape(user));
        (format!("{PLAIN_HEADER}{first_bare}"), Self { mechanism, password, nonce, first_bare })
    }

    /// Hashes the password and returns the client's final message.
    pub fn prove(self, challenge: &str) -> Result<(String, AwaitingSignature), ExchangeError> {
        let Self { mechanism, password, nonce, first_bare } = self;
        let first = ServerFirst::parse(challenge).ok_or(ExchangeError::Malformed)?;
        if first.nonce.strip_prefix(&nonce).is_none_or(str::is_empty) {
            return Err(ExchangeError::Malformed);
        }
        // An impostor could ask for a hash that is easy to reverse, or for one that never finishes.
        if !ITERATIONS.contains(&first.iterations) {
            return Err(ExchangeError::Iterations(first.iterations));
        }
        let salted = SaltedPassword::with_salt(mechanism, &password, first.salt, first.iterations);
        let credential = salted.credential();
        let without_proof = format!("c={},r={}", encode(PLAIN_HEADER), first.nonce);
        let auth_message = format!("{first_bare},{challenge},{without_proof}");
        let proof = keys::mask(mechanism, &credential, &auth_message, &salted.client_key())
            .expect("a key and a signature of one mechanism have the same length");
        let expected = keys::sign(mechanism, &credential.server_key, &auth_message);
        Ok((format!("{without_proof},p={}", encode(proof)), AwaitingSignature { expected }))
    }
}

impl AwaitingSignature {
    pub fn verify(self, message: &str) -> Result<(), ExchangeError> {
        let signature = message.split(',').next().and_then(|first| decode(first.strip_prefix("v=")?));
        let is_valid = signature.is_some_and(|signature| signature.ct_eq(&self.expected).into());
        if is_valid { Ok(()) } else { Err(ExchangeError::ServerSignature) }
    }
}
