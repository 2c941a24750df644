//! Turns Kafka's `ssl.*` settings into rustls configurations.
//!
//! Loading has three steps, so that a caller can detect changed files without decoding them:
//! [`TlsSettings::parse`] reads the settings, [`TlsSettings::read`] the files that they name, and
//! [`Stores::decode`] the keys and certificates in those.

mod ber;
mod client;
mod inline;
mod java_pattern;
mod jks;
mod name_constraints;
mod path;
mod pem;
mod pkcs12;
mod principal;
mod refusal;
mod server;
mod settings;
mod stores;
mod verifier;

pub use client::ClientTls;
pub use inline::inline_stores;
pub use principal::PrincipalMapper;
pub use refusal::explain;
pub use server::{ClientAuth, ClientVerifier, client_verifier, server_config};
pub use settings::{StoreContents, TlsSettings};
pub use stores::Stores;

/// A setting, or a file that it names, is unusable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {reason}")]
pub struct TlsError {
    /// The setting's key, without a listener prefix.
    pub key: &'static str,
    /// A sentence for the user, which never contains a secret.
    pub reason: String,
}

impl TlsError {
    fn new(key: &'static str, reason: impl ToString) -> Self {
        Self { key, reason: reason.to_string() }
    }
}
