//! Reads certificates and private keys in PEM format.
//!
//! The parser of rustls needs line breaks, which a properties file drops from its values, and skips encrypted keys.

use base64::prelude::{BASE64_STANDARD, Engine};
use p12_keystore::Pkcs12Archive;
use rustls::pki_types::CertificateDer;

const BEGIN: &str = "-----BEGIN ";
const CONVERSION: &str = "convert it with `openssl pkcs8 -topk8 -v2 aes256`";

pub(super) fn is_pem(bytes: &[u8]) -> bool {
    bytes.windows(BEGIN.len()).any(|window| window == BEGIN.as_bytes())
}

pub(super) struct Pem(Vec<Section>);

struct Section {
    label: String,
    der: Vec<u8>,
}

impl Pem {
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, String> {
        let section = |text: &str| {
            let (label, rest) = text.split_once("-----")?;
            let (body, _) = rest.split_once(&format!("-----END {label}-----"))?;
            let der = BASE64_STANDARD.decode(body.split_whitespace().collect::<String>()).ok()?;
            Some(Section { label: label.to_owned(), der })
        };
        // Kafka's container images unescape line breaks in environment variables.
        let text = String::from_utf8_lossy(bytes).replace("\\n", "\n");
        if text.contains("Proc-Type: 4,ENCRYPTED") {
            return Err(format!("the private key is encrypted in OpenSSL's legacy format; {CONVERSION}"));
        }
        let sections: Option<_> = text.split(BEGIN).skip(1).map(section).collect();
        sections.map(Self).ok_or_else(|| "a PEM section is malformed or incomplete".to_owned())
    }

    pub(super) fn into_certificates(self) -> Vec<CertificateDer<'static>> {
        let certificates = self.0.into_iter().filter(|section| section.label == "CERTIFICATE");
        certificates.map(|section| section.der.into()).collect()
    }

    /// The only private key, decrypted if necessary.
    pub(super) fn private_key(&self, password: Option<&str>) -> Result<Vec<u8>, String> {
        let mut keys = self.0.iter().filter(|section| section.label.ends_with("PRIVATE KEY"));
        match (keys.next(), keys.next()) {
            (None, _) => Err("the store has no private key".to_owned()),
            (Some(_), Some(_)) => Err("the store has more than one private key".to_owned()),
            (Some(key), None) if key.label == "ENCRYPTED PRIVATE KEY" => {
                let password =
                    password.ok_or("the private key is encrypted, but ssl.key.password is not set")?;
                decrypt(&key.der, password).ok_or_else(|| {
                    format!(
                        "ssl.key.password does not decrypt the private key; if it is correct, {CONVERSION}"
                    )
                })
            }
            (Some(key), None) => Ok(key.der.clone()),
        }
    }
}

/// Decrypts a PKCS#8 key by wrapping it in a PKCS12 store (RFC 7292). The PKCS12 library supports both AES and
/// the 3DES scheme that Java has long required, while the PKCS#8 library lacks the latter.
fn decrypt(encrypted_key: &[u8], password: &str) -> Option<Vec<u8>> {
    const VERSION_3: &[u8] = b"\x02\x01\x03";
    const DATA_OID: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
    const SHROUDED_KEY_OID: &[u8] = b"\x06\x0b\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
    let sequence = |fields: &[&[u8]]| der(0x30, &fields.concat());
    let explicit = |content: &[u8]| der(0xa0, content);
    let octets = |content: &[u8]| der(0x04, content);
    let list_of_one = |item: &[u8]| sequence(&[DATA_OID, &explicit(&octets(&sequence(&[item])))]);
    let bag = sequence(&[SHROUDED_KEY_OID, &explicit(encrypted_key)]);
    let store = sequence(&[VERSION_3, &list_of_one(&list_of_one(&bag))]);
    Some(Pkcs12Archive::from_pkcs12(&store, password).ok()?.keys.first()?.key.as_der().to_vec())
}

fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let length = &length[content.len().leading_zeros() as usize / 8..];
    match content.len() {
        short @ ..0x80 => [&[tag, short as u8], content].concat(),
        _ => [&[tag, 0x80 | length.len() as u8], length, content].concat(),
    }
}
