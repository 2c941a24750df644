//! Resolves `${provider:path:key}` placeholders (KIP-297, KIP-421, KIP-887, KIP-993).
//!
//! As in Kafka, `config.providers` lists the names, and `config.providers.<name>.class` selects each provider.
//! Unlike in Kafka, a placeholder that cannot be resolved is an error, so its text never becomes a password.

use ottla_text::{parse_properties, read_properties, read_text};
use regex::Regex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const PROVIDERS: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// The providers of one configuration, and the environment of its process.
#[derive(Clone, Default)]
pub struct Providers {
    by_name: BTreeMap<String, Provider>,
    variables: Vec<(String, String)>,
}

impl std::fmt::Debug for Providers {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.by_name.fmt(formatter)
    }
}

#[derive(Debug, Clone)]
enum Provider {
    Environment { allowed: Option<Regex> },
    File { allowed: Vec<PathBuf> },
    Directory { allowed: Vec<PathBuf> },
}

/// True for the class and the parameters of a provider, which are in no table of settings.
pub(super) fn is_provider_key(key: &str) -> bool {
    key.starts_with("config.providers.")
}

impl Providers {
    /// Reads the keys that begin with `config.providers`. The error has a key and what is wrong with it.
    pub fn new(
        settings: &BTreeMap<String, String>,
        variables: &[(String, String)],
    ) -> Result<Self, (String, String)> {
        // An environment variable cannot preserve the case of a name.
        let own = settings.iter().filter(|(key, _)| is_provider_key(key));
        let mut unused: BTreeMap<_, _> =
            own.map(|(key, value)| (key.to_ascii_lowercase(), (key, value))).collect();
        let mut by_name = BTreeMap::new();
        for name in list(settings.get(PROVIDERS)) {
            let take = |suffix: &str| {
                Some(unused.remove(&format!("{PROVIDERS}.{name}.{suffix}").to_ascii_lowercase())?.1)
            };
            let provider = Provider::new(take)
                .map_err(|reason| (PROVIDERS.to_owned(), format!("{PROVIDERS}.{name}.{reason}")))?;
            by_name.insert(name.to_owned(), provider);
        }
        match unused.into_values().next() {
            Some((key, _)) => Err((key.clone(), format!("is not a setting of a provider in {PROVIDERS}"))),
            None => Ok(Self { by_name, variables: variables.to_vec() }),
        }
    }

    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        self.variables.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn variable_names(&self) -> impl Iterator<Item = &str> {
        self.variables.iter().map(|(name, _)| name.as_str())
    }

    /// Fills in the placeholders. A secret must not have those of shells and Kubernetes either.
    pub fn resolve(&self, text: &str, is_secret: bool) -> Result<String, String> {
        const LEFT_OVER: &str = "has a placeholder that no provider in config.providers resolves";
        if is_secret && has_kubernetes_reference(text) {
            return Err(LEFT_OVER.to_owned());
        }
        let is_unclosed = |rest: &str| {
            !rest.contains('}') && self.by_name.keys().any(|name| rest.starts_with(&format!("{name}:")))
        };
        if text.split("${").skip(1).any(is_unclosed) {
            return Err("has a placeholder without its closing brace".to_owned());
        }
        substitute(text, |inner| {
            let Some((name, rest)) = inner.split_once(':') else {
                return if is_secret { Err(LEFT_OVER.to_owned()) } else { Ok(None) };
            };
            let (path, key) = rest.split_once(':').unwrap_or(("", rest));
            let value = self.get(self.by_name.get(name).ok_or(LEFT_OVER)?, Path::new(path), key);
            let value = value.map_err(|reason| format!("${{{inner}}}: {reason}"))?;
            let is_whole_placeholder = value.starts_with("${") && value.ends_with('}');
            let is_nested = self.by_name.keys().any(|name| value.contains(&format!("${{{name}:")));
            if is_whole_placeholder || is_nested || has_kubernetes_reference(&value) {
                return Err(format!("${{{inner}}}: the value is itself a placeholder"));
            }
            Ok(Some(value))
        })
    }

    fn get(&self, provider: &Provider, path: &Path, key: &str) -> Result<String, String> {
        let value = match provider {
            Provider::Environment { .. } if !path.is_empty() => {
                return Err("a variable has no path or default".to_owned());
            }
            Provider::Environment { allowed: Some(pattern) } if !pattern.is_match(key) => {
                return Err("the variable does not match allowlist.pattern".to_owned());
            }
            Provider::Environment { .. } => {
                let value = self.variable(key).ok_or("the variable is not set")?;
                Some(value)
                    .filter(|it| !it.contains(char::REPLACEMENT_CHARACTER))
                    .ok_or("the value is not UTF-8")?
                    .to_owned()
            }
            _ if path.is_empty() => return Err("expected a path and a key, separated by a colon".to_owned()),
            Provider::File { allowed } => {
                let properties = parse_properties(&read_properties(within(path, allowed)?)?)
                    .map_err(|error| error.to_string())?;
                properties
                    .into_iter()
                    .rfind(|property| property.key == key)
                    .ok_or("the file has no such key")?
                    .value
            }
            Provider::Directory { .. } if key.contains('/') => {
                return Err("the key must be a file name".to_owned());
            }
            Provider::Directory { allowed } => read_text(within(&path.join(key), allowed)?)?,
        };
        // `echo` and editors end a secret with a line break.
        Ok(value.trim_end_matches(['\r', '\n']).to_owned())
    }
}

impl Provider {
    fn new<'a>(mut take: impl FnMut(&str) -> Option<&'a String>) -> Result<Self, String> {
        let paths = |value| list(value).map(PathBuf::from).collect();
        match take("class").and_then(|class| class.strip_prefix(PACKAGE)) {
            Some("EnvVarConfigProvider") => {
                let allowed =
                    take("param.allowlist.pattern").map(|pattern| Regex::new(&format!(r"\A(?:{pattern})\z")));
                Ok(Self::Environment {
                    allowed: allowed
                        .transpose()
                        .map_err(|_| "param.allowlist.pattern is not a supported pattern")?,
                })
            }
            Some("FileConfigProvider") => Ok(Self::File { allowed: paths(take("param.allowed.paths")) }),
            Some("DirectoryConfigProvider") => {
                Ok(Self::Directory { allowed: paths(take("param.allowed.paths")) })
            }
            _ => Err(format!(
                "class must be {PACKAGE}EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider"
            )),
        }
    }
}

fn list(value: Option<&String>) -> impl Iterator<Item = &str> {
    value.into_iter().flat_map(|value| value.split(',')).map(str::trim).filter(|item| !item.is_empty())
}

fn within<'a>(path: &'a Path, allowed: &[PathBuf]) -> Result<&'a Path, String> {
    let is_allowed = |real: PathBuf| {
        allowed.iter().any(|root| root.canonicalize().is_ok_and(|root| real.starts_with(root)))
    };
    if allowed.is_empty() || path.canonicalize().is_ok_and(is_allowed) {
        Ok(path)
    } else {
        Err("there is no such file within allowed.paths".to_owned())
    }
}

/// Replaces each `${...}` for whose content `value_of` has a value. Values are not searched again.
pub(super) fn substitute(
    text: &str,
    value_of: impl Fn(&str) -> Result<Option<String>, String>,
) -> Result<String, String> {
    let (mut resolved, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once("${")
        && let Some((inner, after)) = after.split_once('}')
    {
        resolved.extend([before, &value_of(inner)?.unwrap_or_else(|| format!("${{{inner}}}"))]);
        rest = after;
    }
    Ok(resolved + rest)
}

/// Kubernetes leaves `$(NAME)` in a container's variables and arguments if `NAME` is not defined before them.
fn has_kubernetes_reference(text: &str) -> bool {
    let is_name = |name: &str| {
        name.len() > 1 && name.bytes().all(|byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_'))
    };
    text.split("$(").skip(1).any(|rest| rest.split_once(')').is_some_and(|(name, _)| is_name(name)))
}
