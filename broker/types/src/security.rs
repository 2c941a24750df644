//! Identities and protocols that authentication, authorization and quotas share.

use std::fmt;
use std::str::FromStr;
use std::sync::{Arc, LazyLock};

/// An authenticated identity in the form `Type:name` (Kafka's `KafkaPrincipal`).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal(Arc<str>);

/// The secret of a user's access key, with which SQS requests are signed. `Debug` hides it.
#[derive(Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct AccessSecret(pub String);

impl fmt::Debug for AccessSecret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("AccessSecret(..)")
    }
}

/// A principal that lacks the colon between its type and its name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected a principal in the form Type:name, such as User:alice, but got {0:?}")]
pub struct InvalidPrincipal(pub String);

impl Principal {
    /// The principal `User:name`, which all built-in mechanisms produce.
    #[must_use]
    pub fn user(name: &str) -> Self {
        Self(format!("User:{name}").into())
    }

    /// `User:ANONYMOUS`, the principal of a connection that has not authenticated.
    #[must_use]
    pub fn anonymous() -> &'static Self {
        static ANONYMOUS: LazyLock<Principal> = LazyLock::new(|| Principal::user("ANONYMOUS"));
        &ANONYMOUS
    }

    /// True for the principals that no client may log in as: those of Ottla's own components, and the anonymous
    /// one, which is a super user wherever brokers connect in plaintext.
    #[must_use]
    pub fn is_reserved(&self) -> bool {
        self.name().starts_with("ottla:") || self == Self::anonymous()
    }

    /// The part after the first colon.
    #[must_use]
    pub fn name(&self) -> &str {
        self.0.split_once(':').map_or("", |(_, name)| name)
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Principal {
    type Err = InvalidPrincipal;

    fn from_str(text: &str) -> Result<Self, InvalidPrincipal> {
        if text.contains(':') { Ok(Self(text.into())) } else { Err(InvalidPrincipal(text.to_owned())) }
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

/// How the connections of a listener are encrypted and authenticated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SecurityProtocol {
    #[default]
    Plaintext,
    Ssl,
    SaslPlaintext,
    SaslSsl,
}

impl SecurityProtocol {
    /// All protocols, in the order of Kafka's numeric ids.
    pub const ALL: [Self; 4] = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];

    /// The spelling in `listener.security.protocol.map` and `security.protocol`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// Parses a protocol name, ignoring case as Kafka does.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|protocol| protocol.name().eq_ignore_ascii_case(name))
    }

    #[must_use]
    pub fn uses_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    #[must_use]
    pub fn uses_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }
}

/// The log target of the audit log: authentications, denied requests and changes of security settings.
pub const AUDIT_TARGET: &str = "ottla::audit";
