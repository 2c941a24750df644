//! JSON Web Key Sets (RFC 7517) and the signature algorithms of RFC 7518 and RFC 8037.
//!
//! The key determines which algorithms a token may use. `none` and the HMAC algorithms fit no key.

use super::JwtError;
use aws_lc_rs::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde::Deserialize;

/// Bounds the signature checks for a token that names no key.
const MAX_CANDIDATES: usize = 32;

/// The public keys of an identity provider.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct KeySet(Vec<Key>);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JwksError {
    #[error("the document is not a JSON Web Key Set")]
    Malformed,
    #[error("the key set has a damaged signing key, and no usable one")]
    DamagedKey,
}

#[derive(Debug, PartialEq, Eq)]
struct Key {
    /// The `kid` and the thumbprints.
    ids: Vec<String>,
    /// The only algorithm that the key may be used with, if the provider names one.
    algorithm: Option<String>,
    material: Material,
}

#[derive(Debug, PartialEq, Eq)]
enum Material {
    Rsa { modulus: Vec<u8>, exponent: Vec<u8> },
    P256(Vec<u8>),
    P384(Vec<u8>),
    P521(Vec<u8>),
    Ed25519(Vec<u8>),
}

#[derive(Deserialize)]
struct Document {
    keys: Vec<serde_json::Value>,
}

impl KeySet {
    /// Keys of other types and encryption keys are skipped, as RFC 7517 requires. The set may be empty, because a
    /// provider can withdraw its last key. A key that cannot be decoded is not taken for such a withdrawal.
    pub fn parse(json: &[u8]) -> Result<Self, JwksError> {
        let document: Document = serde_json::from_slice(json).map_err(|_| JwksError::Malformed)?;
        let signing: Vec<_> = document.keys.iter().filter(|jwk| is_supported_signing_key(jwk)).collect();
        let keys: Vec<_> = signing.iter().copied().filter_map(Key::parse).collect();
        if keys.is_empty() && !signing.is_empty() {
            return Err(JwksError::DamagedKey);
        }
        Ok(Self(keys))
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[must_use]
    pub fn contains(&self, key_id: &str) -> bool {
        self.0.iter().any(|key| key.has_id(key_id))
    }

    /// Verifies a signature with the key that has `key_id`, or else with any that fits `algorithm`.
    pub(super) fn verify(
        &self,
        key_id: Option<&str>,
        algorithm: &str,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), JwtError> {
        let mut named = self.0.iter().filter(|key| key_id.is_none_or(|id| key.has_id(id))).peekable();
        named.peek().ok_or(JwtError::UnknownKey)?;
        let mut results = named.filter_map(|key| key.verify(algorithm, message, signature)).peekable();
        results.peek().ok_or(JwtError::Algorithm)?;
        if results.take(MAX_CANDIDATES).any(|is_valid| is_valid) { Ok(()) } else { Err(JwtError::Signature) }
    }
}

impl Key {
    fn has_id(&self, id: &str) -> bool {
        self.ids.iter().any(|own| own == id)
    }

    fn parse(jwk: &serde_json::Value) -> Option<Self> {
        let text = |name| jwk.get(name).and_then(serde_json::Value::as_str);
        // Some providers use standard base64, add a sign byte, or leave out leading zeros.
        let bytes = |name| decode(&text(name)?.replace('+', "-").replace('/', "_"));
        let integer = |name| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<_>>());
        let padded =
            |number: Vec<u8>, size: usize| Some([vec![0; size.checked_sub(number.len())?], number].concat());
        let point =
            |size| Some([vec![4], padded(integer("x")?, size)?, padded(integer("y")?, size)?].concat());
        let material = match (text("kty")?, text("crv")) {
            ("RSA", _) => Material::Rsa { modulus: integer("n")?, exponent: integer("e")? },
            ("EC", Some("P-256")) => Material::P256(point(32)?),
            ("EC", Some("P-384")) => Material::P384(point(48)?),
            ("EC", Some("P-521")) => Material::P521(point(66)?),
            ("OKP", Some("Ed25519")) => Material::Ed25519(bytes("x")?),
            _ => return None,
        };
        let ids = ["kid", "x5t", "x5t#S256"].into_iter().filter_map(text).map(str::to_owned).collect();
        Some(Self { ids, algorithm: text("alg").map(str::to_owned), material })
    }

    /// Returns whether the signature is valid, or `None` if the key cannot be used with `algorithm`.
    fn verify(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> Option<bool> {
        if self.algorithm.as_ref().is_some_and(|pinned| pinned != algorithm) {
            return None;
        }
        let (scheme, key): (&'static dyn VerificationAlgorithm, _) = match (&self.material, algorithm) {
            (Material::Rsa { modulus, exponent }, _) => {
                let key = RsaPublicKeyComponents { n: modulus, e: exponent };
                return Some(key.verify(rsa_parameters(algorithm)?, message, signature).is_ok());
            }
            (Material::P256(point), "ES256") => (&signature::ECDSA_P256_SHA256_FIXED, point),
            (Material::P384(point), "ES384") => (&signature::ECDSA_P384_SHA384_FIXED, point),
            (Material::P521(point), "ES512") => (&signature::ECDSA_P521_SHA512_FIXED, point),
            (Material::Ed25519(point), "EdDSA") => (&signature::ED25519, point),
            _ => return None,
        };
        Some(UnparsedPublicKey::new(scheme, key).verify(message, signature).is_ok())
    }
}

fn is_supported_signing_key(jwk: &serde_json::Value) -> bool {
    let text = |name| jwk.get(name).and_then(serde_json::Value::as_str);
    let is_supported = matches!(
        (text("kty"), text("crv")),
        (Some("RSA"), _) | (Some("EC"), Some("P-256" | "P-384" | "P-521")) | (Some("OKP"), Some("Ed25519"))
    );
    let operations = jwk.get("key_ops").and_then(serde_json::Value::as_array);
    is_supported
        && text("use").is_none_or(|purpose| purpose == "sig")
        && operations.is_none_or(|all| all.iter().any(|operation| operation == "verify"))
}

fn rsa_parameters(algorithm: &str) -> Option<&'static signature::RsaParameters> {
    Some(match algorithm {
        "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
        "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
        "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
        "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
        "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
        "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

/// Decodes base64url. Padding is not standard, but some providers add it.
pub(super) fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}
