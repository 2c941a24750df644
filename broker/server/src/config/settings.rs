//! Merges the configuration sources into validated values, and records the origin of each.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use ottla_types::settings::broker::LISTENER_PREFIX;
use ottla_types::settings::{BrokerKey, Effect, Setting, Value};

use super::environment::{EnvironmentName, setting_of_variable};
use super::error::{ConfigError, ConfigProblem, HIDDEN, Origin};
use super::keys;
use super::listener_settings::{self, ListenerSettings, is_same_name};
use super::properties::parse_properties;
use super::providers::{Providers, is_provider_key};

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

impl fmt::Display for UnusedSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, origin, planned } = self;
        let when = if *planned { "has no effect yet" } else { "has no effect here" };
        write!(f, "{origin}: {key} {when}")
    }
}

/// The explicitly configured values, each valid for its setting.
#[derive(Debug, Clone, Default)]
pub struct RawSettings {
    explicit: BTreeMap<String, (String, Origin)>,
    /// The text of each value that had placeholders. Errors show it, because what replaced them may be secret.
    templates: BTreeMap<String, String>,
    /// The keys and origins of the values that lost to a different one from another source.
    overridden: Vec<(String, Origin)>,
    pub(super) providers: Providers,
}

/// A configured setting that Ottla accepts but does not apply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnusedSetting {
    pub key: String,
    pub origin: Origin,
    /// True if support for the setting is planned.
    pub planned: bool,
}

impl RawSettings {
    /// Merges the sources, resolves the placeholders, and fails on the first invalid entry.
    pub fn load(sources: &Sources) -> Result<Self, ConfigError> {
        let mut settings = Self::of_flags(&sources.flags)?;
        settings.load_variables(&sources.variables)?;
        if let Some(path) = &sources.file {
            settings.load_file(path)?;
        }
        for (key, value) in Self::of_flags(&sources.defaults)?.explicit {
            if settings.configured_key(&key).is_none() {
                settings.explicit.insert(key, value);
            }
        }
        settings.resolve_placeholders(&sources.variables)?;
        Ok(settings)
    }

    fn of_flags(flags: &[String]) -> Result<Self, ConfigError> {
        let mut settings = Self::default();
        for flag in flags {
            let Some((key, value)) = flag.split_once('=') else {
                return Err(
                    ConfigProblem::NotKeyValue { flag: leading_name(flag).to_owned() }.at(&Origin::Flag)
                );
            };
            settings.set(key.trim(), value.trim_ascii(), Origin::Flag, true)?;
        }
        Ok(settings)
    }

    fn resolve_placeholders(&mut self, variables: &[(String, String)]) -> Result<(), ConfigError> {
        let values = self.explicit().map(|(key, value, _)| (key.to_owned(), value.to_owned())).collect();
        self.providers = Providers::new(&values, variables)
            .map_err(|(key, reason)| ConfigProblem::bad_value(&key, HIDDEN, reason).at(self.origin(&key)))?;
        self.explicit.retain(|key, _| !is_provider_key(key));
        for (key, template) in values {
            let Some(setting) = keys::lookup(&key) else { continue };
            let resolved = self.providers.resolve(&template, setting.is_sensitive());
            let value = resolved.map_err(|reason| self.problem(&key, reason))?;
            if let Some(reason) = setting.violation(&value) {
                return Err(self.problem(&key, reason));
            }
            if value != template {
                self.explicit
                    .entry(key.clone())
                    .and_modify(|(known, _)| *known = value.trim_ascii().to_owned());
                self.templates.insert(key, template);
            }
        }
        Ok(())
    }

    fn load_variables(&mut self, variables: &[(String, String)]) -> Result<(), ConfigError> {
        let (mut ottla, mut kafka): (Vec<_>, Vec<_>) =
            variables.iter().partition(|(name, _)| name.starts_with("OTTLA_"));
        ottla.sort();
        kafka.sort_by_key(|(name, _)| (name.starts_with("KAFKA_CFG_"), name));
        for (name, value) in ottla.into_iter().chain(kafka) {
            let origin = Origin::Environment { variable: name.clone() };
            match setting_of_variable(name) {
                EnvironmentName::Setting(key) if value.contains(char::REPLACEMENT_CHARACTER) => {
                    return Err(ConfigProblem::bad_value(&key, HIDDEN, "is not UTF-8").at(&origin));
                }
                EnvironmentName::Setting(key) => self.set(&key, value.trim_ascii(), origin, false)?,
                EnvironmentName::Unknown(key) => return Err(unknown(&key).at(&origin)),
                EnvironmentName::Unrelated => {}
            }
        }
        Ok(())
    }

    fn load_file(&mut self, path: &Path) -> Result<(), ConfigError> {
        let at = |line| Origin::File { path: path.to_owned(), line };
        let text = std::fs::read_to_string(path)
            .map_err(|error| ConfigProblem::Unreadable { reason: error.to_string() }.at(&at(1)))?;
        let properties = parse_properties(&text)
            .map_err(|error| ConfigProblem::Syntax { reason: error.reason.to_owned() }.at(&at(error.line)))?;
        // As in Java, the last occurrence of a key wins. Earlier ones are still validated.
        let mut file = Self::default();
        for property in properties {
            file.set(&property.key, &property.value, at(property.line), true)?;
        }
        for (key, value) in file.explicit {
            self.insert(key, value, false);
        }
        Ok(())
    }

    fn set(&mut self, key: &str, value: &str, origin: Origin, replace: bool) -> Result<(), ConfigError> {
        if !is_provider_key(key) {
            let setting = keys::lookup(key).ok_or_else(|| unknown(key).at(&origin))?;
            if let Some(reason) = setting.violation(value).filter(|_| !value.contains("${")) {
                let shown = if setting.is_sensitive() { HIDDEN } else { value };
                return Err(ConfigProblem::bad_value(key, shown, reason).at(&origin));
            }
        }
        self.insert(key.to_owned(), (value.to_owned(), origin), replace);
        Ok(())
    }

    fn insert(&mut self, key: String, value: (String, Origin), replace: bool) {
        if replace {
            self.explicit.retain(|known, _| !is_same_name(known, &key));
        }
        match self.configured_key(&key) {
            None => drop(self.explicit.insert(key, value)),
            Some(known) if self.explicit[known].0 == value.0 => {}
            Some(known) => self.overridden.push((known.to_owned(), value.1)),
        }
    }

    /// Each key whose sources disagree, with the origins of a value that lost and of the one that applies.
    pub fn overridden(&self) -> impl Iterator<Item = (&str, &Origin, &Origin)> {
        self.overridden.iter().map(|(key, origin)| (key.as_str(), origin, self.origin(key)))
    }

    /// The spelling in which `key` was configured, if it was.
    pub(crate) fn configured_key(&self, key: &str) -> Option<&str> {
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

    /// The configured settings that have no effect, to be logged at startup.
    pub fn without_effect(&self) -> Vec<UnusedSetting> {
        self.explicit()
            .filter_map(|(key, _, origin)| {
                let planned = match keys::lookup(key)?.effect {
                    Effect::Applied if !listener_settings::has_ignored_prefix(key) => return None,
                    Effect::Applied | Effect::NotImplemented => true,
                    Effect::Ignored => false,
                };
                Some(UnusedSetting { key: key.to_owned(), origin: origin.clone(), planned })
            })
            .collect()
    }

    /// An error for the value of `key`, located where that value was set.
    pub(crate) fn problem(&self, key: &str, reason: impl Into<String>) -> ConfigError {
        let is_sensitive = keys::lookup(key).is_some_and(Setting::is_sensitive);
        let (value, mut reason) = (self.text(key), reason.into());
        let shown = if is_sensitive { HIDDEN } else { self.templates.get(key).map_or(value, String::as_str) };
        if !is_sensitive && !value.is_empty() {
            reason = reason.replace(value, shown);
        }
        ConfigProblem::bad_value(key, shown, reason).at(self.origin(key))
    }
}

/// Only what looks like the name of a setting is quoted. Anything else may be a line of a secret.
fn unknown(key: &str) -> ConfigProblem {
    let suggestion = keys::suggest(key).map(str::to_owned);
    let is_name = key.contains('.') && !key.contains(char::is_uppercase) && leading_name(key) == key;
    if is_name || suggestion.is_some() || (key.starts_with(LISTENER_PREFIX) && leading_name(key) == key) {
        ConfigProblem::UnknownKey { key: leading_name(key).to_owned(), suggestion }
    } else {
        ConfigProblem::NotAName
    }
}

fn leading_name(text: &str) -> &str {
    text.split(|it: char| !it.is_ascii_alphanumeric() && !"._-".contains(it)).next().unwrap_or_default()
}
