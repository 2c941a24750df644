//! Determines the listeners, their protocols, and which of them serve clients and other brokers.

use std::collections::BTreeMap;

use ottla_types::security::SecurityProtocol;

use super::broker::non_empty;
use super::listener::{self, Endpoint};
use super::{ConfigError, RawSettings, listener_settings};

const DEFAULT_LISTENERS: &str = "PLAINTEXT://127.0.0.1:9092";

pub(super) fn listeners(settings: &RawSettings) -> Result<Vec<Endpoint>, ConfigError> {
    let value = settings.explicit_value("listeners").unwrap_or(DEFAULT_LISTENERS);
    listener::parse_listeners(value).map_err(|reason| settings.problem("listeners", reason))
}

/// The names in `controller.listener.names`, in upper case.
pub(super) fn controller_names(settings: &RawSettings) -> Vec<String> {
    settings.list("controller.listener.names").into_iter().map(str::to_ascii_uppercase).collect()
}

/// The protocols of `listeners`, and of the controller listener even if this node only connects to it.
pub(super) fn listener_protocols(
    settings: &RawSettings,
    listeners: &[Endpoint],
) -> Result<BTreeMap<String, SecurityProtocol>, ConfigError> {
    const MAP: &str = "listener.security.protocol.map";
    // A listener with the name of a protocol would fall back to that if its entry were skipped.
    let mut seen = BTreeMap::new();
    for entry in settings.list(MAP) {
        let parts = entry
            .split_once(':')
            .and_then(|(name, protocol)| Some((name, SecurityProtocol::from_name(protocol.trim())?)));
        let is_name = |name: &str| listener::parse_endpoint(&format!("{}://:0", name.trim())).is_ok();
        let Some((name, protocol)) = parts.filter(|(name, _)| is_name(name)) else {
            return Err(settings.problem(
                MAP,
                format!("{entry:?} is not NAME:PROTOCOL, or the latter is not a security protocol"),
            ));
        };
        if *seen.entry(name.trim().to_ascii_uppercase()).or_insert(protocol) != protocol {
            return Err(settings.problem(MAP, format!("{name} has two protocols")));
        }
    }
    // As in Kafka, a controller listener is plaintext by default only if nothing else is secured.
    let controllers = controller_names(settings);
    let is_secured =
        |name: &String| SecurityProtocol::from_name(name).is_some_and(|it| it != SecurityProtocol::Plaintext);
    if settings.explicit_value(MAP).is_none()
        && !listeners.iter().map(|at| &at.name).chain(&controllers).any(is_secured)
    {
        seen.extend(controllers.iter().map(|name| (name.clone(), SecurityProtocol::Plaintext)));
    }
    let mut protocols: BTreeMap<_, _> =
        controllers.first().and_then(|name| Some((name.clone(), *seen.get(name)?))).into_iter().collect();
    for Endpoint { name, .. } in listeners {
        let protocol =
            seen.get(name).copied().or_else(|| SecurityProtocol::from_name(name)).ok_or_else(|| {
                settings.problem("listeners", format!("listener {name} has no protocol in {MAP}"))
            })?;
        protocols.insert(name.clone(), protocol);
    }
    // A file that several nodes share may configure listeners that only some of them have.
    let mapped = settings.explicit_value(MAP).unwrap_or_default().split(',');
    let mapped = mapped.filter_map(|entry| Some(entry.split_once(':')?.0.trim()));
    let https = super::tls::https_listeners(settings, &protocols);
    let names: Vec<_> = protocols.keys().map(String::as_str).chain(mapped).chain(https).collect();
    listener_settings::check_prefixes(settings, &names)?;
    Ok(protocols)
}

/// The advertised address of each of `listeners`.
pub(super) fn advertised_listeners(
    settings: &RawSettings,
    listeners: &[Endpoint],
) -> Result<Vec<Endpoint>, ConfigError> {
    const KEY: &str = "advertised.listeners";
    let explicit = listener::parse_advertised(settings.text(KEY), listeners)
        .map_err(|reason| settings.problem(KEY, reason))?;
    let advertised = |bound: &Endpoint| {
        explicit
            .iter()
            .find(|at| at.name == bound.name)
            .cloned()
            .unwrap_or_else(|| listener::advertise_by_default(bound))
    };
    Ok(listeners.iter().map(advertised).collect())
}

/// Chooses among the listeners that are `advertised` to clients. The name is empty on a dedicated controller.
pub(super) fn inter_broker_listener(
    settings: &RawSettings,
    advertised: &[Endpoint],
    protocols: &BTreeMap<String, SecurityProtocol>,
) -> Result<String, ConfigError> {
    const NAME: &str = "inter.broker.listener.name";
    const PROTOCOL: &str = "security.inter.broker.protocol";
    if advertised.is_empty() {
        let reason = "every listener is in controller.listener.names; clients need one, unless process.roles=controller";
        return if settings.list("process.roles") == ["controller"] {
            Ok(String::new())
        } else {
            Err(settings.problem("listeners", reason))
        };
    }
    let find =
        |name: &str| advertised.iter().map(|at| &at.name).find(|known| known.eq_ignore_ascii_case(name));
    // As in Kafka, the protocol doubles as the name of a listener, and the default is PLAINTEXT.
    let key = [NAME, PROTOCOL].into_iter().find(|key| non_empty(settings.explicit_value(key)).is_some());
    let Some(key) = key else {
        let first = &advertised[0].name;
        let is_secured = protocols[first] != SecurityProtocol::Plaintext;
        return Ok(find("PLAINTEXT").filter(|_| is_secured).unwrap_or(first).clone());
    };
    let name = find(settings.text(key))
        .ok_or_else(|| settings.problem(key, "is not the name of a listener that is advertised"))?;
    let protocol = protocols[name].name();
    if settings.explicit_value(PROTOCOL).is_some_and(|expected| expected != protocol) {
        return Err(settings.problem(PROTOCOL, format!("the inter-broker listener {name} uses {protocol}")));
    }
    Ok(name.clone())
}
