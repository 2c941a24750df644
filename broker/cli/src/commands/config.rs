//! `ottla config`: settings of topics, brokers and groups.

use super::broker::check;
use super::group::share::warn_about_dead_letter_topic;
use crate::args::{ConnectArgs, OutputArgs, key_value};
use crate::output::{self, Table};
use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use ottla_admin::{input, retention};
use ottla_client::{Admin, AlterOp, ConfigEntry, ConfigResource, ResourceKind};
use ottla_types::settings::{self, Effect, Setting, UpdateMode};
use ottla_types::share::DEAD_LETTER_TOPIC;
use serde_json::{Value, json};

const EXAMPLES: &str = "\
Examples:
  ottla config get topic/orders                  show the topic's overrides
  ottla config get topic/orders --all            include inherited and default values
  ottla config get broker/1 log.retention.ms
  ottla config set topic/orders retention.ms=3d retention.bytes=2GiB --dry-run
  ottla config set brokers log.retention.ms=86400000     set a cluster-wide default
  ottla config set group/workers share.auto.offset.reset=earliest
  ottla config delete topic/orders retention.ms
  ottla config keys --topic retention            search the available settings";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ConfigArgs {
    #[command(subcommand)]
    command: ConfigCommand,
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    /// Show the settings of a resource.
    Get(GetArgs),
    /// Change the settings of a resource.
    Set(SetArgs),
    /// Remove overrides, restoring the inherited or default values.
    Delete(DeleteArgs),
    /// List and describe the available settings. Works without a broker.
    Keys(KeysArgs),
    /// Report all problems of a broker's configuration, without starting the broker.
    Check(Box<check::CheckArgs>),
}

const RESOURCE: &str = "topic/NAME, broker/ID, brokers (cluster-wide defaults), broker-logger/ID, group/NAME, or client-metrics/NAME";

#[derive(Debug, Args)]
struct GetArgs {
    #[arg(help = RESOURCE, value_name = "RESOURCE", value_parser = resource)]
    resource: ConfigResource,
    /// Show only these keys.
    #[arg(value_name = "KEY")]
    keys: Vec<String>,
    /// Include inherited and default values.
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
struct SetArgs {
    #[arg(help = RESOURCE, value_name = "RESOURCE", value_parser = resource)]
    resource: ConfigResource,
    /// One or more settings to apply.
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = setting)]
    settings: Vec<(String, String)>,
    /// Validate the change without applying it.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
struct DeleteArgs {
    #[arg(help = RESOURCE, value_name = "RESOURCE", value_parser = resource)]
    resource: ConfigResource,
    /// Keys of the overrides to remove.
    #[arg(required = true, value_name = "KEY")]
    keys: Vec<String>,
    /// Validate the change without applying it.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
struct KeysArgs {
    /// Show only keys that contain this text.
    #[arg(value_name = "TEXT")]
    filter: Option<String>,
    /// List topic settings instead of broker settings.
    #[arg(long)]
    topic: bool,
    #[command(flatten)]
    output: OutputArgs,
}

pub(crate) async fn run(args: ConfigArgs) -> anyhow::Result<()> {
    match args.command {
        ConfigCommand::Get(args) => get(args).await,
        ConfigCommand::Set(args) => {
            let changes = args.settings.into_iter().map(|(key, value)| (key, AlterOp::Set(value))).collect();
            alter(&args.connect, &args.resource, changes, args.dry_run).await
        }
        ConfigCommand::Delete(args) => {
            let changes = args.keys.into_iter().map(|key| (key, AlterOp::Delete)).collect();
            alter(&args.connect, &args.resource, changes, args.dry_run).await
        }
        ConfigCommand::Keys(args) => keys(&args),
        ConfigCommand::Check(args) => check::run(*args),
    }
}

/// Parses `KEY=VALUE`, and shows what it has made of a unit.
pub(crate) fn setting(text: &str) -> Result<(String, String), String> {
    let (key, typed) = key_value(text)?;
    let value = input::setting(&key, &typed)?;
    if value != typed.trim() && value != typed {
        output::note!("{key}={} is {value}", typed.trim());
    }
    Ok((key, value))
}

/// Parses a resource name such as `topic/orders`.
fn resource(text: &str) -> Result<ConfigResource, String> {
    let named = |kind, name: &str| ConfigResource { kind, name: name.to_owned() };
    match text.split_once('/') {
        None if text == "brokers" => Ok(named(ResourceKind::Broker, "")),
        Some(("topic", name)) if !name.is_empty() => Ok(named(ResourceKind::Topic, name)),
        Some(("broker", id)) if id.parse::<i32>().is_ok() => Ok(named(ResourceKind::Broker, id)),
        Some(("broker-logger", id)) if id.parse::<i32>().is_ok() => Ok(named(ResourceKind::BrokerLogger, id)),
        Some(("broker" | "broker-logger", _)) => {
            Err("expected a numeric broker ID, as in broker/1".to_owned())
        }
        Some(("group", name)) if !name.is_empty() => Ok(named(ResourceKind::Group, name)),
        Some(("client-metrics", name)) if !name.is_empty() => Ok(named(ResourceKind::ClientMetrics, name)),
        _ => Err(format!("must be {RESOURCE}")),
    }
}

async fn get(args: GetArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin().await?;
    let keys = (!args.keys.is_empty()).then_some(args.keys.as_slice());
    let mut entries = admin.describe_configs(&args.resource, keys, args.output.is_json()).await?;
    if let Some(unknown) = args.keys.iter().find(|key| entries.iter().all(|entry| &entry.key != *key)) {
        bail!("unknown setting {unknown} for this resource; see `ottla config keys`");
    }
    let all = args.all || !args.keys.is_empty();
    let of_brokers = args.resource.kind == ResourceKind::Broker;
    let set_for_all = |entry: &ConfigEntry| of_brokers && entry.source == "DYNAMIC_DEFAULT_BROKER_CONFIG";
    entries.retain(|entry| {
        all || entry.is_set() || set_for_all(entry) || entry.source == "STATIC_BROKER_CONFIG"
    });
    if args.output.is_json() {
        return Ok(output::json(&entries.iter().map(as_json).collect())?);
    }
    if entries.is_empty() {
        output::note!("no overrides; use --all to show inherited values");
        return Ok(());
    }
    let mut table = Table::new(&["KEY", "VALUE", "SOURCE"]);
    for entry in entries {
        let value = match entry.value {
            _ if entry.is_sensitive => "(hidden)".to_owned(),
            Some(value) => value,
            None => "-".to_owned(),
        };
        table.row(vec![entry.key, value, entry.source.to_owned()]);
    }
    Ok(table.print()?)
}

fn as_json(entry: &ConfigEntry) -> Value {
    let synonyms: Vec<_> = entry
        .synonyms
        .iter()
        .map(|synonym| json!({"key": synonym.key, "value": synonym.value, "source": synonym.source}))
        .collect();
    json!({"key": entry.key, "value": entry.value, "source": entry.source, "read_only": entry.is_read_only,
        "sensitive": entry.is_sensitive, "synonyms": synonyms, "documentation": entry.documentation})
}

async fn alter(
    connect: &ConnectArgs,
    resource: &ConfigResource,
    changes: Vec<(String, AlterOp)>,
    dry_run: bool,
) -> anyhow::Result<()> {
    let admin = Admin::confirmed(connect.connect().await?).await?;
    admin.alter_configs(resource, &changes, dry_run).await?;
    let verb = if dry_run { "would be changed" } else { "changed" };
    output::line(&format!("{} {verb}", output::count(changes.len(), "setting")))?;
    if resource.kind == ResourceKind::Topic && dry_run {
        let expiry = retention::preview(&admin, &resource.name, &changes).await;
        if let Some(expiry) = expiry.context("cannot count the records beyond the new retention")? {
            output::line(&expiry.to_string())?;
        }
    }
    let is_default = |key: &str| key.starts_with("log.retention.") || key == "log.cleanup.policy";
    if dry_run && changes.iter().any(|(key, _)| is_default(key)) {
        output::line(
            "how many records this deletes is not counted; it applies to each topic without its own value, so try \
             that value with `ottla config set topic/NAME --dry-run`",
        )?;
    }
    if resource.kind == ResourceKind::Group
        && !dry_run
        && let Some((_, AlterOp::Set(topic))) = changes.iter().find(|(key, _)| key == DEAD_LETTER_TOPIC)
    {
        warn_about_dead_letter_topic(&admin, &resource.name, topic.trim()).await;
    }
    Ok(())
}

fn keys(args: &KeysArgs) -> anyhow::Result<()> {
    let mut rows: Vec<&'static Setting> = if args.topic {
        settings::topic::all().collect()
    } else {
        settings::broker::all().chain(settings::ottla::all()).collect()
    };
    rows.retain(|setting| args.filter.as_ref().is_none_or(|text| setting.key.contains(text.as_str())));
    rows.sort_by_key(|setting| setting.key);
    if args.output.is_json() {
        let list = rows.iter().map(|setting| {
            let is_dynamic =
                setting.update != UpdateMode::ReadOnly && !settings::broker::needs_restart(setting.key);
            json!({"key": setting.key, "type": format!("{:?}", setting.kind).to_lowercase(),
                "default": setting.default, "dynamic": is_dynamic,
                "effect": setting.effect.name(), "documentation": setting.doc})
        });
        return Ok(output::json(&list.collect())?);
    }
    for setting in &rows {
        let default = setting.default.map_or("no default".to_owned(), |value| format!("default {value:?}"));
        let effect = match setting.effect {
            Effect::Applied => "",
            Effect::NotImplemented => ", not implemented",
            Effect::Ignored => ", ignored",
        };
        output::line(&format!("{} ({default}{effect})", setting.key))?;
        output::line(&format!("    {}", setting.doc))?;
    }
    if rows.is_empty() {
        bail!("no setting matches the filter");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_are_named_by_kind_and_name() {
        assert_eq!(resource("topic/a.b"), Ok(ConfigResource::topic("a.b")));
        assert_eq!(resource("brokers").map(|resource| resource.name), Ok(String::new()));
        assert_eq!(resource("broker/x"), Err("expected a numeric broker ID, as in broker/1".to_owned()));
        assert!(resource("orders").is_err());
    }
}
