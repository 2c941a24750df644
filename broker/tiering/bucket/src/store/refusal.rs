//! What the body of a store's error response says.

use hyper::StatusCode;
use std::fmt;

const MAX_CODE_CHARS: usize = 64;
const MAX_MESSAGE_WORDS: usize = 40;
/// No key or token is shorter.
const MIN_SECRET_CHARS: usize = 16;

/// The code and the message. The rest of a body can repeat keys and tokens, so it is dropped.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Refusal {
    code: String,
    message: String,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    AsItSays,
    /// Nothing was stored, because of another request for the same name.
    TooSoon,
    /// A 404 that does not show that the object is absent.
    NotFromStore,
}

impl Refusal {
    pub fn parse(body: &str) -> Self {
        let after =
            |labels: &[&str]| labels.iter().find_map(|label| body.split_once(label)).map_or("", |it| it.1);
        let code = after(&["<Code>", "\"error\":"]).trim_start_matches([' ', '"']).chars();
        let code = code.take_while(|letter| letter.is_ascii_alphanumeric() || "._".contains(*letter));
        let message = after(&["<Message>"]).split('<').next().unwrap_or_default();
        let words = message.split_whitespace().take(MAX_MESSAGE_WORDS);
        let words: Vec<&str> =
            words.map(|word| if may_be_secret(word) { "[hidden]" } else { word }).collect();
        Self { code: code.take(MAX_CODE_CHARS).collect(), message: words.join(" ") }
    }

    pub fn meaning(&self, status: StatusCode) -> Meaning {
        match (status, &*self.code) {
            (StatusCode::TOO_MANY_REQUESTS, _) => Meaning::TooSoon,
            (StatusCode::CONFLICT, "ConditionalRequestConflict" | "OperationAborted") => Meaning::TooSoon,
            (StatusCode::NOT_FOUND, "NoSuchKey" | "NoSuchBucket" | "BlobNotFound" | "ContainerNotFound") => {
                Meaning::AsItSays
            }
            (StatusCode::NOT_FOUND, _) => Meaning::NotFromStore,
            _ => Meaning::AsItSays,
        }
    }
}

/// The broker does not know every token that a message could repeat. The long names of headers are harmless.
fn may_be_secret(word: &str) -> bool {
    let is_header = word.starts_with("x-") && word.len() < 2 * MIN_SECRET_CHARS;
    word.len() >= MIN_SECRET_CHARS && !is_header
}

impl fmt::Display for Refusal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.code)?;
        if self.message.is_empty() { Ok(()) } else { write!(out, " ({})", self.message) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn xml(code: &str, message: &str) -> Refusal {
        Refusal::parse(&format!(
            "<Error><Code>{code}</Code><Message>{message}</Message><Token>abc</Token></Error>"
        ))
    }

    #[test]
    fn the_whole_code_and_the_message_are_kept_without_keys() {
        assert_eq!(
            xml("KMS.DisabledException", "The key is off.").to_string(),
            "KMS.DisabledException (The key is off.)"
        );
        assert_eq!(
            xml("InvalidRequest", "x-amz-checksum-sha256 is required for AKIAIOSFODNN7EXAMPLE").to_string(),
            "InvalidRequest (x-amz-checksum-sha256 is required for [hidden])"
        );
        assert_eq!(
            Refusal::parse(r#"{"error": "invalid_grant", "token": "abc"}"#).to_string(),
            "invalid_grant"
        );
    }

    #[test]
    fn only_a_store_can_say_that_an_object_is_absent_or_exists() {
        for (status, code, meaning) in [
            (404, "NoSuchKey", Meaning::AsItSays),
            (404, "BlobNotFound", Meaning::AsItSays),
            (404, "", Meaning::NotFromStore),
            (409, "BlobAlreadyExists", Meaning::AsItSays),
            (409, "ConditionalRequestConflict", Meaning::TooSoon),
            (429, "SlowDown", Meaning::TooSoon),
            (403, "AccessDenied", Meaning::AsItSays),
        ] {
            assert_eq!(
                xml(code, "").meaning(StatusCode::from_u16(status).unwrap()),
                meaning,
                "{status} {code}"
            );
        }
    }
}
