//! Determines a node's listeners, the listener of the quorum, and from them the node's role.
//!
//! The quorum is on the first controller listener, as in Kafka, unless its settings name the inter-broker listener.

use super::listener::{self, Endpoint};
use super::listener_roles::{
    advertised_listeners, controller_names, inter_broker_listener, listener_protocols, listeners,
};
use super::quorum::{self, address_of};
use super::{BrokerConfig, ConfigError, ConfigErrors, RawSettings, former};
use crate::config::seeds::Seeds;
use ottla_security::sasl::Login;
use ottla_types::BrokerId;
use ottla_types::security::SecurityProtocol;
use std::collections::BTreeMap;
use std::net::IpAddr;

const CHOICE: &str = "ottla.quorum.listener";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeRole {
    Combined,
    /// The node votes, and neither holds partitions nor serves clients.
    Controller,
    /// The node polls the controllers for the metadata, and never votes.
    Broker,
}

/// The listener that carries the quorum instead of the inter-broker listener.
#[derive(Debug, Clone)]
pub struct ControllerListener {
    pub name: String,
    pub protocol: SecurityProtocol,
    /// `None` if this node only connects to that listener of others.
    pub advertised: Option<Endpoint>,
}

/// The fields of [`BrokerConfig`] that depend on the listeners.
pub(super) struct Topology {
    pub listeners: Vec<Endpoint>,
    pub for_clients: Vec<Endpoint>,
    pub protocols: BTreeMap<String, SecurityProtocol>,
    pub inter_broker: String,
    pub controller: Option<ControllerListener>,
    pub seeds: Seeds,
}

impl Topology {
    pub fn parse(settings: &RawSettings, me: BrokerId, errors: &mut ConfigErrors) -> Option<Self> {
        let seeds = errors.note(quorum::seeds(settings));
        if seeds.as_ref().is_some_and(Seeds::is_empty) {
            errors.note(former::check_zookeeper(settings));
        }
        const ADVERTISED: &str = "advertised.listeners";
        errors.note(
            listener::parse_list(settings.text(ADVERTISED))
                .map_err(|reason| settings.problem(ADVERTISED, reason)),
        );
        let listeners = errors.note(listeners(settings))?;
        let protocols = errors.note(listener_protocols(settings, &listeners));
        let advertised = errors.note(advertised_listeners(settings, &listeners));
        let advertised =
            advertised.unwrap_or_else(|| listeners.iter().map(listener::advertise_by_default).collect());
        let controllers = controller_names(settings);
        let for_clients: Vec<_> =
            advertised.iter().filter(|at| !controllers.contains(&at.name)).cloned().collect();
        let inter_broker = errors.note(inter_broker_listener(settings, &for_clients, protocols.as_ref()?))?;
        let mut topology = Self {
            listeners,
            for_clients,
            protocols: protocols?,
            inter_broker,
            controller: None,
            seeds: seeds?,
        };
        errors.note(topology.place_quorum(settings, me, &advertised))?;
        errors.note(topology.check_quorum_only(settings))?;
        topology.protocols.retain(|name, _| advertised.iter().any(|at| at.name == *name));
        Some(topology)
    }

    /// The listeners to which other nodes connect.
    pub fn peer_listeners(&self) -> Vec<String> {
        let names = self.controller.iter().map(|it| &it.name).chain([&self.inter_broker]);
        names.filter(|_| !self.seeds.is_empty()).cloned().collect()
    }

    fn check_quorum_only(&self, settings: &RawSettings) -> Result<(), ConfigError> {
        const KEY: &str = "ottla.quorum.only";
        let is_applicable = !self.seeds.is_empty() && self.controller.is_none();
        if settings.text(KEY).eq_ignore_ascii_case("true") && !is_applicable {
            return Err(settings
                .problem(KEY, "needs a quorum on the inter-broker listener; otherwise use process.roles"));
        }
        Ok(())
    }

    fn place_quorum(
        &mut self,
        settings: &RawSettings,
        me: BrokerId,
        advertised: &[Endpoint],
    ) -> Result<(), ConfigError> {
        let bound = self.listeners.iter().map(listener::advertise_by_default);
        let own = Addresses(bound.chain(advertised.iter().cloned()).collect());
        let servers: Vec<_> = self.seeds.servers.iter().filter_map(|entry| address_of(entry)).collect();
        let as_voter =
            self.seeds.voters.iter().find(|(id, _)| *id == me).and_then(|(_, entry)| address_of(entry));
        let name = controller_names(settings).into_iter().next().filter(|name| match settings.text(CHOICE) {
            _ if self.seeds.is_empty() => false,
            "auto" => !self.names_inter_broker(&own, name, as_voter.as_ref()),
            choice => choice == "controller",
        });
        let as_server =
            servers.iter().find(|at| own.include(name.as_ref().unwrap_or(&self.inter_broker), at));
        self.seeds.names_self = as_server.is_some();
        self.seeds.has_shared_name =
            servers.iter().any(|at| at.host.parse::<IpAddr>().is_err() && !own.have_host(&at.host));
        let Some(name) = name else {
            let reason =
                "needs controller.listener.names, and controller.quorum settings that name that listener";
            return match (self.for_clients.is_empty(), settings.text(CHOICE)) {
                (true, _) => Err(settings.problem("process.roles", reason)),
                (_, "controller") => Err(settings.problem(CHOICE, reason)),
                _ => Ok(()),
            };
        };
        let problem =
            |reason: &str| settings.problem("controller.listener.names", format!("{name} {reason}"));
        let protocol = *self
            .protocols
            .get(&name)
            .ok_or_else(|| problem("has no protocol in listener.security.protocol.map"))?;
        // Other nodes reach this one at the address in their quorum settings.
        let is_loopback_only = |at: &&Endpoint| {
            servers.len() == 1
                && is_loopback(&at.host)
                && settings.text("advertised.listeners").to_ascii_uppercase().contains(&name)
        };
        let named = as_voter.as_ref().or(as_server.filter(|at| !is_loopback_only(at)));
        let advertised = advertised
            .iter()
            .find(|at| at.name == name)
            .map(|at| Endpoint { name: name.clone(), ..named.unwrap_or(at).clone() });
        if advertised.is_none()
            && (as_voter.is_some() || settings.list("process.roles").contains(&"controller"))
        {
            return Err(problem(&format!(
                "is not in listeners, although node {me} has the controller role or is in controller.quorum.voters"
            )));
        }
        self.seeds.only_joins = advertised.is_none();
        self.controller = Some(ControllerListener { name, protocol, advertised });
        Ok(())
    }

    /// True if the quorum settings name the inter-broker listener, although `controller` is configured.
    fn names_inter_broker(&self, own: &Addresses, controller: &str, as_voter: Option<&Endpoint>) -> bool {
        let entries = self.seeds.voters.iter().map(|(_, entry)| entry).chain(&self.seeds.servers);
        let seeds: Vec<_> = as_voter
            .map_or_else(|| entries.filter_map(|entry| address_of(entry)).collect(), |at| vec![at.clone()]);
        let names_port = |name: &str| seeds.iter().any(|at| own.have_port(name, at.port));
        if self.listeners.iter().any(|at| at.name == controller) {
            return names_port(&self.inter_broker) && !names_port(controller);
        }
        match as_voter {
            Some(at) => {
                names_port(&self.inter_broker) || (self.seeds.voters.len() == 1 && own.have_host(&at.host))
            }
            // A controller on another host may have the port that is the inter-broker one here.
            None => seeds.iter().any(|at| own.include(&self.inter_broker, at)),
        }
    }
}

/// The bound and the advertised addresses of a node.
struct Addresses(Vec<Endpoint>);

impl Addresses {
    fn have_port(&self, listener: &str, port: u16) -> bool {
        self.0.iter().any(|own| own.name == listener && own.port == port)
    }

    fn have_host(&self, host: &str) -> bool {
        is_loopback(host) || self.0.iter().any(|own| own.host == host)
    }

    fn include(&self, listener: &str, address: &Endpoint) -> bool {
        // Several nodes on one machine can share a port on 127.0.0.1, 127.0.0.2 and so on.
        let is_elsewhere = |own: &Endpoint| {
            own.host.starts_with("127.") && !is_loopback(&own.host) && own.host != address.host
        };
        self.have_port(listener, address.port)
            && self.have_host(&address.host)
            && !self.0.iter().any(is_elsewhere)
    }
}

fn is_loopback(host: &str) -> bool {
    ["localhost", "127.0.0.1", "::1"].contains(&host)
}

impl BrokerConfig {
    pub fn role(&self) -> NodeRole {
        match &self.controller_listener {
            Some(listener) if listener.advertised.is_none() => NodeRole::Broker,
            _ if self.advertised_listeners.is_empty() => NodeRole::Controller,
            _ => NodeRole::Combined,
        }
    }

    /// The addresses with which this node registers.
    pub fn endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        self.advertised_listeners.iter().chain(self.controller_listener.iter().flat_map(|it| &it.advertised))
    }

    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints().find(|at| at.name == listener)
    }

    /// True if other nodes connect to this listener.
    pub fn serves_peers(&self, listener: &str) -> bool {
        self.net.peer_listeners.iter().any(|name| name == listener)
    }

    /// The login with which nodes connect to this listener.
    pub fn login_for(&self, listener: &str) -> Option<&Login> {
        match &self.controller_listener {
            Some(controller) if controller.name == listener => self.sasl.controller_login.as_ref(),
            _ => self.sasl.inter_broker_login.as_ref().filter(|_| listener == self.inter_broker_listener),
        }
    }
}
