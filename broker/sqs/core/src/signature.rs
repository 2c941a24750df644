//! Verifies Signature Version 4. Any region is accepted.

use crate::{Code, Result};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac::{self, HMAC_SHA256, Key};
use http::request::Parts;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use ottla_types::TimestampMs;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::fmt::Write;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const MAX_SKEW_MS: i64 = 15 * 60_000;
const ESCAPED_IN_PATH: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');
/// A request could be turned into another if it had one of these without signing it.
const DECISIVE_HEADERS: [&str; 3] = ["host", "x-amz-date", "x-amz-target"];

/// The parts of an Authorization header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Signature<'a> {
    pub key_id: &'a str,
    pub region: &'a str,
    /// The day, the region, the service and a fixed word, between slashes.
    scope: &'a str,
    signed_headers: &'a str,
    value: &'a str,
}

fn header<'a>(request: &'a Parts, name: &str) -> Option<&'a str> {
    request.headers.get(name)?.to_str().ok()
}

impl<'a> Signature<'a> {
    pub fn of(request: &'a Parts) -> Result<Self> {
        let missing = || {
            Code::MissingAuthenticationToken
                .because("This cluster needs requests that an access key has signed.")
        };
        let text = header(request, "authorization").ok_or_else(missing)?;
        let parse = || {
            let fields = text.strip_prefix(ALGORITHM)?;
            let field = |name| fields.split(',').find_map(|field| field.trim().strip_prefix(name));
            let (key_id, scope) = field("Credential=")?.split_once('/')?;
            let [_, region, "sqs", "aws4_request"] = scope.split('/').collect::<Vec<_>>()[..] else {
                return None;
            };
            Some(Self {
                key_id,
                region,
                scope,
                signed_headers: field("SignedHeaders=")?,
                value: field("Signature=")?,
            })
        };
        parse().ok_or_else(|| {
            Code::IncompleteSignature
                .because(format!("The request needs an {ALGORITHM} signature for the service sqs."))
        })
    }

    /// Checks all that needs no secret and no body.
    pub fn check(&self, request: &Parts, now: TimestampMs) -> Result<()> {
        let is_signed = |name: &&str| self.signed_headers.split(';').any(|signed| signed == *name);
        if let Some(name) =
            DECISIVE_HEADERS.iter().find(|name| request.headers.contains_key(**name) && !is_signed(name))
        {
            return Err(
                Code::IncompleteSignature.because(format!("The signature must cover the header {name}."))
            );
        }
        if !self.signed_headers.split(';').is_sorted_by(|a, b| a < b) {
            return Err(
                Code::IncompleteSignature.because("SignedHeaders must be sorted, and name each header once.")
            );
        }
        let date = header(request, "x-amz-date").unwrap_or_default();
        let time = DateTime::strptime("%Y%m%dT%H%M%SZ", date).and_then(|time| Offset::UTC.to_timestamp(time));
        let is_of_its_day = date.split('T').next() == self.scope.split('/').next();
        let Some(time) = time.ok().filter(|_| is_of_its_day) else {
            return Err(Code::IncompleteSignature
                .because("The request needs the header X-Amz-Date, with the day of its credential."));
        };
        let skew_ms = time.as_millisecond() - now;
        if skew_ms.abs() > MAX_SKEW_MS {
            // SDKs recognize these words, and correct their clocks by the Date of the response.
            let state = if skew_ms < 0 { "expired" } else { "not yet current" };
            let message = format!("Signature {state}: {date} is over 15 minutes from the broker's time.");
            return Err(Code::SignatureDoesNotMatch.because(message));
        }
        Ok(())
    }

    pub fn verify(&self, request: &Parts, body: &[u8], secret: &str) -> Result<()> {
        let date = header(request, "x-amz-date").unwrap_or_default();
        let canonical = hex::encode(digest(&SHA256, &self.canonical_request(request, body)));
        let signed = format!("{ALGORITHM}\n{date}\n{}\n{canonical}", self.scope);
        let first = Key::new(HMAC_SHA256, format!("AWS4{secret}").as_bytes());
        let key = self
            .scope
            .split('/')
            .fold(first, |key, part| Key::new(HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref()));
        hmac::verify(&key, signed.as_bytes(), &hex::decode(self.value).unwrap_or_default()).map_err(|_| {
            Code::SignatureDoesNotMatch.because(
                "The signature does not match. Check the secret access key, and that no proxy changes the Host header.",
            )
        })
    }

    fn canonical_request(&self, request: &Parts, body: &[u8]) -> Vec<u8> {
        let pairs = request.uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
        let mut pairs: Vec<_> = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, ""))).collect();
        pairs.sort_unstable();
        let query = Vec::from_iter(pairs.iter().map(|(name, value)| format!("{name}={value}"))).join("&");
        let path = utf8_percent_encode(request.uri.path(), ESCAPED_IN_PATH);
        let mut text = format!("{}\n{path}\n{query}\n", request.method);
        for name in self.signed_headers.split(';') {
            let values = request.headers.get_all(name).iter().map(|value| {
                String::from_utf8_lossy(value.as_bytes())
                    .split_ascii_whitespace()
                    .collect::<Vec<_>>()
                    .join(" ")
            });
            _ = writeln!(text, "{name}:{}", Vec::from_iter(values).join(","));
        }
        _ = write!(text, "\n{}\n{}", self.signed_headers, hex::encode(digest(&SHA256, body)));
        text.into_bytes()
    }
}
