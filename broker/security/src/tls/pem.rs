//! Reads certificates, revocation lists and private keys in PEM format.
//!
//! The parser of rustls needs line breaks, which a properties file drops from its values, and skips encrypted keys.

use super::pkcs12;
use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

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
        // A line with a whole section is the value of a property, which has lost its line breaks after a comment.
        let is_comment = |line: &str| {
            line.trim_start().starts_with('#') && !(line.contains(BEGIN) && line.contains("-----END "))
        };
        let text: String = text.split_inclusive('\n').filter(|line| !is_comment(line)).collect();
        if text.contains("Proc-Type: 4,ENCRYPTED") {
            return Err(format!("the private key is encrypted in OpenSSL's legacy format; {CONVERSION}"));
        }
        let sections: Option<_> = text.split(BEGIN).skip(1).map(section).collect();
        sections.map(Self).ok_or_else(|| "a PEM section is malformed or incomplete".to_owned())
    }

    pub(super) fn into_certificates(self) -> Vec<CertificateDer<'static>> {
        let certificate = |Section { label, mut der }| match &*label {
            "CERTIFICATE" | "X509 CERTIFICATE" => Some(der.into()),
            // OpenSSL appends its trust settings, which Java ignores too.
            "TRUSTED CERTIFICATE" => {
                der.truncate(der.len() - X509Certificate::from_der(&der).map_or(0, |(rest, _)| rest.len()));
                Some(der.into())
            }
            _ => None,
        };
        self.0.into_iter().filter_map(certificate).collect()
    }

    /// The encoded lists, one after the other.
    pub(super) fn into_revocation_lists(self) -> Vec<u8> {
        self.0
            .into_iter()
            .filter(|section| section.label == "X509 CRL")
            .flat_map(|section| section.der)
            .collect()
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
                pkcs12::decrypt_key(&key.der, password).ok_or_else(|| {
                    format!(
                        "ssl.key.password does not decrypt the private key; if it is correct, {CONVERSION}"
                    )
                })
            }
            (Some(key), None) => Ok(key.der.clone()),
        }
    }
}
