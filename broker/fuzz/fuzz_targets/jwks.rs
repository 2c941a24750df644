//! Fuzzes key sets. None may accept a token whose signature is made up.

#![no_main]

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use libfuzzer_sys::fuzz_target;
use ottla_security::sasl::Mechanism;
use ottla_security::sasl::oauth::KeySet;

mod credentials;

fuzz_target!(|data: &[u8]| {
    let claims = BASE64.encode(r#"{"sub":"alice","aud":"kafka","iat":0,"exp":9}"#);
    for (algorithm, bytes) in
        [("RS256", 256), ("PS512", 256), ("ES256", 64), ("ES512", 132), ("EdDSA", 64), ("none", 0)]
    {
        let Ok(keys) = KeySet::parse(data) else { return };
        let header = BASE64.encode(format!(r#"{{"alg":"{algorithm}"}}"#));
        let message =
            format!("n,,\x01auth=Bearer {header}.{claims}.{}\x01\x01", BASE64.encode(vec![1; bytes]));
        assert_eq!(credentials::log_in(keys, Mechanism::OAuthBearer, [message.as_bytes()]), None);
    }
});
