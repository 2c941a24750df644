//! Reads `--mirror-config`, and connects to the source of a mirror.

use crate::args::ConnectArgs;
use crate::command_config::{is_security_key, resolve, text_of};
use anyhow::{Context, ensure};
use clap::Args;
use ottla_client::mirror::{MirrorConfig, MirrorStatus, Properties, Source};
use ottla_security::tls::inline_stores;
use std::path::{Path, PathBuf};

/// Returns valid settings that a broker can use without this machine's files and variables.
pub(super) fn load(path: &Path) -> anyhow::Result<Properties> {
    let load = || {
        let properties = read(path, |key| !key.starts_with("config.providers"))?;
        parse(&properties).map(|_| properties)
    };
    load().with_context(|| path.display().to_string())
}

fn read(path: &Path, is_used: fn(&str) -> bool) -> anyhow::Result<Properties> {
    let (mut properties, _) = resolve(&text_of(path).map_err(anyhow::Error::msg)?, is_used)?;
    properties.retain(|key, _| is_used(key));
    inline_stores(&mut properties)?;
    Ok(Properties(properties))
}

pub(super) fn parse(properties: &Properties) -> anyhow::Result<MirrorConfig> {
    MirrorConfig::parse(properties).map_err(anyhow::Error::msg)
}

/// The address and the login of this command, as the settings of a mirror.
pub(super) fn of_command(connect: &ConnectArgs) -> anyhow::Result<Properties> {
    let security = connect.command_config.as_deref().map(|path| read(path, is_security_key));
    let mut properties = security.transpose()?.unwrap_or_default();
    properties.0.insert("bootstrap.servers".to_owned(), connect.bootstrap()?);
    Ok(properties)
}

/// The stored settings that `is_wanted` accepts. Fails if one of them is a secret.
pub(super) fn stored(status: &MirrorStatus, is_wanted: fn(&str) -> bool) -> anyhow::Result<Properties> {
    let wanted = status.config.iter().filter(|(key, _)| is_wanted(key));
    let known: Option<_> = wanted.map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
    known.map(Properties).context("the source needs a login, which no broker reveals; pass --mirror-config")
}

/// The stored settings without the login, for deciding which topics and groups a mirror selects.
pub(super) fn filters(status: &MirrorStatus) -> anyhow::Result<MirrorConfig> {
    parse(&stored(status, |key| !is_security_key(key))?)
}

#[derive(Debug, Args)]
pub(super) struct SourceArgs {
    /// File with the source's address and login. The default is the mirror's settings, if they have no secret.
    #[arg(long, value_name = "FILE")]
    mirror_config: Option<PathBuf>,
}

impl SourceArgs {
    /// Fails unless the address leads to the cluster that the mirror copies.
    pub(super) async fn connect(&self, status: &MirrorStatus) -> anyhow::Result<Source> {
        let config = parse(&self.mirror_config.as_deref().map_or_else(|| stored(status, |_| true), load)?)?;
        let source = Source::connect(&config).await.context("the source")?;
        let found = source.metadata(Some(&[])).await.context("the source")?.cluster_id;
        ensure!(
            found == status.source_cluster_id,
            "{} is cluster {found}, but the source of mirror {} is cluster {}",
            config.bootstrap_servers,
            status.name,
            status.source_cluster_id
        );
        Ok(source)
    }
}

/// The source's mirror of this cluster. Without a file, it selects the same topics, settings, groups and ACLs.
pub(super) fn opposite(
    status: &MirrorStatus,
    connect: &ConnectArgs,
    file: Option<&Path>,
    cluster_id: &str,
) -> anyhow::Result<Properties> {
    let mut settings = file.map_or_else(|| of_command(connect), load)?;
    if file.is_none() {
        settings.0.extend(stored(status, |key| key.ends_with(".include") || key.ends_with(".exclude"))?.0);
    }
    settings.0.insert("source.cluster.id".to_owned(), cluster_id.to_owned());
    Ok(settings)
}
