//! Names the parts of a valid configuration that do not do what their author may expect.

use super::former::{self, QUORUM_ADVICE, ZOOKEEPER};
use super::listener_settings::has_ignored_prefix;
use super::{BrokerConfig, NodeRole, keys};
use ottla_security::sasl::Mechanism;
use ottla_security::tls::ClientAuth;
use ottla_types::security::SecurityProtocol;
use ottla_types::settings::{Effect, unkept_promise};

/// The beginnings of the keys that only the active controller reads.
const OF_CONTROLLER: [&str; 6] = [
    "auto.leader.rebalance.enable",
    "controller.quota.",
    "leader.imbalance.",
    "ottla.founding.brokers",
    "ottla.permit.",
    "unclean.leader.election.enable",
];

/// The beginnings of the keys that concern only records and clients.
const OF_BROKER: &[&str] = &[
    "auto.create.",
    "compression.",
    "fetch.",
    "group.",
    "log.",
    "max.incremental.",
    "message.",
    "num.replica.",
    "offset.",
    "offsets.commit.",
    "offsets.retention.",
    "ottla.cleanup.",
    "ottla.console.",
    "ottla.sqs.",
    "producer.",
    "replica.",
    "transaction.abort.",
    "transaction.max.",
    "transaction.partition.",
    "transaction.remove.",
    "transactional.",
];

impl BrokerConfig {
    /// One sentence for each setting that is overridden, has no effect, or leaves the broker open or closed to all.
    pub fn warnings(&self) -> Vec<String> {
        let settings = &self.settings;
        let mut warnings = settings.notes.clone();
        let idle = self.idle_security_settings().map(|(key, reason)| (key, settings.origin(key), reason));
        let former = settings
            .former
            .iter()
            .filter_map(|(key, (_, origin))| Some((&**key, origin, former::reason(key)?)));
        warnings.extend(idle.chain(former).map(|(key, origin, reason)| {
            format!("{key} is set ({origin}) and has no effect, because {reason}")
        }));
        warnings.extend(settings.explicit().filter_map(|(key, value, origin)| {
            Some(format!("{key} is set ({origin}){}", self.shortfall(key, value)?))
        }));
        if settings.former.contains_key(ZOOKEEPER) && self.quorum.is_empty() {
            warnings.push(format!("this broker forms a cluster of its own. {QUORUM_ADVICE}"));
        }
        warnings.extend(self.unreceivable_in_file().map(|reason| format!("message.max.bytes {reason}")));
        warnings.extend(self.java_warnings());
        warnings.extend(self.access_warnings());
        warnings.extend(self.console.as_ref().and_then(super::ConsoleConfig::warning));
        warnings.extend(self.quorum_principal_warning());
        warnings.extend(self.anonymous_link_warnings());
        warnings
    }

    /// The end of the warning about a setting that is not applied as it is in Kafka.
    fn shortfall(&self, key: &str, value: &str) -> Option<String> {
        let is_of_controller =
            self.role() == NodeRole::Broker && OF_CONTROLLER.iter().any(|start| key.starts_with(start));
        let is_of_broker = self.role() == NodeRole::Controller
            && !key.starts_with("log.dir")
            && OF_BROKER.iter().any(|start| key.starts_with(start));
        let has_other_role =
            key == "process.roles" && self.role() == NodeRole::Combined && self.settings.list(key).len() == 1;
        let lacks_bucket = self.bucket.is_none()
            && (key.starts_with("ottla.tier.") && !value.is_empty()
                || key == super::tier::KAFKA_SWITCH && value.trim().eq_ignore_ascii_case("true"));
        let reason = unkept_promise(key, value)
            .or(lacks_bucket.then_some("there is no tiered storage without ottla.tier.url"))
            .or(is_of_controller.then_some("only the value on the controllers applies"))
            .or((is_of_broker && key.starts_with("ottla.console."))
                .then_some("a dedicated controller has no console"))
            .or(is_of_broker.then_some("the brokers apply their own value"))
            .or(has_other_role
                .then_some("this node has both roles, because it listens for both clients and the quorum"));
        match (reason, keys::lookup(key)?.effect) {
            (Some(reason), _) => Some(format!(", but {reason}")),
            (None, Effect::Applied) if !has_ignored_prefix(key) => None,
            (None, Effect::Applied | Effect::NotImplemented) => Some(" and has no effect yet".to_owned()),
            (None, Effect::Ignored) => Some(" and has no effect".to_owned()),
        }
    }

    /// The principal of a certificate depends on the other nodes, and is not checked.
    fn quorum_principal_warning(&self) -> Option<String> {
        let listener = self.controller_listener.as_ref().filter(|it| it.advertised.is_some())?;
        let user = match self.login_for(&listener.name) {
            Some(login) => &*login.user,
            None if listener.protocol == SecurityProtocol::Plaintext => "ANONYMOUS",
            None => return None,
        };
        let principal = format!("User:{user}");
        let has_peers = self.role() == NodeRole::Controller || self.quorum.names_other_than(self.node_id);
        let is_super_user =
            self.authorizer.as_ref()?.super_users.iter().any(|it| it.to_string() == principal);
        (has_peers && !is_super_user).then(|| {
            format!("super.users lacks {principal}, so nodes that connect to {} as that principal cannot form a cluster", listener.name)
        })
    }

    /// On an SSL listener that asks for no certificate, the other nodes have no name.
    fn anonymous_link_warnings(&self) -> Vec<String> {
        let Some(authorizer) = &self.authorizer else { return Vec::new() };
        let admits_anonymous = authorizer.super_users.iter().any(|user| user.as_str() == "User:ANONYMOUS");
        if admits_anonymous || !self.quorum.names_other_than(self.node_id) {
            return Vec::new();
        }
        let links = self.tls.listeners.iter().filter(|(name, _)| self.connects_to(name));
        links
            .filter(|(_, tls)| tls.principals.is_some() && tls.client_auth == ClientAuth::None)
            .map(|(name, _)| {
                format!("other nodes are User:ANONYMOUS on listener {name}, which super.users lacks; see ssl.client.auth")
            })
            .collect()
    }

    /// Whether every client of this listener has to prove its identity.
    pub(super) fn authenticates(&self, listener: &str) -> bool {
        self.sasl.listeners.contains_key(listener)
            || self.tls.listeners.get(listener).is_some_and(|it| it.client_auth == ClientAuth::Required)
    }

    /// True if the node has ACLs, or a listener of any role that demands a login.
    pub fn restricts_access(&self) -> bool {
        let mut listeners = self.sasl.listeners.keys().chain(self.tls.listeners.keys());
        self.authorizer.is_some() || listeners.any(|name| self.authenticates(name))
    }

    fn access_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if let Some(open) = self
            .controller_listener
            .iter()
            .flat_map(|it| &it.advertised)
            .find(|at| !self.authenticates(&at.name))
            && self.tls.is_complete
            && self.advertised_listeners.iter().any(|at| self.authenticates(&at.name))
        {
            warnings.push(format!(
                "the controller listener {open} authenticates no one, and carries changes of topics, users and ACLs; \
                 let only the nodes of this cluster reach it"
            ));
        }
        for (name, listener) in
            self.sasl.listeners.iter().filter(|(_, it)| it.mechanisms.keys().eq([&Mechanism::Plain]))
        {
            let has_scram_users =
                !self.sasl.bootstrap_users.is_empty() && !listener.mechanisms_for_plain.is_empty();
            if listener.plain_users.is_empty() && !has_scram_users && self.login_for(name).is_none() {
                warnings.push(format!("no PLAIN user is configured for listener {name}; see sasl.jaas.config and ottla.scram.bootstrap.users.file"));
            }
        }
        if self.authorizer.as_ref().is_some_and(|it| it.super_users.is_empty() && !it.allows_if_no_acl) {
            warnings.push(
                "an authorizer is set without super.users, so every request that no ACL allows is denied"
                    .to_owned(),
            );
        }
        warnings
    }
}
