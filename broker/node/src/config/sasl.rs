//! The SASL settings of each listener and mechanism, and the login with which this broker connects to others.

use ottla_text::{parse_properties, read_properties};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_security::sasl::jaas::JaasConfig;
use ottla_security::sasl::{Login, Mechanism, Password};
use ottla_types::scram::ScramMechanism;
use ottla_types::security::{Principal, SecurityProtocol};
use ottla_types::settings::broker::lookup_prefixed;
use ottla_types::{BrokerId, broker_key};

use super::JaasFile;
use super::error::{ConfigError, ConfigErrors};
use super::listener_roles::controller_names;
use super::listener_settings::{ListenerSettings, is_same_name};
use super::oauth::OAuthConfig;
use super::settings::RawSettings;
use super::topology::Topology;
use crate::network::SaslLimits;

pub(super) const JAAS: &str = "sasl.jaas.config";
const MECHANISMS: &str = "sasl.enabled.mechanisms";
const INTER_BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";
const BOOTSTRAP_USERS: &str = "ottla.scram.bootstrap.users.file";

/// The Java classes whose behaviour is built in. Any other plugin would be skipped silently, so it is refused.
const PLUGINS: [(&str, &[&str]); 3] = [
    ("principal.builder.class", &["DefaultKafkaPrincipalBuilder"]),
    (
        "sasl.server.callback.handler.class",
        &["PlainServerCallbackHandler", "ScramServerCallbackHandler", "OAuthBearerValidatorCallbackHandler"],
    ),
    ("sasl.oauthbearer.jwt.validator.class", &["DefaultJwtValidator", "BrokerJwtValidator"]),
];

#[derive(Debug, Clone)]
pub struct SaslConfig {
    /// The listeners that use SASL, by name.
    pub listeners: BTreeMap<String, Arc<SaslListenerConfig>>,
    /// The login for the inter-broker listener, which that listener also accepts.
    pub inter_broker_login: Option<Login>,
    /// The same for the controller listener, if the quorum is on one.
    pub controller_login: Option<Login>,
    /// The users that are created if the cluster has never had a SCRAM user.
    pub bootstrap_users: BTreeMap<String, Password>,
    /// The users that other brokers may log in as, besides that of `inter_broker_login`.
    pub inter_broker_users: Vec<String>,
    /// A broker that is cut off from the controller refuses the users of the metadata.
    pub requires_current_metadata: bool,
    pub failure_delay: Duration,
}

#[derive(Debug)]
pub struct SaslListenerConfig {
    /// The enabled mechanisms, each with its `connections.max.reauth.ms` if that is set. Never empty.
    pub mechanisms: BTreeMap<Mechanism, Option<Duration>>,
    pub plain_users: BTreeMap<String, Password>,
    /// The stored credentials that PLAIN accepts.
    pub mechanisms_for_plain: Vec<ScramMechanism>,
    /// Present if OAUTHBEARER is enabled.
    pub oauth: Option<OAuthConfig>,
    pub limits: SaslLimits,
}

impl SaslConfig {
    pub(super) fn parse(
        settings: &RawSettings,
        topology: &Topology,
        me: BrokerId,
        errors: &mut ConfigErrors,
    ) -> Self {
        const TOKEN_KEY: &str = "delegation.token.secret.key";
        if !settings.text(TOKEN_KEY).is_empty() {
            errors.push(settings.problem(TOKEN_KEY, "delegation tokens are not supported; use SCRAM users"));
        }
        errors.note(check_mechanism_prefixes(settings, &topology.protocols));
        let mut listeners = BTreeMap::new();
        for (name, _) in topology.protocols.iter().filter(|(_, protocol)| protocol.uses_sasl()) {
            listeners.extend(errors.note(listener(settings, name)).map(|listener| (name.clone(), listener)));
        }
        if settings.get(broker_key!("ottla.sasl.plain.scram.users")) {
            share_users_with_plain(&mut listeners, &controller_names(settings));
        }
        let mut bootstrap_users = errors.note(bootstrap_users(settings)).unwrap_or_default();
        bootstrap_users.extend(settings.image_users.iter().cloned());
        // A node needs a login only if it connects to others.
        let has_peers = topology.seeds.names_other_than(me);
        let mut login =
            |name: &str, key| {
                let login = peer_login(settings, name, key, listeners.get(name));
                if let Ok(Login { mechanism: Mechanism::Scram(_), user, password }) = &login
                    && has_peers
                    && bootstrap_users.get(user).is_some_and(|stored| stored.expose() != password.expose())
                {
                    errors.push(settings.problem(
                        BOOTSTRAP_USERS,
                        format!("the brokers log in as {user} with another password"),
                    ));
                }
                if has_peers { errors.note(login) } else { login.ok() }
            };
        let inter_broker = Some(&topology.inter_broker).filter(|name| listeners.contains_key(*name));
        let controller = topology.controller.as_ref().filter(|listener| listener.protocol.uses_sasl());
        Self {
            inter_broker_login: inter_broker.and_then(|name| login(name, INTER_BROKER_MECHANISM)),
            controller_login: controller.and_then(|listener| login(&listener.name, CONTROLLER_MECHANISM)),
            listeners: listeners.into_iter().map(|(name, listener)| (name, Arc::new(listener))).collect(),
            inter_broker_users: settings.get(broker_key!("ottla.sasl.inter.broker.users")),
            requires_current_metadata: settings.get(broker_key!("ottla.sasl.require.current.metadata")),
            bootstrap_users,
            failure_delay: settings.get(broker_key!("connection.failed.authentication.delay.ms")),
        }
    }

    pub(super) fn limits(&self) -> BTreeMap<String, SaslLimits> {
        self.listeners.iter().map(|(name, listener)| (name.clone(), listener.limits)).collect()
    }
}

/// Administrators change only the credentials of the mechanisms in use, so others may have an old password.
/// The listeners of `controllers` are not for the users of clients.
fn share_users_with_plain(listeners: &mut BTreeMap<String, SaslListenerConfig>, controllers: &[String]) {
    let enabled = |listeners: &[&SaslListenerConfig]| {
        let is_enabled = |it: &ScramMechanism| {
            listeners.iter().any(|one| one.mechanisms.contains_key(&Mechanism::Scram(*it)))
        };
        Some(ScramMechanism::ALL.into_iter().filter(is_enabled).collect::<Vec<_>>())
            .filter(|all| !all.is_empty())
    };
    let of_broker = enabled(&listeners.values().collect::<Vec<_>>()).unwrap_or(ScramMechanism::ALL.to_vec());
    for (_, listener) in listeners.iter_mut().filter(|(name, _)| !controllers.contains(name)) {
        listener.mechanisms_for_plain = enabled(&[listener]).unwrap_or_else(|| of_broker.clone());
    }
}

/// Rejects a prefix with a misspelt mechanism, because its setting would silently have no effect.
fn check_mechanism_prefixes(
    settings: &RawSettings,
    protocols: &BTreeMap<String, SecurityProtocol>,
) -> Result<(), ConfigError> {
    for (key, ..) in settings.explicit() {
        let Some((scope, _)) = lookup_prefixed(key) else { continue };
        let mechanism_after = |listener: &String| {
            let (name, rest) = scope.split_at_checked(listener.len())?;
            rest.strip_prefix('.').filter(|_| is_same_name(name, listener))
        };
        let is_known = |name: &str| Mechanism::ALL.iter().any(|known| is_same_name(known.name(), name));
        let candidates: Vec<&str> = protocols.keys().filter_map(mechanism_after).collect();
        if let Some(name) = candidates.first()
            && !candidates.iter().copied().any(is_known)
            && !protocols.keys().any(|listener| is_same_name(listener, scope))
        {
            return Err(settings.problem(key, format!("{name} is not a SASL mechanism that Ottla supports")));
        }
    }
    Ok(())
}

fn listener(all: &RawSettings, name: &str) -> Result<SaslListenerConfig, ConfigError> {
    let settings = all.for_listener(name);
    let limits = SaslLimits {
        max_frame_bytes: settings.get(broker_key!("sasl.server.max.receive.size")),
        timeout: all.get(broker_key!("ottla.sasl.authentication.timeout.ms")),
    };
    let mut config = SaslListenerConfig {
        mechanisms: BTreeMap::new(),
        plain_users: BTreeMap::new(),
        mechanisms_for_plain: Vec::new(),
        oauth: None,
        limits,
    };
    for enabled in settings.get::<Vec<String>>(broker_key!("sasl.enabled.mechanisms")) {
        let mechanism = parse_mechanism(&settings, MECHANISMS, &enabled)?;
        let settings = settings.for_mechanism(mechanism.name());
        refuse_plugins(&settings)?;
        let jaas = jaas(all, name, mechanism)?;
        let lifetime: Duration = settings.get(broker_key!("connections.max.reauth.ms"));
        config.mechanisms.insert(mechanism, Some(lifetime).filter(|lifetime| !lifetime.is_zero()));
        match mechanism {
            Mechanism::Plain => {
                config.plain_users =
                    jaas.users().map(|(user, password)| (user.into(), password.clone())).collect();
            }
            Mechanism::OAuthBearer => config.oauth = Some(OAuthConfig::parse(all, &settings, &jaas)?),
            Mechanism::Scram(_) => {}
        }
    }
    if config.mechanisms.is_empty() {
        return Err(
            settings.problem(MECHANISMS, format!("listener {name} needs at least one SASL mechanism"))
        );
    }
    Ok(config)
}

fn parse_mechanism(settings: &ListenerSettings<'_>, key: &str, name: &str) -> Result<Mechanism, ConfigError> {
    name.to_ascii_uppercase().parse::<Mechanism>().map_err(|error| settings.problem(key, error.to_string()))
}

fn refuse_plugins(settings: &ListenerSettings<'_>) -> Result<(), ConfigError> {
    for (key, built_in) in PLUGINS {
        let Some(class) = settings.explicit_value(key).filter(|class| !class.is_empty()) else { continue };
        let name = class.strip_prefix("org.apache.kafka.").and_then(|path| path.rsplit('.').next());
        if !name.is_some_and(|name| built_in.contains(&name)) {
            return Err(settings.problem(key, "Ottla cannot load Java classes; remove the setting"));
        }
    }
    Ok(())
}

/// As in Kafka, `sasl.jaas.config` takes precedence over the JAAS file. A login module applies only to its own
/// mechanisms.
fn jaas(all: &RawSettings, listener: &str, mechanism: Mechanism) -> Result<JaasConfig, ConfigError> {
    const FILE: &str = "ottla.sasl.jaas.file";
    let settings = all.for_listener(listener).for_mechanism(mechanism.name());
    let select = |modules: Vec<JaasConfig>| {
        if !modules.iter().all(|module| Mechanism::ALL.into_iter().any(|known| module.is_for(known))) {
            return Err(format!("the login module is not supported; use {}", mechanism.login_module()));
        }
        Ok(modules.into_iter().filter(|module| module.is_for(mechanism)).reduce(JaasConfig::merge))
    };
    let inline = settings
        .explicit_value(JAAS)
        .map(|text| select(vec![JaasConfig::parse(text).map_err(|error| error.to_string())?]));
    if let Some(inline) = inline.transpose().map_err(|reason| settings.problem(JAAS, reason))?.flatten() {
        return Ok(inline);
    }
    let of_file = || {
        let configured = all.explicit_value(FILE).filter(|path| !path.is_empty());
        let Some(file) = JaasFile::find(configured, &all.providers)? else { return Ok(None) };
        select(file.section(&[&format!("{}.KafkaServer", listener.to_ascii_lowercase()), "KafkaServer"])?)
    };
    Ok(of_file().map_err(|reason: String| all.problem(FILE, reason))?.unwrap_or_default())
}

/// The login with the mechanism in `key`. `listener` is `None` if this node only connects to that listener.
fn peer_login(
    all: &RawSettings,
    listener_name: &str,
    key: &str,
    listener: Option<&SaslListenerConfig>,
) -> Result<Login, ConfigError> {
    let settings = &all.for_listener(listener_name);
    let name = settings.explicit_value(key).unwrap_or(all.text(key));
    let mechanism = parse_mechanism(settings, key, name)?;
    let problem = |reason: &str| Err(settings.problem(key, reason));
    if mechanism == Mechanism::OAuthBearer {
        return problem("brokers cannot obtain OAuth tokens; use SCRAM, PLAIN or TLS client certificates");
    }
    if listener.is_some_and(|it| !it.mechanisms.contains_key(&mechanism)) {
        return problem(&format!(
            "must be among the sasl.enabled.mechanisms of the listener {listener_name}"
        ));
    }
    match Login::from_jaas(mechanism, &jaas(all, listener_name, mechanism)?) {
        Some(login) if !login.user.is_empty() && !login.password.expose().is_empty() => Ok(login),
        _ => problem(&format!(
            "needs a username and a password in listener.name.{}.{}.{JAAS}",
            listener_name.to_ascii_lowercase(),
            name.to_ascii_lowercase()
        )),
    }
}

fn bootstrap_users(settings: &RawSettings) -> Result<BTreeMap<String, Password>, ConfigError> {
    let problem = |reason: String| settings.problem(BOOTSTRAP_USERS, reason);
    let text = match settings.text(BOOTSTRAP_USERS) {
        "" => return Ok(BTreeMap::new()),
        path => read_properties(path.as_ref()).map_err(problem)?,
    };
    let users =
        parse_properties(&text).map_err(|error| problem(format!("line {}: {}", error.line, error.reason)))?;
    let users = users.into_iter().map(|user| {
        let refused = |reason: &str| problem(format!("line {} {reason}", user.line));
        match settings.providers.resolve(&user.value, true).map_err(|reason| refused(&reason))? {
            password if password.is_empty() => Err(refused("is not of the form user=password")),
            _ if Principal::user(&user.key).is_reserved() => Err(refused("has a reserved name")),
            password => Ok((user.key, Password::new(password))),
        }
    });
    users.collect()
}
