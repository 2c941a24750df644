//! Parses `controller.quorum.voters` and `controller.quorum.bootstrap.servers`.

use super::listener::{self, Endpoint};
use super::{ConfigError, RawSettings};
use crate::config::seeds::Seeds;
use ottla_types::{BrokerId, broker_key};

/// A malformed entry is an error, because skipping it would shrink the majority needed to found a cluster.
pub(super) fn seeds(settings: &RawSettings) -> Result<Seeds, ConfigError> {
    const VOTERS: &str = "controller.quorum.voters";
    const SERVERS: &str = "controller.quorum.bootstrap.servers";
    let mut targets =
        Seeds { founders: settings.get(broker_key!("ottla.founding.brokers")), ..Seeds::default() };
    for entry in settings.list(VOTERS) {
        let voter = entry
            .split_once('@')
            .and_then(|(id, at)| Some((BrokerId(id.trim().parse().ok()?), without_listener(at))));
        let Some((id, address)) = voter.filter(|(id, at)| id.0 >= 0 && address_of(at).is_some()) else {
            return Err(settings.problem(VOTERS, format!("{entry:?} is not of the form id@host:port")));
        };
        if targets.voters.iter().any(|known| known.0 == id || known.1 == address) {
            return Err(
                settings.problem(VOTERS, format!("{entry:?} repeats the id or the address of another voter"))
            );
        }
        targets.voters.push((id, address.to_owned()));
    }
    for entry in settings.list(SERVERS) {
        address_of(entry)
            .ok_or_else(|| settings.problem(SERVERS, format!("{entry:?} is not of the form host:port")))?;
        targets.servers.push(without_listener(entry).to_owned());
    }
    Ok(targets)
}

/// Kafka ignores a listener name in front of an address.
fn without_listener(address: &str) -> &str {
    address.split_once("://").map_or(address, |(_, rest)| rest).trim()
}

pub(super) fn address_of(entry: &str) -> Option<Endpoint> {
    let endpoint = listener::parse_endpoint(&format!("PEER://{}", without_listener(entry))).ok();
    endpoint.filter(|at| !at.host.is_empty() && at.port != 0)
}
