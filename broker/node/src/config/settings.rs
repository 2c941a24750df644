//! The configured values, each with its origin.

use std::collections::BTreeMap;
use std::path::PathBuf;

use ottla_security::sasl::Password;
use ottla_types::settings::{BrokerKey, Setting, Value};

use super::error::{ConfigError, ConfigProblem, HIDDEN, Origin, may_hold_secret};
use super::keys;
use super::listener_settings::{ListenerSettings, is_same_name};
use super::providers::Providers;

/// The inputs from which the configuration is loaded.
#[derive(Debug, Clone, Default)]
pub struct Sources {
    pub file: Option<PathBuf>,
    /// Environment variables as name-value pairs.
    pub variables: Vec<(String, String)>,
    /// `key=value` flags. The last occurrence of a key wins.
    pub flags: Vec<String>,
    /// `key=value` flags that every other source overrides.
    pub defaults: Vec<String>,
}

impl Sources {
    /// Combines `file` and `flags` with the environment of this process.
    pub fn of_process(file: Option<PathBuf>, flags: Vec<String>) -> Self {
        let text = |value: std::ffi::OsString| value.to_string_lossy().into_owned();
        let variables = std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect();
        Self { file, variables, flags, defaults: Vec::new() }
    }
}

/// The explicitly configured values, each valid for its setting.
#[derive(Debug, Clone, Default)]
pub struct RawSettings {
    pub(super) explicit: BTreeMap<String, (String, Origin)>,
    /// The text of each value that had placeholders. Errors show it, because what replaced them may be secret.
    pub(super) templates: BTreeMap<String, String>,
    /// The values of keys that only other versions or distributions of Kafka have.
    pub(super) former: BTreeMap<String, (String, Origin)>,
    /// The first SCRAM users, from the variables of Bitnami's image.
    pub(super) image_users: Vec<(String, Password)>,
    /// Warnings about input that was overridden or ignored.
    pub(super) notes: Vec<String>,
    pub(super) providers: Providers,
}

impl RawSettings {
    /// True if a source other than the defaults sets `key`.
    pub(super) fn is_set(&self, key: &str) -> bool {
        self.configured_key(key).is_some_and(|known| *self.origin(known) != Origin::Default)
    }

    /// Sets a value that other input implies, unless `key` is set itself.
    pub(super) fn imply(&mut self, key: &str, value: &str, origin: &Origin) -> Result<(), ConfigError> {
        if let Some(known) = self.configured_key(key).filter(|_| self.is_set(key)) {
            if self.text(known) != value && *origin != Origin::Default {
                self.note_overridden(key, origin, &self.origin(known).clone());
            }
            return Ok(());
        }
        self.explicit.insert(key.to_owned(), (value.to_owned(), origin.clone()));
        keys::lookup(key)
            .and_then(|setting| setting.violation(value))
            .map_or(Ok(()), |reason| Err(self.problem(key, reason)))
    }

    pub(super) fn note_overridden(&mut self, key: &str, loser: &Origin, winner: &Origin) {
        self.notes.push(format!("{key} is set ({loser}), but another value takes precedence ({winner})"));
    }

    /// The value as it may be printed: without secrets, and with its placeholders.
    pub fn shown(&self, key: &str) -> &str {
        let shown = self.templates.get(key).map_or(self.text(key), String::as_str);
        if keys::lookup(key).is_some_and(Setting::is_sensitive) || may_hold_secret(shown) {
            HIDDEN
        } else {
            shown
        }
    }

    /// The spelling in which `key` was configured, if it was.
    pub fn configured_key(&self, key: &str) -> Option<&str> {
        self.explicit.keys().map(String::as_str).find(|known| is_same_name(known, key))
    }

    /// The settings as they apply to the listener `name`.
    pub fn for_listener(&self, name: &str) -> ListenerSettings<'_> {
        ListenerSettings::new(self, name)
    }

    /// The configured keys with their values and origins, ordered by key.
    pub fn explicit(&self) -> impl Iterator<Item = (&str, &str, &Origin)> {
        self.explicit.iter().map(|(key, (value, origin))| (key.as_str(), value.as_str(), origin))
    }

    /// The configured value, or the default.
    pub fn get<T: Value>(&self, key: BrokerKey<T>) -> T {
        key.parse(self.explicit_value(key.name()))
    }

    /// The configured value, for settings where Ottla does not use Kafka's default.
    pub fn get_explicit<T: Value>(&self, key: BrokerKey<T>) -> Option<T> {
        self.explicit_value(key.name()).map(|value| key.parse(Some(value)))
    }

    /// The configured text, for settings that have their own syntax.
    pub(super) fn explicit_value(&self, key: &str) -> Option<&str> {
        assert!(keys::lookup(key).is_some(), "no setting has the key {key}");
        self.explicit.get(key).map(|(value, _)| value.as_str())
    }

    pub fn origin(&self, key: &str) -> &Origin {
        self.explicit.get(key).map_or(&Origin::Default, |(_, origin)| origin)
    }

    /// The configured text or the default; empty if there is neither.
    pub(super) fn text(&self, key: &str) -> &str {
        self.explicit_value(key).or_else(|| keys::lookup(key)?.default).unwrap_or_default()
    }

    pub(super) fn list(&self, key: &str) -> Vec<&str> {
        self.text(key).split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
    }

    /// An error for the value of `key`, located where that value was set.
    pub fn problem(&self, key: &str, reason: impl Into<String>) -> ConfigError {
        let is_sensitive = keys::lookup(key).is_some_and(Setting::is_sensitive);
        let (value, mut reason) = (self.text(key), reason.into());
        let shown = if is_sensitive { HIDDEN } else { self.templates.get(key).map_or(value, String::as_str) };
        if !is_sensitive && !value.is_empty() {
            reason = reason.replace(value, shown);
        }
        ConfigProblem::bad_value(key, shown, reason).at(self.origin(key))
    }
}
