//! The TLS configuration of a listener.

use super::settings::{KEYSTORE, TRUSTSTORE};
use super::verifier::Verifier;
use super::{Stores, TlsError, TlsSettings, explain};
use rustls::ServerConfig;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::SingleCertAndKey;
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
    client_auth: ClientAuth,
) -> Result<ServerConfig, TlsError> {
    let identity = Arc::new(SingleCertAndKey::from(stores.require_identity()?.clone()));
    let algorithm = stores.require_identity()?.key.algorithm();
    let builder = ServerConfig::builder_with_provider(settings.provider.clone())
        .with_protocol_versions(&settings.versions)
        .map_err(|error| TlsError::new("ssl.enabled.protocols", error))?;
    let mut config = if let Some(verifier) = client_verifier(settings, stores, client_auth)? {
        let mut config = builder.with_client_cert_verifier(verifier).with_cert_resolver(identity);
        // A resumed session is not asked for its certificate again, and would outlive its expiry.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config
    } else {
        builder.with_no_client_auth().with_cert_resolver(identity)
    };
    let can_sign = |suite: &rustls::SupportedCipherSuite| suite.usable_for_signature_algorithm(algorithm);
    if !settings.provider.cipher_suites.iter().any(can_sign) {
        return Err(TlsError::new("ssl.cipher.suites", "has no suite for the type of the listener's key"));
    }
    config.ignore_client_order = true;
    Ok(config)
}

/// Verifies the chains of clients; `None` if the listener asks for none.
pub type ClientVerifier = Option<Arc<dyn ClientCertVerifier>>;

pub fn client_verifier(
    settings: &TlsSettings,
    stores: &Stores,
    client_auth: ClientAuth,
) -> Result<ClientVerifier, TlsError> {
    if client_auth == ClientAuth::None {
        return Ok(None);
    }
    // The system's CAs are no fallback here: they would admit the holder of any public certificate.
    let trusted = stores.trusted.clone();
    let trusted = trusted.ok_or_else(|| TlsError::new(TRUSTSTORE, "is needed for ssl.client.auth"))?;
    Ok(Some(Arc::new(Verifier::new(trusted, settings).with_client_auth(client_auth))))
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
        let chain = &self.require_identity()?.cert;
        let verifier = Verifier::new(self.trusted_or_system()?, settings);
        let now = UnixTime::since_unix_epoch(now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
        let server = format!("server at {host}");
        let name = ServerName::try_from(host).map_err(|error| rejected(&*server, &error))?;
        verifier
            .verify_server_cert(&chain[0], &chain[1..], &name, &[], now)
            .map_err(|error| rejected(&*server, &explain(&error)))?;
        if client_auth != ClientAuth::None {
            verifier
                .verify_client_cert(&chain[0], &chain[1..], now)
                .map_err(|error| rejected("client", &explain(&error)))?;
        }
        Ok(())
    }
}
