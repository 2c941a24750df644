//! SCRAM credentials (RFC 5802) in the form that the cluster metadata stores.

use std::fmt;
use std::ops::RangeInclusive;

/// The PBKDF2 iteration counts that Kafka accepts for a credential.
pub const ITERATIONS: RangeInclusive<u32> = 4096..=16384;

/// The iteration count that Kafka's tools use unless another is given.
pub const DEFAULT_ITERATIONS: u32 = 4096;

/// The hash function of a SCRAM credential. The discriminants are Kafka's ids (KIP-554).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ScramMechanism {
    Sha256 = 1,
    Sha512 = 2,
}

impl ScramMechanism {
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    #[must_use]
    pub const fn id(self) -> i8 {
        self as i8
    }

    #[must_use]
    pub fn from_id(id: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| i32::from(mechanism.id()) == id)
    }

    /// The name of the SASL mechanism.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }
}

impl fmt::Display for ScramMechanism {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

/// The values with which a broker verifies a password without knowing it.
#[derive(Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ScramCredential {
    pub salt: Vec<u8>,
    /// Verifies the client's proof.
    pub stored_key: Vec<u8>,
    /// Proves to the client that the broker holds the credential.
    pub server_key: Vec<u8>,
    pub iterations: u32,
}

/// The salt and the keys are omitted, because they allow guessing the password offline.
impl fmt::Debug for ScramCredential {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("ScramCredential")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}
