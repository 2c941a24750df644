//! Finds the usual mistakes in the Secrets of a bucket, with which no broker would start. No error has a value.

use crate::certificates::CA_CERTIFICATE;
use k8s_openapi::api::core::v1::Secret;
use ottla_types::tier::{BucketUrl, Cloud};
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::collections::BTreeMap;

/// A broker ignores all keys without one of these prefixes.
const PREFIXES: [&str; 3] = ["AWS_", "GOOGLE_", "AZURE_"];
const AWS_PAIR: [&str; 2] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
const GOOGLE_KEY: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";
const AZURE_KEY: &str = "AZURE_STORAGE_ACCOUNT_KEY";

/// Completes a sentence about the Secret with the credentials for `url`.
#[must_use]
pub fn credentials_fault(url: &str, secret: &Secret) -> Option<String> {
    // The validation of the spec reports any other URL.
    let Ok(BucketUrl::Cloud { cloud, .. }) = BucketUrl::parse(url) else { return None };
    let (prefix, example) = match cloud {
        Cloud::S3 => ("AWS_", AWS_PAIR[0]),
        Cloud::Gcs => ("GOOGLE_", GOOGLE_KEY),
        Cloud::Azure { .. } => ("AZURE_", AZURE_KEY),
    };
    let entries = secret.data.iter().flatten();
    let mut variables: BTreeMap<_, _> =
        entries.map(|(key, value)| (key.to_ascii_uppercase(), &value.0)).collect();
    variables.retain(|key, _| PREFIXES.iter().any(|known| key.starts_with(known)));
    if variables.is_empty() {
        return Some(format!("has no key that is named like a variable, such as {example}"));
    }
    for (key, value) in &variables {
        if !key.starts_with(prefix) {
            return Some(format!("has the key {key}, which belongs to another kind of store"));
        }
        if !is_well_formed(key, value) {
            return Some(format!("has a malformed value in {key}"));
        }
    }
    let missing: Vec<&str> = AWS_PAIR.into_iter().filter(|key| !variables.contains_key(*key)).collect();
    if let [key] = missing.as_slice() { Some(format!("lacks the key {key}")) } else { None }
}

fn is_well_formed(key: &str, value: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(value) else { return false };
    let text = text.trim_start_matches('\u{feff}').trim();
    match key {
        GOOGLE_KEY => serde_json::from_str::<serde_json::Value>(text)
            .is_ok_and(|json| json.get("private_key").is_some()),
        "AWS_ACCESS_KEY_ID" | AZURE_KEY => {
            !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic())
        }
        _ => true,
    }
}

/// Completes a sentence about the Secret with the CA.
#[must_use]
pub fn ca_fault(secret: &Secret) -> Option<String> {
    let Some(pem) = secret.data.as_ref().and_then(|data| data.get(CA_CERTIFICATE)) else {
        return Some(format!("lacks the key {CA_CERTIFICATE}"));
    };
    let mut roots = RootCertStore::empty();
    let is_valid = CertificateDer::pem_slice_iter(&pem.0)
        .all(|parsed| parsed.is_ok_and(|certificate| roots.add(certificate).is_ok()));
    (!is_valid || roots.is_empty()).then(|| format!("must have PEM certificates in {CA_CERTIFICATE}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::ByteString;

    fn secret(keys: &[&str]) -> Secret {
        let data = keys.iter().map(|&key| (key.to_owned(), ByteString(b"hunter2\n".to_vec())));
        Secret { data: Some(data.collect()), ..Secret::default() }
    }

    #[test]
    fn a_secret_that_would_stop_a_broker_is_named_without_its_values() {
        assert_eq!(credentials_fault("s3://b", &secret(&["aws_access_key_id", AWS_PAIR[1], "note"])), None);
        for (url, key, expected) in [
            ("s3://b", "accessKey", "such as AWS_ACCESS_KEY_ID"),
            ("s3://b", AWS_PAIR[0], "lacks the key AWS_SECRET_ACCESS_KEY"),
            ("s3://b", AZURE_KEY, "another kind of store"),
            ("gs://b", GOOGLE_KEY, "malformed"),
        ] {
            let fault = credentials_fault(url, &secret(&[key])).unwrap();
            assert!(fault.contains(expected) && !fault.contains("hunter2"), "{fault}");
        }
        assert_eq!(ca_fault(&secret(&["tls.crt"])).unwrap(), "lacks the key ca.crt");
        assert!(ca_fault(&secret(&["ca.crt"])).unwrap().contains("PEM"));
    }
}
