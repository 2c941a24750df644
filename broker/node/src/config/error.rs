//! Configuration errors, each with the location of the offending value.

use std::fmt;
use std::path::PathBuf;

pub(super) const HIDDEN: &str = "[hidden]";

/// The source of a setting's value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    Default,
    File {
        path: PathBuf,
        /// The 1-based line on which the property starts.
        line: usize,
    },
    Environment {
        variable: String,
    },
    /// A `key=value` argument on the command line.
    Flag,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File { path, line } => write!(f, "{}:{line}", path.display()),
            Self::Environment { variable } => write!(f, "environment variable {variable}"),
            Self::Flag => f.write_str("command line"),
        }
    }
}

/// An invalid configuration. Displays as a single line that starts with the location.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{origin}: {problem}")]
pub struct ConfigError {
    pub origin: Origin,
    pub problem: ConfigProblem,
}

/// All errors of a configuration, ordered by location. Displays as one line for each.
#[derive(Debug, Clone, Default, PartialEq, Eq, thiserror::Error)]
pub struct ConfigErrors(pub Vec<ConfigError>);

impl ConfigErrors {
    /// A file of another kind has an error on every line.
    const MAX: usize = 100;

    pub fn push(&mut self, error: ConfigError) {
        if self.0.len() < Self::MAX && !self.0.contains(&error) {
            self.0.insert(self.0.partition_point(|known| known.origin <= error.origin), error);
        }
    }

    /// Records the error of `result`, so that the caller can look for more.
    pub fn note<T>(&mut self, result: Result<T, ConfigError>) -> Option<T> {
        result.map_err(|error| self.push(error)).ok()
    }

    pub fn or<T>(self, value: Option<T>) -> Result<T, Self> {
        value.filter(|_| self.0.is_empty()).ok_or(self)
    }
}

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [only] = self.0.as_slice() {
            return only.fmt(f);
        }
        let more = if self.0.len() == Self::MAX { " or more" } else { "" };
        write!(f, "the configuration has {} problems{more}:", self.0.len())?;
        self.0.iter().try_for_each(|error| write!(f, "\n  {error}"))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigProblem {
    #[error("{reason}")]
    Unreadable { reason: String },
    /// The file is not in Java properties format.
    #[error("{reason}")]
    Syntax { reason: String },
    #[error("unknown setting {key:?}{}", hint(.suggestion))]
    UnknownKey {
        key: String,
        /// The most similar defined key, if one is close.
        suggestion: Option<String>,
    },
    #[error(
        "unknown setting, not shown because it may be a secret; end each line of a longer value with a backslash"
    )]
    NotAName,
    #[error("{key}={value}: {reason}")]
    BadValue { key: String, value: String, reason: String },
    #[error("{flag:?} is not of the form key=value")]
    NotKeyValue { flag: String },
}

fn hint(suggestion: &Option<String>) -> String {
    suggestion.as_ref().map(|key| format!("; did you mean {key:?}?")).unwrap_or_default()
}

impl ConfigProblem {
    pub fn at(self, origin: &Origin) -> ConfigError {
        ConfigError { origin: origin.clone(), problem: self }
    }

    pub(crate) fn bad_value(key: &str, value: &str, reason: impl Into<String>) -> Self {
        let (key, reason) = (key.to_owned(), reason.into());
        if !may_hold_secret(value) {
            return Self::BadValue { key, value: value.to_owned(), reason };
        }
        let quotes_value = may_hold_secret(&reason) || reason.contains('"');
        let reason =
            if quotes_value { "is invalid, and seems to contain a secret".to_owned() } else { reason };
        Self::BadValue { key, value: HIDDEN.to_owned(), reason }
    }
}

/// A secret reaches a harmless setting if it is pasted in place of a path, follows a stray backslash, or is part
/// of a URL.
pub(super) fn may_hold_secret(text: &str) -> bool {
    let has_credentials = text.split_once("://").is_some_and(|(_, rest)| rest.contains(['@', '?']));
    has_credentials
        || ["PRIVATE KEY", "password=", "secret=", "LoginModule "].iter().any(|sign| text.contains(sign))
}
