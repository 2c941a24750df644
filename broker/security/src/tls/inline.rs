//! Turns key stores and trust stores into PEM text, for a process that cannot read their files.

use super::settings::{INLINE_CHAIN, INLINE_KEY, INLINE_TRUSTED};
use super::{Stores, TlsError, TlsSettings, stores};
use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use std::collections::BTreeMap;

/// This many bytes are 64 characters of Base64 (RFC 7468).
const LINE_BYTES: usize = 48;

/// Replaces the locations, types and passwords of the stores by their contents. The private key is decrypted.
pub fn inline_stores(properties: &mut BTreeMap<String, String>) -> Result<(), TlsError> {
    let settings = TlsSettings::parse(&|key| properties.get(key).cloned())?;
    let contents = settings.read()?;
    let decoded = Stores::decode(&settings, &contents)?;
    if let Some(trusted) = &decoded.trusted {
        properties.insert(INLINE_TRUSTED.to_owned(), certificates(trusted.all()));
    }
    if let (Some(store), Some(bytes), Some(keys)) = (&settings.keystore, &contents.keystore, &decoded.keys) {
        let chain = decoded.client_chain(keys, UnixTime::now());
        let entries = stores::key_entries(&settings, store, bytes)
            .map_err(|reason| TlsError::new(store.key, reason))?;
        let key =
            entries.into_iter().find(|entry| entry.chain == chain).expect("the chain is from this store").key;
        let label = match PrivateKeyDer::try_from(key.as_slice()) {
            Ok(PrivateKeyDer::Pkcs1(_)) => "RSA PRIVATE KEY",
            Ok(PrivateKeyDer::Sec1(_)) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        };
        properties.insert(INLINE_KEY.to_owned(), section(label, &key));
        properties.insert(INLINE_CHAIN.to_owned(), certificates(chain.iter()));
    }
    properties.remove("ssl.key.password");
    for suffix in ["location", "type", "password"] {
        properties.remove(&format!("ssl.keystore.{suffix}"));
        properties.remove(&format!("ssl.truststore.{suffix}"));
    }
    Ok(())
}

fn certificates<'a>(certificates: impl Iterator<Item = &'a CertificateDer<'static>>) -> String {
    certificates.map(|der| section("CERTIFICATE", der)).collect()
}

fn section(label: &str, der: &[u8]) -> String {
    let lines: Vec<_> = der.chunks(LINE_BYTES).map(|line| BASE64_STANDARD.encode(line)).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}
