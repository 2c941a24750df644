//! Turns Kafka's `ssl.*` settings into rustls configurations.
//!
//! Loading has three steps, so that a caller can detect changed files without decoding them:
//! [`TlsSettings::parse`] reads the settings, [`TlsSettings::read`] the files that they name, and
//! [`Stores::decode`] the keys and certificates in those.

mod ancestry;
mod ber;
mod client;
mod inline;
mod java_pattern;
mod jks;
mod keys;
mod name_constraints;
mod names;
mod path;
mod pem;
mod pkcs12;
mod policies;
mod principal;
mod refusal;
mod renewal;
mod revocation;
mod sent_chain;
mod server;
mod settings;
mod signature;
mod stores;
mod trusted;
mod usage;
mod verifier;

pub use ancestry::Lineage;
pub use client::ClientTls;
pub use inline::inline_stores;
pub use keys::Keys;
pub use names::matches_wildcards;
pub use principal::PrincipalMapper;
pub use refusal::explain;
pub use renewal::{Demands, Link};
pub use revocation::RevocationLists;
pub use server::{ClientAuth, ClientVerifier, client_verifier, server_config};
pub use settings::{FileContent, REVOCATION_LISTS, StoreContents, TlsSettings};
pub use stores::Stores;
pub use trusted::Trusted;
pub use verifier::{Fingerprint, KnownPeers, Verifier};

use revocation::CertificateId;
use rustls::pki_types::UnixTime;
use std::time::SystemTime;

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

fn unix_time(time: SystemTime) -> UnixTime {
    UnixTime::since_unix_epoch(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default())
}
