//! The form of a schema registry's address, which the brokers, the CLI and the operator all accept.

const MAX_URLS: usize = 10;

/// Splits a list of URLs at its commas, and removes the slash at the end of each. The error never quotes the text.
pub fn parse_urls(text: &str) -> Result<Vec<String>, &'static str> {
    if text.contains('@') {
        return Err("must not contain a login");
    }
    let urls: Vec<&str> = text.split(',').map(|url| url.trim().trim_end_matches('/')).collect();
    if urls.len() > MAX_URLS || !urls.iter().all(|url| is_url(url)) {
        return Err("must be a URL such as http://registry:8081, or up to ten with commas between them");
    }
    Ok(urls.into_iter().map(str::to_owned).collect())
}

fn is_url(text: &str) -> bool {
    let Some(("http" | "https", rest)) = text.split_once("://") else { return false };
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let with_port = authority.rsplit_once(':').filter(|_| !authority.ends_with(']'));
    let (host, port) = with_port.unwrap_or((authority, "80"));
    let has_only =
        |part: &str, signs: &str| part.chars().all(|it| it.is_ascii_alphanumeric() || signs.contains(it));
    let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => !host.is_empty() && has_only(host, "-._"),
    };
    is_host && port.parse::<std::num::NonZeroU16>().is_ok() && has_only(path, "-._~:/%")
}

#[cfg(test)]
mod tests {
    use super::parse_urls;

    #[test]
    fn only_plain_urls_are_accepted() {
        let urls = parse_urls("http://a_b:8081/, https://[::1]/apis/ccompat/v7").unwrap();
        assert_eq!(urls, ["http://a_b:8081", "https://[::1]/apis/ccompat/v7"]);
        for text in [
            "",
            "a:8081",
            "http://",
            "http://a:99999",
            "http://u:p@a",
            "http://a/?x",
            "http://$(A)",
            "ftp://a",
        ] {
            assert!(parse_urls(text).is_err(), "{text}");
        }
    }
}
