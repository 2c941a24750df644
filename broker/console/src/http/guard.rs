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

pub fn is_read(request: &Parts) -> bool {
    [Method::GET, Method::HEAD].contains(&request.method)
}

/// `local` is the address that the client has connected to. Any port is accepted, because ports are forwarded.
pub fn check_host(request: &Parts, hosts: &[String], local: IpAddr) -> Result<()> {
    let authority = header(request, "host");
    if is_own_host(authority, hosts, local) {
        return Ok(());
    }
    Err(Error::new(StatusCode::MISDIRECTED_REQUEST, unknown_host(authority)))
}

fn unknown_host(authority: &str) -> String {
    let name = host_of(authority).unwrap_or_default();
    format!(
        "The console does not answer to the host name \"{name:.253}\". Add the name to ottla.console.hosts."
    )
}

pub fn check_origin(request: &Parts, hosts: &[String], local: IpAddr) -> Result<()> {
    const FROM_ELSEWHERE: &str = "The console refuses requests that a page of another site sends.";
    let forbidden = |message: &str| Err(Error::new(StatusCode::FORBIDDEN, message));
    let is_read = is_read(request);
    let site = header(request, "sec-fetch-site");
    let is_link = is_read && header(request, "sec-fetch-dest") == "document";
    if ["cross-site", "same-site"].contains(&site) && !is_link {
        return forbidden(FROM_ELSEWHERE);
    }
    let (_, origin) = header(request, "origin").split_once("://").unwrap_or_default();
    // A proxy may have replaced the Host header, or dropped its port. The origin must then be known by itself.
    if request.headers.contains_key("origin") && !origin.eq_ignore_ascii_case(header(request, "host")) {
        if !is_own_host(origin, hosts, local) {
            return forbidden(&unknown_host(origin));
        }
        // Browsers vouch for the origin on localhost and over HTTPS. Elsewhere, only `CHANGE_HEADER` tells the
        // console's pages from those on another port of its host.
        if site != "same-origin" && host_of(origin).is_some_and(|host| is_loopback(&host)) {
            return forbidden(FROM_ELSEWHERE);
        }
    }
    if !(is_read
        || request.headers.contains_key(CHANGE_HEADER)
            && header(request, "content-type").starts_with("application/json"))
    {
        return forbidden("A change needs a JSON body and the header X-Ottla-Console. Enable JavaScript.");
    }
    Ok(())
}

fn host_of(authority: &str) -> Option<String> {
    let parsed = authority.parse::<Authority>().ok().filter(|_| !authority.contains('@'))?;
    Some(parsed.host().trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase())
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

fn is_own_host(authority: &str, hosts: &[String], local: IpAddr) -> bool {
    host_of(authority)
        .is_some_and(|host| is_loopback(&host) || hosts.contains(&host) || host.parse() == Ok(local))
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
