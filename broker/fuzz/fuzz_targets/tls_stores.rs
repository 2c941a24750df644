//! Fuzzes stores and revocation lists. The seeds are not encrypted, so that changes reach the certificates.

#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_security::tls::{RevocationLists, StoreContents, Stores, TlsSettings};

fuzz_target!(|data: &[u8]| {
    let settings = TlsSettings::parse(&|key| key.ends_with(".location").then(|| "store".to_owned())).unwrap();
    for keystore in [None, Some(data.to_vec())] {
        if let Ok(stores) =
            Stores::decode(&settings, &StoreContents { keystore, truststore: Some(data.to_vec()) })
        {
            let _ = stores.trusted.map(|trusted| trusted.unusable().count());
        }
    }
    let _ = RevocationLists::decode(data, None);
});
