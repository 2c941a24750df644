//! The key derivation of RFC 5802, section 3.

use crate::sasl::Password;
use crate::sasl::password::{base36, random_text};
use aws_lc_rs::{digest, hmac, pbkdf2};
use ottla_types::scram::{DEFAULT_ITERATIONS, ScramCredential, ScramMechanism};
use std::num::NonZeroU32;
use subtle::ConstantTimeEq;

/// The PBKDF2 hash of a password, as AlterUserScramCredentials carries it. Its holder can authenticate.
pub struct SaltedPassword {
    pub mechanism: ScramMechanism,
    pub salt: Vec<u8>,
    pub iterations: u32,
    pub hash: Vec<u8>,
}

impl SaltedPassword {
    /// Hashes `password` with a random salt, which takes milliseconds.
    #[must_use]
    pub fn new(mechanism: ScramMechanism, password: &Password, iterations: u32) -> Self {
        Self::with_salt(mechanism, password, random_text().into_bytes(), iterations)
    }

    pub(super) fn with_salt(
        mechanism: ScramMechanism,
        password: &Password,
        salt: Vec<u8>,
        iterations: u32,
    ) -> Self {
        let algorithm = match mechanism {
            ScramMechanism::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            ScramMechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let mut hash = vec![0; hmac_algorithm(mechanism).digest_algorithm().output_len()];
        let rounds = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        pbkdf2::derive(algorithm, rounds, &salt, password.expose().as_bytes(), &mut hash);
        Self { mechanism, salt, iterations, hash }
    }

    pub(super) fn client_key(&self) -> Vec<u8> {
        sign(self.mechanism, &self.hash, "Client Key")
    }

    /// Derives the values that a broker stores.
    #[must_use]
    pub fn credential(&self) -> ScramCredential {
        ScramCredential {
            salt: self.salt.clone(),
            stored_key: stored_key(self.mechanism, &self.client_key()),
            server_key: sign(self.mechanism, &self.hash, "Server Key"),
            iterations: self.iterations,
        }
    }
}

/// Creates a credential with a random salt and the default number of iterations.
#[must_use]
pub fn credential(mechanism: ScramMechanism, password: &Password) -> ScramCredential {
    SaltedPassword::new(mechanism, password, DEFAULT_ITERATIONS).credential()
}

/// True if `credential` was derived from `password`.
#[must_use]
pub fn matches(mechanism: ScramMechanism, credential: &ScramCredential, password: &Password) -> bool {
    let salted =
        SaltedPassword::with_salt(mechanism, password, credential.salt.clone(), credential.iterations);
    is_client_key(mechanism, credential, &salted.client_key())
}

/// A credential for an unknown user that looks real to the client. No password matches its empty keys.
pub(in crate::sasl) fn decoy(mechanism: ScramMechanism, user: &str, seed: &[u8]) -> ScramCredential {
    let salt = base36(&sign(ScramMechanism::Sha512, seed, &format!("{mechanism} {user}"))).into_bytes();
    ScramCredential { salt, iterations: DEFAULT_ITERATIONS, ..ScramCredential::default() }
}

pub(super) fn is_client_key(mechanism: ScramMechanism, credential: &ScramCredential, key: &[u8]) -> bool {
    stored_key(mechanism, key).ct_eq(&credential.stored_key).into()
}

/// Turns the client key into the proof, or the proof into the client key. `None` if `value` has the wrong length.
pub(super) fn mask(
    mechanism: ScramMechanism,
    credential: &ScramCredential,
    auth_message: &str,
    value: &[u8],
) -> Option<Vec<u8>> {
    let signature = sign(mechanism, &credential.stored_key, auth_message);
    (value.len() == signature.len()).then(|| value.iter().zip(signature).map(|(a, b)| a ^ b).collect())
}

pub(super) fn sign(mechanism: ScramMechanism, key: &[u8], message: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac_algorithm(mechanism), key), message.as_bytes()).as_ref().to_vec()
}

fn stored_key(mechanism: ScramMechanism, client_key: &[u8]) -> Vec<u8> {
    digest::digest(hmac_algorithm(mechanism).digest_algorithm(), client_key).as_ref().to_vec()
}

fn hmac_algorithm(mechanism: ScramMechanism) -> hmac::Algorithm {
    match mechanism {
        ScramMechanism::Sha256 => hmac::HMAC_SHA256,
        ScramMechanism::Sha512 => hmac::HMAC_SHA512,
    }
}
