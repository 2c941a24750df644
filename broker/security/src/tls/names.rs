//! Compares the names in certificates: distinguished names with each other, and host names with patterns.

use super::refusal::Refusal;
use crate::certificates::{self, alternative_names};
use rustls::pki_types::{IpAddr, ServerName};
use x509_parser::prelude::{AttributeTypeAndValue, GeneralName, X509Certificate, X509Name};

/// The most names of a certificate that a message lists.
const LISTED_NAMES: usize = 10;

/// A distinguished name without the differences of case, spacing and string type that RFC 5280, section 7.1,
/// ignores. Each part has its attributes in ascending order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name(Vec<Vec<Attribute>>);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Attribute {
    oid: Vec<u8>,
    value: Value,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Value {
    Text(String),
    /// As in Java, the older string types are compared byte by byte.
    Encoded(Vec<u8>),
}

impl Name {
    pub fn of(name: &X509Name<'_>) -> Self {
        let parts = name.iter().map(|part| {
            let mut attributes: Vec<Attribute> = part.iter().map(Attribute::of).collect();
            attributes.sort();
            attributes
        });
        Self(parts.collect())
    }

    /// `None` means that the names may differ only in their encoding.
    pub fn is_within(&self, base: &Self) -> Option<bool> {
        if self.0.starts_with(&base.0) {
            return Some(true);
        }
        let mut compared = self.0.iter().take(base.0.len()).chain(&base.0).flatten();
        compared.all(|attribute| matches!(attribute.value, Value::Text(_))).then_some(false)
    }
}

impl Attribute {
    fn of(attribute: &AttributeTypeAndValue<'_>) -> Self {
        let value = match attribute.as_str() {
            Ok(text) => Value::Text(text.split_whitespace().collect::<Vec<_>>().join(" ").to_lowercase()),
            Err(_) => Value::Encoded(attribute.attr_value().data.to_vec()),
        };
        Self { oid: attribute.attr_type().as_bytes().to_vec(), value }
    }
}

pub(super) fn is_self_issued(certificate: &X509Certificate<'_>) -> bool {
    Name::of(certificate.subject()) == Name::of(certificate.issuer())
}

/// The common name, if it stands for a host because the certificate has no DNS names.
pub(super) fn fallback_host(certificate: &X509Certificate<'_>) -> Option<String> {
    if alternative_names(certificate).iter().any(|name| matches!(name, GeneralName::DNSName(_))) {
        return None;
    }
    certificates::text(certificate.subject().iter_common_name().last()?.attr_value())
}

pub(super) fn check_host(
    certificate: &X509Certificate<'_>,
    expected: &ServerName<'_>,
) -> Result<(), Refusal> {
    let common_name = fallback_host(certificate);
    let mut names = alternative_names(certificate).to_vec();
    names.extend(common_name.as_deref().map(GeneralName::DNSName));
    let matches = names.iter().any(|name| match (name, expected) {
        (GeneralName::DNSName(pattern), ServerName::DnsName(host)) => {
            matches_host(pattern, host.as_ref().trim_end_matches('.'))
        }
        (GeneralName::IPAddress(octets), ServerName::IpAddress(IpAddr::V4(address))) => {
            *octets == address.as_ref()
        }
        (GeneralName::IPAddress(octets), ServerName::IpAddress(IpAddr::V6(address))) => {
            *octets == address.as_ref()
        }
        _ => false,
    });
    if matches {
        return Ok(());
    }
    let listed: Vec<_> = names.iter().filter_map(certificates::host_name).take(LISTED_NAMES).collect();
    Err(Refusal::of(
        certificate,
        format!("is not valid for name {:?}, but for {listed:?}", expected.to_str()),
    ))
}

/// As in Java 17 with a private CA, each label but the last may have wildcards, which never match a dot.
fn matches_host(pattern: &str, host: &str) -> bool {
    let pattern = pattern.to_ascii_lowercase();
    let host = host.to_ascii_lowercase();
    let patterns: Vec<&str> = pattern.split('.').collect();
    let labels: Vec<&str> = host.split('.').collect();
    patterns.len() == labels.len()
        && patterns.last() == labels.last()
        && patterns.iter().zip(labels).all(|(pattern, label)| matches_wildcards(pattern, label))
}

/// True if `text` equals `pattern` with any text in place of each `*`.
#[must_use]
pub fn matches_wildcards(pattern: &str, text: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let Some(inner) = text.strip_prefix(start).and_then(|text| text.strip_suffix(end)) else { return false };
    middle.split('*').try_fold(inner, |remaining, piece| Some(remaining.split_once(piece)?.1)).is_some()
}
