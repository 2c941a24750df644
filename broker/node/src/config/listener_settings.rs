//! Settings for a single listener: `listener.name.<name>.<key>` overrides `<key>` (KIP-103).

use ottla_types::settings::broker::{LISTENER_PREFIX, lookup_prefixed};
use ottla_types::settings::{BrokerKey, Value, ottla};

use super::error::ConfigError;
use super::settings::RawSettings;

/// The beginnings of Kafka's keys that can differ between listeners.
const PER_LISTENER: [&str; 5] =
    ["max.connection.creation.rate", "ssl.", "sasl.", "connections.max.reauth.ms", "principal.builder.class"];

/// A view of the settings in which those with a listener's prefix take precedence.
#[derive(Debug, Clone)]
pub struct ListenerSettings<'a> {
    settings: &'a RawSettings,
    /// The prefixes to try, most specific first; each ends with a dot.
    prefixes: Vec<String>,
}

impl<'a> ListenerSettings<'a> {
    pub(super) fn new(settings: &'a RawSettings, name: &str) -> Self {
        Self { settings, prefixes: vec![format!("{LISTENER_PREFIX}{}.", name.to_ascii_lowercase())] }
    }

    /// A view in which `listener.name.<name>.<mechanism>.<key>` takes precedence over the rest.
    #[must_use]
    pub fn for_mechanism(&self, mechanism: &str) -> Self {
        let mut view = self.clone();
        view.prefixes.insert(0, format!("{}{}.", self.prefixes[0], mechanism.to_ascii_lowercase()));
        view
    }

    /// The most specific configured value, or the default.
    pub fn get<T: Value>(&self, key: BrokerKey<T>) -> T {
        key.parse(self.explicit_value(key.name()))
    }

    /// The value that is configured with a prefix, without falling back to the broker's.
    pub fn get_prefixed<T: Value>(&self, key: BrokerKey<T>) -> Option<T> {
        self.prefixed_key(key.name()).map(|_| self.get(key))
    }

    /// The most specific configured text.
    pub fn explicit_value(&self, key: &str) -> Option<&'a str> {
        self.settings.explicit_value(self.prefixed_key(key).unwrap_or(key))
    }

    /// An error for the value of `key`, under the name and at the location where it was set.
    pub fn problem(&self, key: &str, reason: impl Into<String>) -> ConfigError {
        self.settings.problem(self.prefixed_key(key).unwrap_or(key), reason)
    }

    fn prefixed_key(&self, key: &str) -> Option<&'a str> {
        self.prefixes.iter().find_map(|prefix| self.settings.configured_key(&format!("{prefix}{key}")))
    }
}

/// Compares names without regard to case or separators, which an environment variable cannot preserve.
pub(super) fn is_same_name(left: &str, right: &str) -> bool {
    let fold = |byte: u8| if matches!(byte, b'_' | b'-') { b'.' } else { byte.to_ascii_lowercase() };
    left.bytes().map(fold).eq(right.bytes().map(fold))
}

/// True if `key` has a listener prefix, but Ottla applies that setting only to the whole broker.
pub(super) fn has_ignored_prefix(key: &str) -> bool {
    lookup_prefixed(key).is_some_and(|(_, setting)| {
        ottla::per_listener(setting.key).is_none()
            && !PER_LISTENER.iter().any(|start| setting.key.starts_with(start))
    })
}

/// True for [`super::CONSOLE_MECHANISMS`], which is the console's only prefixed setting that needs no TLS.
pub(super) fn is_console_mechanisms(key: &str) -> bool {
    is_same_name(key, super::CONSOLE_MECHANISMS)
}

/// Rejects a prefix that names none of `listeners`, because a misspelt one would leave a listener unprotected.
pub(super) fn check_prefixes(settings: &RawSettings, listeners: &[&str]) -> Result<(), ConfigError> {
    for (key, ..) in settings.explicit() {
        let Some((scope, setting)) = lookup_prefixed(key) else { continue };
        let may_have_mechanism =
            !["ssl.", "ottla.tls.crl."].iter().any(|start| setting.key.starts_with(start));
        let mut names = scope.match_indices('.').filter(|_| may_have_mechanism).map(|(dot, _)| &scope[..dot]);
        let is_listener = |name: &str| listeners.iter().any(|listener| is_same_name(listener, name));
        if !is_listener(scope) && !names.any(is_listener) && !is_console_mechanisms(key) {
            return Err(settings.problem(key, format!("no listener is named {}", scope.to_ascii_uppercase())));
        }
    }
    Ok(())
}
