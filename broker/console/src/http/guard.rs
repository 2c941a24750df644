//! Refuses the requests that another site can make a browser send: by DNS rebinding, and across origins.

use crate::error::{Error, Result};
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use hyper::{Method, StatusCode};
use std::net::IpAddr;

/// A page of another origin cannot set this header without a preflight request, which is never granted.
const CHANGE_HEADER: &str = "x-ottla-console";

/// A missing header is empty.
pub fn header<'a>(request: &'a Parts, name: &str) -> &'a str {
    request.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// `local` is the address that the client has connected to. Any port is accepted, because ports are forwarded.
pub fn check(request: &Parts, hosts: &[String], local: IpAddr) -> Result<()> {
    let authority = header(request, "host");
    if !is_own_host(authority, hosts, local) {
        let message = "The console does not answer to this host name. Add the name to ottla.console.hosts.";
        return Err(Error::new(StatusCode::MISDIRECTED_REQUEST, message));
    }
    let forbidden = |message| Err(Error::new(StatusCode::FORBIDDEN, message));
    let is_read = [Method::GET, Method::HEAD].contains(&request.method);
    let has_own_origin =
        header(request, "origin").split_once("://").is_some_and(|(_, it)| it.eq_ignore_ascii_case(authority));
    let is_link = is_read && header(request, "sec-fetch-dest") == "document";
    let is_from_elsewhere = ["cross-site", "same-site"].contains(&header(request, "sec-fetch-site"));
    if request.headers.contains_key("origin") && !has_own_origin || is_from_elsewhere && !is_link {
        return forbidden(
            "The console refuses requests from other origins. A proxy must keep the Host header.",
        );
    }
    if !(is_read
        || request.headers.contains_key(CHANGE_HEADER)
            && header(request, "content-type").starts_with("application/json"))
    {
        return forbidden("A change needs a JSON body and the header X-Ottla-Console. Enable JavaScript.");
    }
    Ok(())
}

fn is_own_host(authority: &str, hosts: &[String], local: IpAddr) -> bool {
    let Some(parsed) = authority.parse::<Authority>().ok().filter(|_| !authority.contains('@')) else {
        return false;
    };
    let host = parsed.host().trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase();
    host == "localhost"
        || hosts.contains(&host)
        || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback() || ip == local)
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_known_names_and_own_addresses_are_accepted() {
        let is_own = |host| super::is_own_host(host, &["ops.example".to_owned()], [192, 0, 2, 1].into());
        for host in
            ["localhost", "LOCALHOST:1", "127.0.0.1:9480", "[::1]:9480", "192.0.2.1", "Ops.Example.:443"]
        {
            assert!(is_own(host), "{host}");
        }
        for host in [
            "",
            "localhost.example",
            "a.ops.example",
            "a@localhost",
            "localhost:1@a",
            "192.0.2.2",
            "127.0.0.1.example",
        ] {
            assert!(!is_own(host), "{host}");
        }
    }
}
