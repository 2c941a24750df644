//! Configuration errors, each with the location of the offending value.

use std::fmt;
use std::path::PathBuf;

pub(super) const HIDDEN: &str = "[hidden]";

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
    #[error(
        "unknown setting, not shown because it may be a secret; end each line of a longer value with a backslash"
    )]
    NotAName,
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
fn may_hold_secret(text: &str) -> bool {
    let has_credentials = text.split_once("://").is_some_and(|(_, rest)| rest.contains(['@', '?']));
    has_credentials
        || ["PRIVATE KEY", "password=", "secret=", "LoginModule "].iter().any(|sign| text.contains(sign))
}
