//! The address of an HTTP service, to which a client appends its paths.

use url::Url;

/// Accepts `http` and `https` with a host, and an optional port and path. A login, a query and anything that a shell
/// or Kubernetes would expand are refused.
#[must_use]
pub fn parse(text: &str) -> Option<Url> {
    let is_plain = text.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._~:/%[]".contains(letter));
    let url = Url::parse(text).ok().filter(|url| is_plain && matches!(url.scheme(), "http" | "https"))?;
    // The parser mends what a browser would mend, but the clients send the text as it is.
    let has_host = text.strip_prefix(url.scheme())?.strip_prefix("://")?.starts_with(|first| first != '/');
    (has_host && url.port() != Some(0)).then_some(url)
}
