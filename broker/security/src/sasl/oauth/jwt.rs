//! Validates signed JSON Web Tokens (RFC 7519) by the rules of Kafka's `BrokerJwtValidator`.
//!
//! No claim is read before the signature is verified. Keys that a token embeds or links to are ignored.

use super::jwks::{KeySet, decode};
use ottla_types::TimestampMs;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};
use std::sync::Arc;

/// Bounds the header, which is parsed on a network thread. It leaves room for a certificate chain.
const HEADER_BYTES: usize = 16 * 1024;

/// The requirements on a token's claims (`sasl.oauthbearer.*`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimRules {
    /// The token must name one of these. An empty list accepts any audience.
    pub audiences: Vec<String>,
    pub issuer: Option<String>,
    /// The tolerance for `exp` and `nbf`.
    pub clock_skew_ms: i64,
    /// The claim that names the principal.
    pub subject_claim: String,
    pub scope_claim: String,
}

#[derive(Debug, Clone)]
pub struct JwtValidator {
    pub rules: Arc<ClaimRules>,
    pub keys: Arc<KeySet>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Claims {
    pub subject: String,
    pub expires_at_ms: TimestampMs,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JwtError {
    #[error("not a signed JWT")]
    Malformed,
    #[error("the signing key is not in the JWKS")]
    UnknownKey,
    #[error("the algorithm is not allowed for the signing key")]
    Algorithm,
    #[error("the signature does not match")]
    Signature,
    #[error("the claim {0} is missing or has the wrong type")]
    Claim(String),
    #[error("expired")]
    Expired,
    #[error("not valid yet")]
    NotYetValid,
    #[error("the audience is not in sasl.oauthbearer.expected.audience")]
    Audience,
    #[error("the issuer is not sasl.oauthbearer.expected.issuer")]
    Issuer,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    x5t: Option<String>,
    #[serde(rename = "x5t#S256")]
    x5t_s256: Option<String>,
    /// Lists extensions that a recipient must understand; none is implemented.
    crit: Option<IgnoredAny>,
}

fn header(token: &str) -> Option<Header> {
    let encoded = token.split('.').next().filter(|encoded| encoded.len() <= HEADER_BYTES)?;
    serde_json::from_slice::<Header>(&decode(encoded)?).ok().filter(|header| header.crit.is_none())
}

pub(super) fn key_id(token: &str) -> Option<String> {
    let header = header(token)?;
    header.kid.or(header.x5t_s256).or(header.x5t)
}

impl JwtValidator {
    pub(super) fn validate(&self, token: &str, now_ms: TimestampMs) -> Result<Claims, JwtError> {
        let header = header(token).ok_or(JwtError::Malformed)?;
        let (signed, signature) = token.rsplit_once('.').ok_or(JwtError::Malformed)?;
        let (_, payload) = signed.split_once('.').ok_or(JwtError::Malformed)?;
        let signature = decode(signature).ok_or(JwtError::Malformed)?;
        // Many key sets have no thumbprints, so an unknown one does not rule out their keys.
        let thumbprint =
            [header.x5t_s256, header.x5t].into_iter().flatten().find(|it| self.keys.contains(it));
        self.keys.verify(header.kid.or(thumbprint).as_deref(), &header.alg, signed.as_bytes(), &signature)?;
        let claims = decode(payload).and_then(|json| serde_json::from_slice(&json).ok());
        self.rules.check(&claims.ok_or(JwtError::Malformed)?, now_ms)
    }
}

impl ClaimRules {
    fn check(&self, claims: &Map<String, Value>, now_ms: TimestampMs) -> Result<Claims, JwtError> {
        let invalid = |name: &str| JwtError::Claim(name.to_owned());
        let text = |name: &str| claims.get(name).and_then(Value::as_str);
        let time_ms = |name: &str| {
            let seconds = claims.get(name).and_then(Value::as_f64).filter(|seconds| *seconds >= 0.0);
            seconds.map(|seconds| (seconds * 1000.0) as TimestampMs).ok_or_else(|| invalid(name))
        };
        let expires_at_ms = time_ms("exp")?;
        time_ms("iat")?;
        if expires_at_ms.saturating_add(self.clock_skew_ms) <= now_ms {
            return Err(JwtError::Expired);
        }
        if claims.contains_key("nbf") && time_ms("nbf")? > now_ms.saturating_add(self.clock_skew_ms) {
            return Err(JwtError::NotYetValid);
        }
        let audiences = claims.get("aud").and_then(strings).unwrap_or_default();
        if !self.audiences.is_empty() && !self.audiences.iter().any(|ours| audiences.contains(&ours.as_str()))
        {
            return Err(JwtError::Audience);
        }
        if self.issuer.is_some() && self.issuer.as_deref() != text("iss") {
            return Err(JwtError::Issuer);
        }
        // Scopes grant nothing, because ACLs decide. As in Kafka, they only have to be well-formed.
        if claims.get(&self.scope_claim).is_some_and(|scope| !scope.is_null() && strings(scope).is_none()) {
            return Err(invalid(&self.scope_claim));
        }
        let subject = text(&self.subject_claim).filter(|subject| !subject.trim().is_empty());
        Ok(Claims { subject: subject.ok_or_else(|| invalid(&self.subject_claim))?.to_owned(), expires_at_ms })
    }
}

/// Reads a claim that is a string or an array of strings.
fn strings(claim: &Value) -> Option<Vec<&str>> {
    match claim {
        Value::Array(items) => items.iter().map(Value::as_str).collect(),
        single => Some(vec![single.as_str()?]),
    }
}
