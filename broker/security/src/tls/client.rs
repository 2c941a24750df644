//! The TLS configuration of outgoing connections.

use super::verifier::Verifier;
use super::{Stores, TlsError, TlsSettings};
use arc_swap::ArcSwap;
use rustls::ClientConfig;
use rustls::client::Resumption;
use std::fmt;
use std::sync::Arc;

/// The trusted CAs and the client certificate for new connections. Clones share later replacements.
#[derive(Clone)]
pub struct ClientTls(Arc<ArcSwap<ClientConfig>>);

impl fmt::Debug for ClientTls {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("ClientTls")
    }
}

/// Only clones are equal, because only they share later replacements.
impl PartialEq for ClientTls {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for ClientTls {}

impl ClientTls {
    pub fn new(settings: &TlsSettings, stores: &Stores) -> Result<Self, TlsError> {
        let verifier = Verifier::new(stores.trusted_or_system()?, stores.revoked.clone(), settings);
        let builder = ClientConfig::builder_with_provider(settings.provider.clone())
            .with_protocol_versions(&settings.versions)
            .map_err(|error| TlsError::new("ssl.enabled.protocols", error))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match stores.keys.clone() {
            Some(keys) => builder.with_client_cert_resolver(keys),
            None => builder.with_no_client_auth(),
        };
        // A resumed session would skip the verification of the server's certificate.
        config.resumption = Resumption::disabled();
        Ok(Self(Arc::new(ArcSwap::from_pointee(config))))
    }

    /// Reads and decodes the stores that `settings` name.
    pub fn load(settings: &TlsSettings) -> Result<Self, TlsError> {
        Self::new(settings, &Stores::decode(settings, &settings.read()?)?)
    }

    /// Makes this value and its clones use the configuration of `other` for new connections.
    pub fn replace_with(&self, other: &Self) {
        self.0.store(other.config());
    }

    #[must_use]
    pub fn config(&self) -> Arc<ClientConfig> {
        self.0.load_full()
    }
}
