//! Adds PKCS #12 stores to a User's Secret, for clients that cannot read PEM. The keys are those of Strimzi.

use super::client_settings::{CERTIFICATE, PRIVATE_KEY};
use crate::certificates::{CA_CERTIFICATE, text};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use ottla_security::sasl::Password;
use p12_keystore::{Certificate, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};

/// The password is random and lies beside the store, so more iterations would only cost time.
const ITERATIONS: u32 = 2048;

type Error = Box<dyn std::error::Error>;

/// A store is salted, so it is kept until its certificates change. Its password stays even then.
pub(crate) fn add_stores(secret: &mut Secret, existing: Option<&Secret>) -> Result<(), Error> {
    for (alias, source, key) in [("ca", CA_CERTIFICATE, None), ("user", CERTIFICATE, Some(PRIVATE_KEY))] {
        let Some(certificates) = text(secret, source) else { continue };
        let (store_key, password_key) = (format!("{alias}.p12"), format!("{alias}.password"));
        let password = existing.and_then(|existing| text(existing, &password_key)).map(Password::new);
        let unchanged =
            existing.filter(|existing| password.is_some() && text(existing, source) == Some(certificates));
        let password = password.unwrap_or_else(Password::generate);
        let store = match unchanged.and_then(|existing| existing.data.as_ref()?.get(&store_key)) {
            Some(store) => store.clone(),
            None => {
                ByteString(encode(alias, certificates, key.and_then(|key| text(secret, key)), &password)?)
            }
        };
        let values = [(store_key, store), (password_key, ByteString(password.expose().into()))];
        secret.data.get_or_insert_default().extend(values);
    }
    Ok(())
}

fn encode(alias: &str, certificates: &str, key: Option<&str>, password: &Password) -> Result<Vec<u8>, Error> {
    let certificates =
        CertificateDer::pem_slice_iter(certificates.as_bytes()).map(|der| Ok(Certificate::from_der(&der?)?));
    let certificates = certificates.collect::<Result<Vec<_>, Error>>()?;
    let mut store = KeyStore::new();
    if let Some(key) = key {
        let key =
            PrivateKey::from_der(PrivatePkcs8KeyDer::from_pem_slice(key.as_bytes())?.secret_pkcs8_der())?;
        store
            .add_entry(alias, KeyStoreEntry::PrivateKeyChain(PrivateKeyChain::new(alias, key, certificates)));
    } else {
        for (index, certificate) in certificates.into_iter().enumerate() {
            store.add_entry(&format!("{alias}-{index}"), KeyStoreEntry::Certificate(certificate));
        }
    }
    Ok(store
        .writer(password.expose())
        .encryption_iterations(ITERATIONS)
        .mac_iterations(ITERATIONS)
        .write()?)
}
