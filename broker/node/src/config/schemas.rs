//! The settings that tell the console where schemas are.

use super::error::{ConfigError, ConfigProblem, HIDDEN};
use super::settings::RawSettings;
use ottla_types::schema_registry::parse_urls;
use std::path::PathBuf;

const URL: &str = "ottla.schema.registry.url";
const CREDENTIALS: &str = "ottla.schema.registry.credentials.dir";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaConfig {
    /// Empty without a registry.
    pub registry_urls: Vec<String>,
    pub credentials_dir: Option<PathBuf>,
    pub files_dir: Option<PathBuf>,
}

impl SchemaConfig {
    pub(super) fn parse(settings: &RawSettings) -> Result<Self, ConfigError> {
        let credentials_dir = directory(settings, CREDENTIALS)?;
        let registry_urls = match settings.text(URL) {
            "" if credentials_dir.is_some() => {
                return Err(settings.problem(CREDENTIALS, format!("needs {URL}")));
            }
            "" => Vec::new(),
            text if text.contains('@') => {
                let reason = format!("a login belongs in {CREDENTIALS}");
                return Err(ConfigProblem::bad_value(URL, HIDDEN, reason).at(settings.origin(URL)));
            }
            text => parse_urls(text).map_err(|reason| settings.problem(URL, reason))?,
        };
        Ok(Self { registry_urls, credentials_dir, files_dir: directory(settings, "ottla.schema.dir")? })
    }
}

fn directory(settings: &RawSettings, key: &str) -> Result<Option<PathBuf>, ConfigError> {
    let path = settings.text(key);
    if path.is_empty() {
        return Ok(None);
    }
    std::fs::read_dir(path)
        .map_err(|error| settings.problem(key, format!("cannot read the directory: {error}")))?;
    Ok(Some(path.into()))
}
