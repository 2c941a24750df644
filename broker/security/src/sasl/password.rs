//! Passwords, and the random text from which passwords, salts and nonces are made.

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use std::fmt;
use subtle::ConstantTimeEq;

/// The length of random text. It yields 129 bits, and is the usual length of the salts of Kafka's tools.
const RANDOM_CHARACTERS: usize = 25;

/// A password or a bearer token. `Debug` hides it, and comparisons take constant time.
#[derive(Clone)]
pub struct Password(String);

impl Password {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// A random password of letters and digits, which needs no quoting in any file format.
    #[must_use]
    pub fn generate() -> Self {
        Self(random_text())
    }

    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl PartialEq for Password {
    /// Digests are compared, so that the time does not reveal the length either.
    fn eq(&self, other: &Self) -> bool {
        let hash = |password: &Self| digest(&SHA256, password.0.as_bytes());
        hash(self).as_ref().ct_eq(hash(other).as_ref()).into()
    }
}

impl Eq for Password {}

impl fmt::Debug for Password {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("[hidden]")
    }
}

pub(super) fn random_text() -> String {
    let mut bytes = [0; 2 * RANDOM_CHARACTERS];
    SystemRandom::new().fill(&mut bytes).expect("the operating system provides random bytes");
    base36(&bytes)
}

/// Maps pairs of bytes to digits and lowercase letters. A pair makes the bias negligible.
pub(super) fn base36(bytes: &[u8]) -> String {
    let pairs = bytes.as_chunks::<2>().0.iter().take(RANDOM_CHARACTERS);
    pairs.filter_map(|pair| char::from_digit(u32::from(u16::from_be_bytes(*pair)) % 36, 36)).collect()
}
