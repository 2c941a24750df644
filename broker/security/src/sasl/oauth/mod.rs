//! The OAUTHBEARER mechanism (RFC 7628, KIP-255) with signed JSON Web Tokens (KIP-768).

mod jwks;
mod jwt;
#[cfg(test)]
pub(super) mod tests;
mod unknown_keys;

pub use jwks::{JwksError, KeySet};
pub use jwt::{ClaimRules, JwtError, JwtValidator};
pub use unknown_keys::UnknownKeys;

use super::Password;
use super::server::{Authenticated, Credentials, Failure, FailureReason, ServerExchange, State, Step};
use ottla_types::TimestampMs;
use ottla_types::security::Principal;

/// Ends each field of the client's message. On its own, it acknowledges an error.
pub(super) const SEPARATOR: &str = "\x01";

/// The challenge that rejects a token, and later the message of the error.
pub(super) const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

/// The path in a `file:` URL, which Kafka's OAuth settings accept in place of an endpoint.
#[must_use]
pub fn file_path(url: &str) -> Option<&str> {
    url.strip_prefix("file://").or_else(|| url.strip_prefix("file:"))
}

pub(super) fn message(token: &Password) -> Vec<u8> {
    format!("n,,{SEPARATOR}auth=Bearer {}{SEPARATOR}{SEPARATOR}", token.expose()).into_bytes()
}

/// The client's first message. Extensions (KIP-342) are ignored, as by Kafka's validator.
struct InitialResponse<'a> {
    authorization_id: Option<&'a str>,
    token: &'a str,
}

impl<'a> InitialResponse<'a> {
    fn parse(message: &'a str) -> Option<Self> {
        let mut fields = message.strip_suffix(SEPARATOR)?.strip_suffix(SEPARATOR)?.split(SEPARATOR);
        let authorization_id = match fields.next()?.strip_prefix("n,")?.strip_suffix(',')? {
            "" => None,
            id => Some(id.strip_prefix("a=")?).filter(|id| !id.is_empty()),
        };
        let (scheme, token) = fields.find_map(|field| field.strip_prefix("auth="))?.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then_some(Self { authorization_id, token: token.trim() })
    }
}

pub(super) fn signing_key_id(message: &[u8]) -> Option<String> {
    jwt::key_id(InitialResponse::parse(str::from_utf8(message).ok()?)?.token)
}

pub(super) fn verify(
    message: &str,
    credentials: &dyn Credentials,
    now_ms: TimestampMs,
) -> Result<Step, Failure> {
    let response = InitialResponse::parse(message).ok_or(FailureReason::Malformed)?;
    let validator = credentials.jwt_validator().ok_or(FailureReason::NoKeySet)?;
    let (token, authorization_id) = (response.token.to_owned(), response.authorization_id.map(str::to_owned));
    Ok(Step::Expensive(Box::new(move || match validator.validate(&token, now_ms) {
        Ok(claims) if authorization_id.is_some_and(|id| id != claims.subject) => {
            Step::Failed(FailureReason::AuthorizationId.of(&claims.subject))
        }
        Ok(claims) => Step::Authenticated(Authenticated {
            principal: Principal::user(&claims.subject),
            expires_at_ms: Some(claims.expires_at_ms),
            token: Vec::new(),
        }),
        Err(error) => {
            let rejected = State::OAuthRejected(Box::new(FailureReason::Token(error).into()));
            Step::Challenge(INVALID_TOKEN.into(), ServerExchange(rejected))
        }
    })))
}
