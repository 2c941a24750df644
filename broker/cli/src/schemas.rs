//! The options and client properties that name a schema registry or schema files.

use crate::args::ConnectArgs;
use crate::command_config;
use anyhow::{Context, anyhow, bail};
use clap::Args;
use ottla_decode::Side;
use ottla_schemas::files::Choice;
use ottla_schemas::worker::Worker;
use ottla_schemas::{Access, Credentials, Registry};
use ottla_types::schema_registry::parse_urls;
use ottla_types::settings::broker;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub(crate) const WORKER: Worker = Worker { memory_bytes: 256 << 20 };
const PREFIX: &str = "schema.registry.";
/// The operator sets this in a broker's pod.
const CREDENTIALS_VARIABLE: &str = "OTTLA_SCHEMA_REGISTRY_CREDENTIALS_DIR";

/// The properties of Confluent's clients, without [`PREFIX`].
type Properties = BTreeMap<String, String>;

#[derive(Debug, Args)]
pub(crate) struct SchemaArgs {
    /// Address of a schema registry [default: schema.registry.url in --command-config, or
    /// $OTTLA_SCHEMA_REGISTRY_URL].
    #[arg(long, value_name = "URL", help_heading = "Schemas")]
    pub(crate) schema_registry: Option<String>,
    /// The schema of the values, as an .avsc, .proto or .json file.
    #[arg(long, value_name = "FILE", group = "value_source", help_heading = "Schemas")]
    schema_file: Option<PathBuf>,
    /// The schema of the keys, as a file.
    #[arg(long, value_name = "FILE", group = "key_source", help_heading = "Schemas")]
    key_schema_file: Option<PathBuf>,
    /// The Protobuf message of the values [default: the first in the schema].
    #[arg(long, value_name = "NAME", requires = "value_source", help_heading = "Schemas")]
    message: Option<String>,
    /// The Protobuf message of the keys.
    #[arg(long, value_name = "NAME", requires = "key_source", help_heading = "Schemas")]
    key_message: Option<String>,
}

impl SchemaArgs {
    pub(crate) const fn is_any_set(&self) -> bool {
        self.schema_registry.is_some() || self.schema_file.is_some() || self.key_schema_file.is_some()
    }

    pub(crate) fn message(&self, side: Side) -> Option<String> {
        if side == Side::Key { self.key_message.clone() } else { self.message.clone() }
    }

    pub(crate) fn file(&self, side: Side) -> Option<Choice> {
        let path = if side == Side::Key { &self.key_schema_file } else { &self.schema_file };
        Some(Choice { path: path.clone()?, message: self.message(side) })
    }

    /// Returns `None` if nothing names a registry.
    pub(crate) fn registry(&self, connect: &ConnectArgs) -> anyhow::Result<Option<Registry>> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let properties = connect.command_config.as_deref().map(properties).transpose()?.unwrap_or_default();
        let named = self.schema_registry.clone().or_else(|| properties.get("url").cloned());
        // The credentials of a pod are meant only for the registry of that pod.
        let directory = variable(CREDENTIALS_VARIABLE).filter(|_| named.is_none());
        let Some(urls) = named.or_else(|| variable("OTTLA_SCHEMA_REGISTRY_URL")) else { return Ok(None) };
        let (urls, login) = split_login(&urls);
        let urls =
            parse_urls(&urls).map_err(|reason| anyhow!("the address of the schema registry {reason}"))?;
        let access = match directory {
            Some(directory) => Access::Directory(directory.into()),
            None => Access::Given(credentials(&properties, login).context("the schema registry's settings")?),
        };
        Ok(Some(Registry::new(urls, access, WORKER)))
    }
}

fn properties(path: &Path) -> anyhow::Result<Properties> {
    let is_used =
        |key: &str| [PREFIX, "basic.auth.", "bearer.auth."].iter().any(|start| key.starts_with(start));
    let resolved = command_config::text_of(path)
        .map_err(anyhow::Error::msg)
        .and_then(|text| command_config::resolve(&text, is_used));
    let (all, _) = resolved.with_context(|| format!("--command-config {}", path.display()))?;
    let used = all.into_iter().filter(|(key, _)| is_used(key));
    Ok(used
        .map(|(key, value)| (key.trim_start_matches(PREFIX).to_owned(), value.trim().to_owned()))
        .collect())
}

/// Takes `USER:PASSWORD@` out of the URLs.
fn split_login(urls: &str) -> (String, Option<String>) {
    let Some((login, _)) = urls.split_once("://").and_then(|(_, rest)| rest.split_once('@')) else {
        return (urls.to_owned(), None);
    };
    (
        urls.replace(&format!("://{login}@"), "://"),
        Some(percent_decode_str(login).decode_utf8_lossy().into_owned()),
    )
}

fn credentials(properties: &Properties, login: Option<String>) -> anyhow::Result<Credentials> {
    for (key, value) in properties {
        match (key.as_str(), value.as_str()) {
            ("url" | "basic.auth.user.info" | "bearer.auth.token", _)
            | ("basic.auth.credentials.source", "USER_INFO" | "URL")
            | ("bearer.auth.credentials.source", "STATIC_TOKEN") => {}
            _ if key.starts_with("ssl.") && broker::lookup(key).is_some() => {}
            _ if key.ends_with(".source") => {
                bail!("{key}={value} is not supported; see docs/develop/schemas.md")
            }
            _ => bail!("{key} is not supported; see docs/develop/schemas.md"),
        }
    }
    let get = |key: &str| properties.get(key).map(String::as_str).filter(|value| !value.is_empty());
    let login = login.as_deref().or(get("basic.auth.user.info"));
    Credentials::new(login, get("bearer.auth.token"), &|key| properties.get(key).cloned())
        .map_err(anyhow::Error::msg)
}
