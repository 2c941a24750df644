//! `ottla topic create` creates topics and explains common errors.

use super::assignments;
use crate::args::{ConnectArgs, OutputArgs};
use crate::output;
use anyhow::{Context, bail};
use clap::Args;
use ottla_client::{Admin, ApiError, NewTopic};
use ottla_types::{ErrorCode, settings};
use serde_json::json;

const EXAMPLES: &str = "\
Examples:
  ottla topic create orders
  ottla topic create orders payments --partitions 6 --replication-factor 3
  ottla topic create users -c cleanup.policy=compact -c min.insync.replicas=2
  ottla topic create placed --assign '1,2;2,3;3,1'     partition 0 on brokers 1 and 2, and so on";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct CreateArgs {
    /// Names of the topics to create.
    #[arg(required = true, value_name = "TOPIC")]
    names: Vec<String>,
    /// Number of partitions [default: the broker's num.partitions].
    #[arg(short, long, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Number of replicas per partition [default: one on each broker up to 3, or default.replication.factor].
    #[arg(short, long, value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Override a topic setting (see `ottla config keys --topic`). Can be repeated.
    #[arg(short, long = "config", alias = "set", value_name = "KEY=VALUE", value_parser = crate::commands::config::setting)]
    configs: Vec<(String, String)>,
    /// Broker IDs for each partition, preferred leader first, with partitions separated by semicolons.
    #[arg(long, value_name = "1,2;2,3", conflicts_with_all = ["partitions", "replication_factor"])]
    assign: Option<String>,
    /// Do not fail if a topic already exists.
    #[arg(long)]
    if_not_exists: bool,
    /// Validate the request without creating anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) async fn run(args: CreateArgs) -> anyhow::Result<()> {
    let assignment = args.assign.as_deref().map(assignments).transpose().map_err(anyhow::Error::msg);
    let assignment = assignment.context("--assign")?.unwrap_or_default();
    let topics: Vec<NewTopic> = args
        .names
        .iter()
        .map(|name| NewTopic {
            name: name.clone(),
            partitions: args.partitions,
            replication_factor: args.replication_factor,
            assignments: assignment.clone(),
            configs: args.configs.clone(),
        })
        .collect();
    let admin = Admin::confirmed(args.connect.connect().await?).await?;
    let created = admin.create_topics(&topics, args.dry_run).await?;
    let mut failed = Vec::new();
    let mut rows = Vec::new();
    for (name, result) in created {
        match result {
            Ok(topic) => {
                // The broker withholds the number from a principal without DescribeConfigs.
                let partitions = usize::try_from(topic.partitions)
                    .map(|count| format!(" {},", output::count(count, "partition")))
                    .unwrap_or_default();
                if !args.output.is_json() {
                    let verb = if args.dry_run { "would be created" } else { "created" };
                    output::line(&format!("{name}: {verb},{partitions} id {}", topic.id))?;
                }
                rows.push(json!({"topic": name, "id": topic.id.to_string(), "partitions": topic.partitions,
                    "replication_factor": topic.replication_factor}));
            }
            Err(error) if error.code == ErrorCode::TopicAlreadyExists && args.if_not_exists => {
                if !args.output.is_json() {
                    output::line(&format!("{name}: already exists"))?;
                }
            }
            Err(error) => failed.push(format!("{name}: {}", explain(&error, &args.configs))),
        }
    }
    if args.output.is_json() {
        output::json(&rows.into())?;
    }
    if !failed.is_empty() {
        bail!("{}", failed.join("\n       "));
    }
    Ok(())
}

/// Formats an error, with a hint if there is a known remedy.
pub(super) fn explain(error: &ApiError, configs: &[(String, String)]) -> String {
    let hint = match error.code {
        ErrorCode::TopicAlreadyExists => Some("use --if-not-exists to ignore this error".to_owned()),
        ErrorCode::InvalidReplicationFactor => Some("`ottla cluster info` shows the brokers".to_owned()),
        ErrorCode::InvalidTopicException => {
            Some("names have 1 to 249 letters, digits, '.', '_' and '-'".to_owned())
        }
        ErrorCode::InvalidConfig => config_hint(configs),
        _ => None,
    };
    match hint {
        Some(hint) => format!("{error}; {hint}"),
        None => error.to_string(),
    }
}

/// Validates the settings locally to find the one that the broker rejected.
fn config_hint(configs: &[(String, String)]) -> Option<String> {
    configs.iter().find_map(|(key, value)| match settings::topic::validate(key, value) {
        Err(settings::InvalidSetting::UnknownKey { .. }) => Some(match settings::broker::lookup(key) {
            Some(_) => {
                format!("{key} is a broker setting; see `ottla config keys --topic`")
            }
            None => format!("{key} is not a topic setting; see `ottla config keys --topic`"),
        }),
        Err(invalid) => Some(invalid.to_string()),
        Ok(()) => None,
    })
}
