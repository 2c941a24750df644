//! Logs the stores in use, and what is wrong with them.

use super::reload::Reloader;
use super::timestamp;
use crate::config::{BrokerConfig, InterBrokerTlsMode};
use crate::network::RepeatLimit;
use crate::network::delegation::{CONSOLE, SQS};
use ottla_security::certificates::CertificateInfo;
use ottla_security::tls::{ClientAuth, Stores};
use ottla_types::broker_key;
use std::time::SystemTime;

/// The most certificates of one trust store that the log names.
const LOGGED_CERTIFICATES: usize = 10;

fn certificate(stores: &Stores, now: SystemTime) -> Option<CertificateInfo> {
    stores.keys.as_ref()?.served_chain(now).into_iter().next()
}

pub(super) fn log_stores(reloader: &Reloader, event: &str, now: SystemTime) {
    let Reloader { name: listener, stores, .. } = reloader;
    if let Some(CertificateInfo { subject, names, validity, .. }) = certificate(stores, now) {
        let expires = timestamp(validity.not_after);
        tracing::info!(listener, subject, names = names.join(","), %expires, "{event}");
    }
    let Some(trusted) = &stores.trusted else { return };
    for reason in trusted.unusable().take(LOGGED_CERTIFICATES) {
        tracing::warn!(reason, "a certificate of the trust store cannot be used");
    }
    if !stores.revoked.is_empty() {
        for ca in stores.revoked.unlisted(trusted).take(LOGGED_CERTIFICATES) {
            tracing::warn!(
                listener,
                ca,
                "a trusted CA has no revocation list, so all its certificates are admitted"
            );
        }
    }
}

pub(super) fn log_problems(reloader: &Reloader, now: SystemTime) {
    static LIMIT: RepeatLimit = RepeatLimit::new();
    let listener = reloader.name.as_str();
    for error in reloader.failures() {
        if LIMIT.pass((listener, &error.reason)).is_some() {
            tracing::warn!(listener, %error, "cannot reload the TLS certificate or trust store; the previous one stays in use");
        }
    }
    for error in reloader.faults(now) {
        if LIMIT.pass((listener, &error.reason)).is_some() {
            tracing::error!(listener, %error, "a TLS certificate or revocation list in use is not valid");
        }
    }
}

pub(super) fn warn_of_other_names(reloader: &Reloader, previous: &Stores, now: SystemTime) {
    let Some((before, after)) = certificate(previous, now).zip(certificate(&reloader.stores, now)) else {
        return;
    };
    if before.issuer != after.issuer {
        tracing::warn!(
            listener = reloader.name,
            issuer = after.issuer,
            "the new TLS certificate has another CA, which clients must trust"
        );
    }
    if before.subject != after.subject || before.names.iter().any(|name| !after.names.contains(name)) {
        tracing::warn!(
            listener = reloader.name,
            previous_subject = before.subject,
            previous_names = before.names.join(","),
            "the new TLS certificate has another subject or fewer names"
        );
    }
}

pub(super) fn warn_of_weak_settings(broker: &BrokerConfig, listener: &str) {
    if broker.tls_mode_of(listener) != InterBrokerTlsMode::Require {
        tracing::warn!(
            listener,
            "the listener also accepts plaintext until ottla.inter.broker.tls.mode is require"
        );
    }
    const KEY: &str = "ssl.client.auth";
    if broker.tls.listeners[listener].client_auth == ClientAuth::None
        && ![CONSOLE, SQS].contains(&listener)
        && broker.settings.get::<String>(broker_key!(KEY)) != "none"
        && broker.settings.for_listener(listener).get_prefixed::<String>(broker_key!(KEY)).is_none()
    {
        let prefix = listener.to_ascii_lowercase();
        tracing::warn!(
            listener,
            "ssl.client.auth does not apply to SASL_SSL listeners; set listener.name.{prefix}.ssl.client.auth"
        );
    }
}
