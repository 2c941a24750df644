//! The setting of the SQS listener.

use super::console::is_secured;
use super::{BrokerConfig, ConfigError, Endpoint, NodeRole, RawSettings, listener};
use crate::network::delegation::SQS;
use ottla_types::security::SecurityProtocol;
use std::collections::BTreeMap;

const LISTENER: &str = "ottla.sqs.listener";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SqsConfig {
    pub endpoint: Endpoint,
    pub uses_tls: bool,
    /// Every request needs the signature of a user's access key.
    pub needs_login: bool,
}

/// Without a scheme, the jobs are encrypted wherever the records of some Kafka clients are.
pub(super) fn uses_tls(settings: &RawSettings, protocols: &BTreeMap<String, SecurityProtocol>) -> bool {
    let address = settings.text(LISTENER);
    match address.split_once("://") {
        Some((scheme, _)) => scheme.eq_ignore_ascii_case("https"),
        None => !address.is_empty() && protocols.values().any(|protocol| protocol.uses_tls()),
    }
}

impl SqsConfig {
    /// Returns `None` if this node has no SQS listener.
    pub(super) fn parse(broker: &BrokerConfig) -> Result<Option<Self>, ConfigError> {
        let text = broker.settings.text(LISTENER);
        if text.is_empty() || broker.role() == NodeRole::Controller {
            return Ok(None);
        }
        let (scheme, address) = text.split_once("://").unwrap_or(("http", text));
        let is_known = ["http", "https"].iter().any(|known| scheme.eq_ignore_ascii_case(known));
        let endpoint = listener::parse_endpoint(&format!("HTTP://{address}")).ok().filter(|_| is_known);
        let malformed = "is not of the form host:port, http://host:port or https://host:port";
        Ok(Some(Self {
            endpoint: endpoint.ok_or_else(|| broker.settings.problem(LISTENER, malformed))?,
            uses_tls: broker.tls.listeners.contains_key(SQS),
            needs_login: is_secured(broker),
        }))
    }

    pub const fn scheme(&self) -> &'static str {
        if self.uses_tls { "https" } else { "http" }
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{BrokerConfig, Sources};

    fn parse(flags: &[&str]) -> Result<Option<(u16, bool, bool)>, String> {
        let sources =
            Sources { flags: flags.iter().map(ToString::to_string).collect(), ..Sources::default() };
        let config = BrokerConfig::load(&sources).map_err(|error| error.to_string())?;
        Ok(config.sqs.map(|sqs| (sqs.endpoint.port, sqs.uses_tls, sqs.needs_login)))
    }

    #[test]
    fn the_listener_has_the_protections_of_the_kafka_listeners() {
        let scram = ["listeners=SASL_PLAINTEXT://:9092", "sasl.enabled.mechanisms=SCRAM-SHA-512"];
        let tls = ["listeners=SSL://:9092", "ssl.keystore.type=PEM", "ssl.keystore.location=/keys.pem"];
        let with = |others: &[&str], listener| parse(&[others, &[listener]].concat());
        assert_eq!(parse(&[]), Ok(None));
        assert_eq!(with(&[], "ottla.sqs.listener=:9324"), Ok(Some((9324, false, false))));
        assert_eq!(with(&scram, "ottla.sqs.listener=:9324"), Ok(Some((9324, false, true))));
        assert_eq!(with(&tls, "ottla.sqs.listener=:9324"), Ok(Some((9324, true, false))));
        assert_eq!(with(&tls, "ottla.sqs.listener=http://:80"), Ok(Some((80, false, false))));
        let mutual = [
            &tls[..],
            &["ssl.client.auth=required", "ssl.truststore.type=PEM", "ssl.truststore.location=/ca.pem"],
        ]
        .concat();
        let mixed = [&mutual[..], &["ottla.inter.broker.tls.mode=allow"]].concat();
        assert_eq!(with(&mutual, "ottla.sqs.listener=:9324"), Ok(Some((9324, true, true))));
        assert_eq!(with(&mixed, "ottla.sqs.listener=:9324"), Ok(Some((9324, true, false))));
        assert!(with(&[], "ottla.sqs.listener=sqs://:9324").unwrap_err().contains("host:port"));
    }
}
