//! Finds the console's own path in a request that a proxy may have received under a prefix.
//!
//! Pages link to paths such as `/topics`, and their script adds the prefix. Only the addresses that a browser
//! follows without that script, those of assets and redirects, begin with [`Location::root`].

use super::guard::header;
use hyper::http::request::Parts;

#[derive(Debug, PartialEq, Eq)]
pub struct Location<'a> {
    /// The path within the console.
    pub path: &'a str,
    /// Leads from the browser's address to the console's first page, and has no slash at its end.
    pub root: String,
}

impl<'a> Location<'a> {
    pub fn of(request: &'a Parts) -> Self {
        Self::new(request.uri.path(), header(request, "x-forwarded-prefix"))
    }

    /// A proxy that names its prefix may or may not have removed it. Without a name, the root is relative.
    fn new(path: &'a str, prefix: &str) -> Self {
        let prefix = prefix.trim_end_matches('/');
        if !is_own_path(prefix) {
            let depth = path.matches('/').count().saturating_sub(1);
            return Self { path, root: format!(".{}", "/..".repeat(depth)) };
        }
        let path = match path.strip_prefix(prefix) {
            Some("") => "/",
            Some(rest) if rest.starts_with('/') => rest,
            _ => path,
        };
        Self { path, root: prefix.to_owned() }
    }
}

/// Whether a browser takes the text for a path on the same host.
pub fn is_own_path(text: &str) -> bool {
    text.starts_with('/')
        && !text.starts_with("//")
        && text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_root_is_the_named_prefix_or_else_relative() {
        for (requested, prefix, path, root) in [
            ("/", "", "/", "."),
            ("/topics/a/record", "", "/topics/a/record", "./../.."),
            ("/kafka/topics", "/kafka/", "/topics", "/kafka"),
            ("/kafka", "/kafka", "/", "/kafka"),
            ("/topics", "/top", "/topics", "/top"),
            ("/topics", "//other.invalid", "/topics", "."),
        ] {
            assert_eq!(Location::new(requested, prefix), Location { path, root: root.to_owned() });
        }
    }
}
