//! Valid and hostile JSON Web Tokens. The client tests cover RSA keys.

use super::*;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::{Value, json};
use std::sync::Arc;

const NOW_SECONDS: i64 = 1_800_000_000;
pub const NOW_MS: i64 = NOW_SECONDS * 1000;

fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

pub struct Issuer(EcdsaKeyPair);

impl Issuer {
    pub fn new() -> Self {
        let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        Self(EcdsaKeyPair::from_pkcs8(algorithm, pkcs8.as_ref()).unwrap())
    }

    fn jwk(&self) -> Value {
        let (x, y) = self.0.public_key().as_ref()[1..].split_at(32);
        json!({"kty": "EC", "crv": "P-256", "kid": "k1", "x": encode(x), "y": encode(y)})
    }

    pub fn validator(&self) -> JwtValidator {
        let rules = ClaimRules {
            audiences: vec!["kafka".into(), "ottla".into()],
            issuer: Some("idp".into()),
            clock_skew_ms: 30_000,
            subject_claim: "sub".into(),
            scope_claim: "scope".into(),
        };
        JwtValidator { rules: Arc::new(rules), keys: Arc::new(key_set(json!([self.jwk()])).unwrap()) }
    }

    /// Signs a valid header and claims after `change` has edited them.
    pub fn token(&self, change: impl FnOnce(&mut Value, &mut Value)) -> String {
        let mut header = json!({"alg": "ES256", "kid": "k1"});
        let mut claims = json!({"sub": "alice", "aud": "kafka", "iss": "idp", "iat": NOW_SECONDS, "exp": NOW_SECONDS + 60});
        change(&mut header, &mut claims);
        let signed = format!("{}.{}", encode(header.to_string()), encode(claims.to_string()));
        format!("{signed}.{}", encode(self.0.sign(&SystemRandom::new(), signed.as_bytes()).unwrap()))
    }
}

fn key_set(keys: Value) -> Result<KeySet, JwksError> {
    KeySet::parse(json!({ "keys": keys }).to_string().as_bytes())
}

#[test]
fn claims_are_checked() {
    let issuer = Issuer::new();
    let claim = |name: &str| Some(JwtError::Claim(name.to_owned()));
    for (name, value, error) in [
        ("exp", json!(NOW_SECONDS - 29), None),
        ("exp", json!(NOW_SECONDS - 30), Some(JwtError::Expired)),
        ("exp", json!(1e300), None),
        ("exp", json!("never"), claim("exp")),
        ("exp", Value::Null, claim("exp")),
        ("iat", Value::Null, claim("iat")),
        ("nbf", json!(NOW_SECONDS + 30), None),
        ("nbf", json!(NOW_SECONDS + 31), Some(JwtError::NotYetValid)),
        ("aud", json!(["web", "ottla"]), None),
        ("aud", json!("web"), Some(JwtError::Audience)),
        ("aud", Value::Null, Some(JwtError::Audience)),
        ("iss", json!("other"), Some(JwtError::Issuer)),
        ("iss", Value::Null, Some(JwtError::Issuer)),
        ("sub", json!(" "), claim("sub")),
        ("sub", json!(7), claim("sub")),
        ("scope", json!(["read", "write"]), None),
        ("scope", json!([1]), claim("scope")),
    ] {
        let token = issuer.token(|_, claims| claims[name] = value.clone());
        assert_eq!(issuer.validator().validate(&token, NOW_MS).err(), error, "{name}: {value}");
    }
}

#[test]
fn the_header_cannot_choose_the_algorithm_or_supply_the_key() {
    let (issuer, attacker) = (Issuer::new(), Issuer::new());
    let error = |token: String| issuer.validator().validate(&token, NOW_MS).err();
    for algorithm in ["none", "None", "HS256", "RS256", "ES384", ""] {
        assert_eq!(
            error(issuer.token(|header, _| header["alg"] = json!(algorithm))),
            Some(JwtError::Algorithm)
        );
    }
    assert_eq!(error(issuer.token(|header, _| header["kid"] = json!("k2"))), Some(JwtError::UnknownKey));
    assert_eq!(error(issuer.token(|header, _| header["kid"] = Value::Null)), None);
    assert_eq!(error(issuer.token(|header, _| header["crit"] = json!(["b64"]))), Some(JwtError::Malformed));
    assert_eq!(error(attacker.token(|header, _| header["jwk"] = attacker.jwk())), Some(JwtError::Signature));
}

#[test]
fn no_truncated_token_is_valid() {
    let issuer = Issuer::new();
    let (validator, token) = (issuer.validator(), issuer.token(|_, _| {}));
    assert!((0..token.len()).all(|end| validator.validate(&token[..end], NOW_MS).is_err()));
}

#[test]
fn the_signature_of_rfc_8037_is_verified() {
    let jwk = json!({"kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"});
    let signed = b"eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc";
    let signature = "hgyY0il_MGCjP0JzlnLWG1PPOt7-09PGcvMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg";
    let keys = key_set(json!([jwk])).unwrap();
    assert_eq!(keys.verify(None, "EdDSA", signed, &jwks::decode(signature).unwrap()), Ok(()));
}

#[test]
fn only_signing_keys_are_used_and_only_with_their_algorithm() {
    let with = |name: &str, value: &str| {
        let mut jwk = Issuer::new().jwk();
        jwk[name] = json!(value);
        jwk
    };
    let unusable = json!([with("use", "enc"), with("crv", "secp256k1"), {"kty": "oct", "k": "AAAA"}, 7]);
    assert_eq!(key_set(unusable), Ok(KeySet::default()));
    for damaged in [with("x", "?"), json!({"kty": "RSA", "e": "AQAB"})] {
        assert_eq!(key_set(json!([damaged])), Err(JwksError::DamagedKey));
        assert!(key_set(json!([damaged, with("kid", "k2")])).unwrap().contains("k2"));
    }
    assert_eq!(KeySet::parse(b"<html>"), Err(JwksError::Malformed));
    let pinned = key_set(json!([with("alg", "ES384")])).unwrap();
    assert_eq!(pinned.verify(Some("k1"), "ES256", b"", b""), Err(JwtError::Algorithm));
}

#[test]
fn a_subject_is_never_trimmed() {
    let issuer = Issuer::new();
    for subject in ["admin\u{a0}", " admin", "admin\n"] {
        let token = issuer.token(|_, claims| claims["sub"] = json!(subject));
        assert_eq!(issuer.validator().validate(&token, NOW_MS).unwrap().subject, subject);
    }
}

#[test]
fn a_key_is_found_by_its_thumbprint_or_without_any_name() {
    let issuer = Issuer::new();
    let check = |header: Value, operation: &str| {
        let (mut first, mut second) = (Issuer::new().jwk(), issuer.jwk());
        (first["x5t"], second["x5t"], second["key_ops"]) = (json!("a"), json!("b"), json!([operation]));
        second["x"] = json!(
            base64::prelude::BASE64_STANDARD.encode([&[0], &issuer.0.public_key().as_ref()[1..33]].concat())
        );
        let validator =
            JwtValidator { keys: Arc::new(key_set(json!([first, second])).unwrap()), ..issuer.validator() };
        validator.validate(&issuer.token(|own, _| *own = header), NOW_MS).is_ok()
    };
    assert!(check(json!({"alg": "ES256", "x5t": "b"}), "verify"));
    assert!(check(json!({"alg": "ES256"}), "verify"));
    assert!(!check(json!({"alg": "ES256", "x5t": "a"}), "verify"));
    assert!(!check(json!({"alg": "ES256", "x5t": "b"}), "encrypt"));
}
