//! Parses `listeners` and `advertised.listeners`, which are comma-separated lists of `NAME://host:port`.

use std::fmt;

/// The name and address of a listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// Normalized to upper case.
    pub name: String,
    /// A host name or IP address (IPv6 without brackets); empty for all interfaces.
    pub host: String,
    /// Port 0 lets the kernel choose.
    pub port: u16,
}

impl Endpoint {
    /// The `host:port` form, with an IPv6 address in brackets.
    pub fn address(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.name, self.address())
    }
}

/// Parses `NAME://host:port`. The error is a message for the user.
pub fn parse_endpoint(text: &str) -> Result<Endpoint, String> {
    let malformed = || format!("{text:?} is not of the form NAME://host:port");
    let (name, address) = text.trim().split_once("://").ok_or_else(malformed)?;
    let (host, port) = address.rsplit_once(':').ok_or_else(malformed)?;
    let named =
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.'));
    if !named {
        return Err(format!("{name:?} is not a listener name"));
    }
    let port = port.parse().map_err(|_| format!("{port:?} is not a port number (0 to 65535)"))?;
    if host.contains(|it: char| !it.is_ascii_alphanumeric() && !"-._%:[]".contains(it)) {
        let hint = if host.contains(['$', '{', '<']) {
            "; fill in the placeholder, or resolve it with config.providers"
        } else {
            ""
        };
        return Err(format!("{host:?} is not a host name or an IP address{hint}"));
    }
    let host = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']').ok_or_else(malformed)?,
        None if host.contains(':') => return Err(format!("write the IPv6 address in {text:?} as [address]")),
        None => host,
    };
    Ok(Endpoint { name: name.to_ascii_uppercase(), host: host.to_owned(), port })
}

/// Parses `listeners`, whose names and ports must be unique.
pub(crate) fn parse_listeners(value: &str) -> Result<Vec<Endpoint>, String> {
    let endpoints = parse_list(value)?;
    if endpoints.is_empty() {
        return Err("at least one listener is needed".to_owned());
    }
    for (index, endpoint) in endpoints.iter().enumerate() {
        let same_port = |other: &&Endpoint| {
            other.port == endpoint.port
                && other.port != 0
                && (other.host == endpoint.host || other.host.is_empty())
        };
        if let Some(other) = endpoints[..index].iter().find(same_port) {
            return Err(format!("listeners {} and {} have the same port", other.name, endpoint.name));
        }
    }
    Ok(endpoints)
}

/// Parses `advertised.listeners`. Each entry must name a listener and a host that is not a wildcard. As in Kafka,
/// an empty host stands for the name of the machine.
pub(crate) fn parse_advertised(value: &str, listeners: &[Endpoint]) -> Result<Vec<Endpoint>, String> {
    let endpoints = parse_list(value)?;
    for endpoint in &endpoints {
        if !listeners.iter().any(|listener| listener.name == endpoint.name) {
            return Err(format!("{} is not the name of a listener", endpoint.name));
        }
        if is_wildcard(&endpoint.host) {
            return Err(format!("{endpoint} is not an address that a client can connect to"));
        }
    }
    Ok(endpoints.iter().map(advertise_by_default).collect())
}

pub(super) fn parse_list(value: &str) -> Result<Vec<Endpoint>, String> {
    let mut endpoints: Vec<Endpoint> = Vec::new();
    for text in value.split(',').map(str::trim).filter(|text| !text.is_empty()) {
        let endpoint = parse_endpoint(text)?;
        if endpoints.iter().any(|other| other.name == endpoint.name) {
            return Err(format!("the listener name {} occurs twice", endpoint.name));
        }
        endpoints.push(endpoint);
    }
    Ok(endpoints)
}

/// The endpoint for a listener missing from `advertised.listeners`: its bind address, with the host name in
/// place of a wildcard.
pub(crate) fn advertise_by_default(listener: &Endpoint) -> Endpoint {
    let host = if listener.host.is_empty() || is_wildcard(&listener.host) {
        machine_name()
    } else {
        listener.host.clone()
    };
    Endpoint { host, ..listener.clone() }
}

fn machine_name() -> String {
    let name = crate::process::machine::host_name().unwrap_or_default();
    let name = name.trim();
    if name.is_empty() || name == "(none)" { "localhost".to_owned() } else { name.to_owned() }
}

fn is_wildcard(host: &str) -> bool {
    host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_read_with_names_hosts_and_ports() {
        let text = |value: &str| parse_endpoint(value).map(|endpoint| endpoint.to_string());
        assert_eq!(text("plaintext://localhost:9092").unwrap(), "PLAINTEXT://localhost:9092");
        assert_eq!(text(" A_b://:0 ").unwrap(), "A_B://:0");
        assert_eq!(text("X://[::1]:80").unwrap(), "X://[::1]:80");
        assert_eq!(parse_endpoint("X://[::1]:80").unwrap().host, "::1");
    }

    #[test]
    fn malformed_endpoints_are_explained() {
        for (text, reason) in [
            ("localhost:9092", "is not of the form"),
            ("X://localhost", "is not of the form"),
            ("X://localhost:99999", "is not a port number"),
            ("://localhost:1", "is not a listener name"),
            ("X://::1:80", "IPv6"),
        ] {
            let error = parse_endpoint(text).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn listeners_need_different_names_and_ports() {
        assert_eq!(parse_listeners("A://:1,B://:2").unwrap().len(), 2);
        assert_eq!(parse_listeners("A://:0,B://:0").unwrap().len(), 2);
        assert!(parse_listeners("A://:1,A://:2").unwrap_err().contains("twice"));
        assert!(parse_listeners("A://:1,B://:1").unwrap_err().contains("same port"));
        assert!(parse_listeners(" , ").is_err());
    }

    #[test]
    fn advertised_listeners_must_exist_and_be_reachable() {
        let listeners = parse_listeners("A://:1,B://h:2").unwrap();
        assert!(parse_advertised("C://h:1", &listeners).unwrap_err().contains("not the name"));
        assert!(parse_advertised("A://0.0.0.0:1", &listeners).unwrap_err().contains("not an address"));
        assert_eq!(parse_advertised("A://h:9", &listeners).unwrap()[0].port, 9);
        assert_eq!(advertise_by_default(&listeners[1]).host, "h");
        assert!(!advertise_by_default(&listeners[0]).host.is_empty());
    }
}
