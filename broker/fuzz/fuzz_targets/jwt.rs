//! Fuzzes tokens behind their signature. The first line is the header, and the rest are the claims.

#![no_main]

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use libfuzzer_sys::fuzz_target;
use ottla_security::sasl::Mechanism;
use ottla_security::sasl::oauth::KeySet;
use serde_json::{Value, json};

mod credentials;

fuzz_target!(|data: &[u8]| {
    let (header, claims) = data.split_at(data.iter().position(|byte| *byte == b'\n').unwrap_or(0));
    let key = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
    let keys =
        json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "k", "x": BASE64.encode(key.public_key())}]});
    let keys = KeySet::parse(keys.to_string().as_bytes()).unwrap();
    let signed = format!("{}.{}", BASE64.encode(header), BASE64.encode(claims));
    let message =
        format!("n,,\x01auth=Bearer {signed}.{}\x01\x01", BASE64.encode(key.sign(signed.as_bytes())));
    let user = credentials::log_in(keys, Mechanism::OAuthBearer, [message.as_bytes()]);
    assert!(user.is_some() || data != include_bytes!("../seeds/jwt/valid"));
    if let Some(user) = user {
        let claims: Value = serde_json::from_slice(claims).unwrap();
        assert_eq!(claims["sub"], user);
        assert!(claims["exp"].as_f64().unwrap() > 1.0);
        assert!(claims["aud"] == "kafka" || claims["aud"].as_array().unwrap().contains(&json!("kafka")));
    }
});
