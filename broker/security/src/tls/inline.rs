//! Turns key stores and trust stores into PEM text, for a process that cannot read their files.

use super::settings::{INLINE_CHAIN, INLINE_KEY, INLINE_TRUSTED};
use super::{Stores, TlsError, TlsSettings, stores};
use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::collections::BTreeMap;

/// This many bytes are 64 characters of Base64 (RFC 7468).
const LINE_BYTES: usize = 48;

/// Replaces the locations, types and passwords of the stores by their contents. The private key is decrypted.
pub fn inline_stores(properties: &mut BTreeMap<String, String>) -> Result<(), TlsError> {
    let settings = TlsSettings::parse(&|key| properties.get(key).cloned())?;
    let contents = settings.read()?;
    if let Some(trusted) = Stores::decode(&settings, &contents)?.trusted {
        properties.insert(INLINE_TRUSTED.to_owned(), certificates(&trusted));
    }
    if let Some((store, bytes)) = settings.keystore.as_ref().zip(contents.keystore) {
        let (key, chain) = stores::key_and_chain(&settings, store, &bytes)
            .map_err(|reason| TlsError::new(store.key, reason))?;
        let label = match PrivateKeyDer::try_from(key.as_slice()) {
            Ok(PrivateKeyDer::Pkcs1(_)) => "RSA PRIVATE KEY",
            Ok(PrivateKeyDer::Sec1(_)) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        };
        properties.insert(INLINE_KEY.to_owned(), section(label, &key));
        properties.insert(INLINE_CHAIN.to_owned(), certificates(&chain));
    }
    properties.remove("ssl.key.password");
    for suffix in ["location", "type", "password"] {
        properties.remove(&format!("ssl.keystore.{suffix}"));
        properties.remove(&format!("ssl.truststore.{suffix}"));
    }
    Ok(())
}

fn certificates(certificates: &[CertificateDer<'_>]) -> String {
    certificates.iter().map(|der| section("CERTIFICATE", der)).collect()
}

fn section(label: &str, der: &[u8]) -> String {
    let lines: Vec<_> = der.chunks(LINE_BYTES).map(|line| BASE64_STANDARD.encode(line)).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}
