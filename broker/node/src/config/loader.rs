//! Merges the configuration sources into validated values, and collects the errors of all of them.

use super::environment::{EnvironmentName, setting_of_variable};
use super::error::{ConfigErrors, ConfigProblem, HIDDEN, Origin};
use super::providers::{Providers, is_provider_key};
use super::{RawSettings, Sources, former, images, java_options, keys};
use ottla_text::{parse_each, read_properties};
use ottla_types::settings::broker::LISTENER_PREFIX;
use std::path::Path;

impl RawSettings {
    /// Merges the sources and resolves the placeholders.
    pub fn load(sources: &Sources) -> Result<Self, ConfigErrors> {
        let Loader { settings, errors, .. } = Loader::run(sources);
        errors.or(Some(settings))
    }
}

#[derive(Default)]
pub(super) struct Loader {
    /// Lacks the entries that were refused.
    pub settings: RawSettings,
    pub errors: ConfigErrors,
    /// An entry about listeners was refused, so that checking the others against them would mislead.
    pub lacks_listeners: bool,
}

impl Loader {
    /// Reads the sources in ascending order of precedence.
    pub fn run(sources: &Sources) -> Self {
        let mut loader = Self::default();
        loader.read_flags(&sources.defaults, &Origin::Default);
        if let Some(path) = &sources.file {
            loader.read_file(path);
        }
        loader.read_variables(&sources.variables);
        loader.read_flags(&sources.flags, &Origin::Flag);
        loader.resolve_and_validate(&sources.variables);
        loader.errors.note(former::translate(&mut loader.settings));
        images::translate(&mut loader.settings, &mut loader.errors);
        loader
    }

    fn read_flags(&mut self, flags: &[String], origin: &Origin) {
        for flag in flags {
            match flag.split_once('=') {
                Some((key, value)) => self.set(key.trim(), value, origin.clone()),
                None => self.errors.push(
                    ConfigProblem::NotKeyValue { flag: leading_name(flag).to_owned() }.at(&Origin::Flag),
                ),
            }
        }
    }

    fn read_file(&mut self, path: &Path) {
        let at = |line| Origin::File { path: path.to_owned(), line };
        let text = self
            .errors
            .note(read_properties(path).map_err(|reason| ConfigProblem::Unreadable { reason }.at(&at(1))));
        self.lacks_listeners |= text.is_none();
        for property in parse_each(&text.unwrap_or_default()) {
            match property {
                Ok(property) => self.set(&property.key, &property.value, at(property.line)),
                Err(error) => self
                    .errors
                    .push(ConfigProblem::Syntax { reason: error.reason.to_owned() }.at(&at(error.line))),
            }
        }
    }

    fn read_variables(&mut self, variables: &[(String, String)]) {
        let mut variables: Vec<_> = variables.iter().collect();
        variables
            .sort_by_key(|(name, _)| (!name.starts_with("OTTLA_"), name.starts_with("KAFKA_CFG_"), name));
        for (name, value) in variables.into_iter().rev() {
            let origin = Origin::Environment { variable: name.clone() };
            match setting_of_variable(name) {
                EnvironmentName::Setting(key) if value.contains(char::REPLACEMENT_CHARACTER) => {
                    self.errors.push(ConfigProblem::bad_value(&key, HIDDEN, "is not UTF-8").at(&origin));
                }
                EnvironmentName::Setting(key) => self.set(&key, value, origin),
                EnvironmentName::Unknown(key) => self.errors.push(unknown(&key).at(&origin)),
                EnvironmentName::Ignored if !java_options::VARIABLES.contains(&name.as_str()) => {
                    self.settings.notes.push(format!("{origin} names no setting, and has no effect"));
                }
                EnvironmentName::Ignored | EnvironmentName::Unrelated => {}
            }
        }
    }

    fn set(&mut self, key: &str, value: &str, origin: Origin) {
        let (settings, value) = (&mut self.settings, java_trim(value).to_owned());
        if keys::lookup(key).is_none() && !is_provider_key(key) {
            match former::reason(key) {
                Some(_) => drop(settings.former.insert(key.to_owned(), (value, origin))),
                None => self.errors.push(unknown(key).at(&origin)),
            }
            return;
        }
        if let Some(known) = settings.configured_key(key).map(str::to_owned)
            && let Some((old, loser)) = settings.explicit.remove(&known)
            && old != value
            && loser != origin
            && loser != Origin::Default
        {
            settings.note_overridden(key, &loser, &origin);
        }
        settings.explicit.insert(key.to_owned(), (value, origin));
    }

    /// As in Kafka, a value that is overridden is not validated.
    fn resolve_and_validate(&mut self, variables: &[(String, String)]) {
        let settings = &mut self.settings;
        let values = settings.explicit().map(|(key, value, _)| (key.to_owned(), value.to_owned())).collect();
        let providers = Providers::new(&values, variables).map_err(|(key, reason)| {
            ConfigProblem::bad_value(&key, HIDDEN, reason).at(settings.origin(&key))
        });
        settings.providers = self.errors.note(providers).unwrap_or_default();
        settings.explicit.retain(|key, _| !is_provider_key(key));
        for (key, template) in values {
            let Some(setting) = keys::lookup(&key) else { continue };
            let resolved = settings.providers.resolve(&template, setting.is_sensitive());
            match resolved.and_then(|value| setting.violation(&value).map_or(Ok(value), Err)) {
                Ok(value) if value == template => {}
                Ok(value) => {
                    settings
                        .explicit
                        .entry(key.clone())
                        .and_modify(|(known, _)| *known = java_trim(&value).to_owned());
                    settings.templates.insert(key, template);
                }
                Err(reason) => {
                    self.errors.push(settings.problem(&key, reason));
                    self.lacks_listeners |= key.contains("listener") || key == "process.roles";
                    settings.explicit.remove(&key);
                }
            }
        }
    }
}

fn java_trim(text: &str) -> &str {
    text.trim_matches(|it| it <= ' ')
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
