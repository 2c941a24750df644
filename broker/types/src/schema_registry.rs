//! The form of a schema registry's address, which the brokers, the CLI and the operator all accept.

const MAX_URLS: usize = 10;

/// Splits a list of URLs at its commas, and removes the slash at the end of each. The error never quotes the text.
pub fn parse_urls(text: &str) -> Result<Vec<String>, &'static str> {
    if text.contains('@') {
        return Err("must not contain a login");
    }
    let urls: Vec<&str> = text.split(',').map(|url| url.trim().trim_end_matches('/')).collect();
    if urls.len() > MAX_URLS || !urls.iter().all(|url| crate::base_url::parse(url).is_some()) {
        return Err("must be a URL such as http://registry:8081, or up to ten with commas between them");
    }
    Ok(urls.into_iter().map(str::to_owned).collect())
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
