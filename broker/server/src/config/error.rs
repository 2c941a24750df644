//! Configuration errors, each with the location of the offending value.

use std::fmt;
use std::path::PathBuf;

/// The source of a setting's value.
#[derive(Debug, Clone, PartialEq, Eq)]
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

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigProblem {
    #[error("cannot read the file: {reason}")]
    Unreadable { reason: String },
    /// The file is not in Java properties format.
    #[error("{reason}")]
    Syntax { reason: String },
    #[error("unknown setting {key:?}{}", hint(.key, .suggestion))]
    UnknownKey {
        key: String,
        /// The most similar defined key, if one is close.
        suggestion: Option<String>,
    },
    #[error("{key}={value}: {reason}")]
    BadValue { key: String, value: String, reason: String },
    #[error("{flag:?} is not of the form key=value")]
    NotKeyValue { flag: String },
}

fn hint(key: &str, suggestion: &Option<String>) -> String {
    if key.starts_with("zookeeper.") {
        return "; Ottla does not use ZooKeeper, so remove it".to_owned();
    }
    suggestion.as_ref().map(|key| format!("; did you mean {key:?}?")).unwrap_or_default()
}

impl ConfigProblem {
    pub(crate) fn at(self, origin: &Origin) -> ConfigError {
        ConfigError { origin: origin.clone(), problem: self }
    }

    pub(crate) fn bad_value(key: &str, value: &str, reason: impl Into<String>) -> Self {
        Self::BadValue { key: key.to_owned(), value: value.to_owned(), reason: reason.into() }
    }
}
