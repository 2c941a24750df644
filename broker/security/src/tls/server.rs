//! The TLS configuration of a listener.

use super::keys::Wishes;
use super::settings::{KEYSTORE, TRUSTSTORE};
use super::usage::Role;
use super::verifier::Verifier;
use super::{Keys, KnownPeers, Stores, TlsError, TlsSettings, explain, unix_time};
use rustls::ServerConfig;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::ServerName;
use rustls::server::NoServerSessionStorage;
use std::sync::Arc;
use std::time::SystemTime;

/// Whether a listener asks clients for a certificate (`ssl.client.auth`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    None,
    /// A client may connect without a certificate, but not with an invalid one.
    Requested,
    Required,
}

/// Builds a configuration with its own session cache, so that no session outlives a reload.
pub fn server_config(
    settings: &TlsSettings,
    stores: &Stores,
    verifier: ClientVerifier,
) -> Result<ServerConfig, TlsError> {
    let keys = stores.require_keys()?.clone();
    check_suites(settings, &keys)?;
    let builder = ServerConfig::builder_with_provider(settings.provider.clone())
        .with_protocol_versions(&settings.versions)
        .map_err(|error| TlsError::new("ssl.enabled.protocols", error))?;
    let mut config = if let Some(verifier) = verifier {
        let mut config = builder.with_client_cert_verifier(verifier).with_cert_resolver(keys);
        // A resumed session is not asked for its certificate again, and would outlive its expiry.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config
    } else {
        builder.with_no_client_auth().with_cert_resolver(keys)
    };
    config.ignore_client_order = true;
    Ok(config)
}

pub(super) fn check_suites(settings: &TlsSettings, keys: &Keys) -> Result<(), TlsError> {
    let has_key = |suite: &rustls::SupportedCipherSuite| {
        keys.all().iter().any(|key| suite.usable_for_signature_algorithm(key.key.algorithm()))
    };
    if !settings.provider.cipher_suites.iter().any(has_key) {
        return Err(TlsError::new("ssl.cipher.suites", "has no suite for the type of the listener's key"));
    }
    Ok(())
}

/// Verifies the chains of clients; `None` if the listener asks for none.
pub type ClientVerifier = Option<Arc<Verifier>>;

pub fn client_verifier(
    settings: &TlsSettings,
    stores: &Stores,
    client_auth: ClientAuth,
    peers: Option<KnownPeers>,
) -> Result<ClientVerifier, TlsError> {
    if client_auth == ClientAuth::None {
        return Ok(None);
    }
    // The system's CAs are no fallback here: they would admit the holder of any public certificate.
    let trusted = stores.trusted.clone();
    let trusted = trusted.ok_or_else(|| TlsError::new(TRUSTSTORE, "is needed for ssl.client.auth"))?;
    Ok(Some(Arc::new(
        Verifier::new(trusted, stores.revoked.clone(), settings).for_clients(client_auth, peers),
    )))
}

impl Stores {
    /// Checks that a broker with these stores could connect to another with the same stores at `host`.
    pub fn verify_for_inter_broker(
        &self,
        settings: &TlsSettings,
        client_auth: ClientAuth,
        host: &str,
        now: SystemTime,
    ) -> Result<(), TlsError> {
        let rejected = |role, error: &dyn ToString| {
            let error = error.to_string();
            TlsError::new(
                KEYSTORE,
                format!("other brokers would reject the certificate of a {role}: {error}"),
            )
        };
        let keys = self.require_keys()?;
        let verifier = Verifier::new(self.trusted_or_system()?, self.revoked.clone(), settings);
        let now = unix_time(now);
        let chain = &keys.choose(Role::Server, &Wishes { host: Some(host), ..Wishes::default() }, now).cert;
        let server = format!("server at {host}");
        let name = ServerName::try_from(host).map_err(|error| rejected(&*server, &error))?;
        verifier
            .verify_server_cert(&chain[0], &chain[1..], &name, &[], now)
            .map_err(|error| rejected(&*server, &explain(&error)))?;
        if client_auth != ClientAuth::None {
            let chain = self.client_chain(keys, now);
            verifier
                .verify_client(&chain[0], &chain[1..], now)
                .map_err(|error| rejected("client", &explain(&error)))?;
        }
        Ok(())
    }
}
