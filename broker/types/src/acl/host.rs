//! The clients that the host of an ACL stands for.

use super::WILDCARD;
use ipnet::IpNet;
use std::net::IpAddr;
use std::str::FromStr;

/// Addresses are compared rather than text, because an IPv6 address has many spellings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostPattern {
    Any,
    Address(IpAddr),
    /// A network in CIDR notation (KIP-1276).
    Network(IpNet),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("must be an IP address, a network such as 10.0.0.0/8, or `*`; ACLs never match a host name")]
pub struct InvalidHost;

impl FromStr for HostPattern {
    type Err = InvalidHost;

    fn from_str(text: &str) -> Result<Self, InvalidHost> {
        if text == WILDCARD {
            return Ok(Self::Any);
        }
        if let Ok(address) = text.parse::<IpAddr>() {
            return Ok(Self::Address(address.to_canonical()));
        }
        // Brokers see every IPv4 client at its IPv4 address, so a network such as `::ffff:0:0/96` would match none.
        let network =
            text.parse::<IpNet>().ok().filter(|network| network.addr() == network.addr().to_canonical());
        network.map(Self::Network).ok_or(InvalidHost)
    }
}

impl HostPattern {
    #[must_use]
    pub fn contains(self, client: IpAddr) -> bool {
        match self {
            Self::Any => true,
            Self::Address(address) => address == client.to_canonical(),
            Self::Network(network) => network.contains(&client.to_canonical()),
        }
    }
}
