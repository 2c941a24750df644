//! `ottla topic describe` shows the partitions and settings of topics.

use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, Table};
use anyhow::bail;
use clap::Args;
use ottla_admin::replication::{AddingReplicas, PartitionHealth, Replication};
use ottla_client::{
    Admin, ApiError, ClientError, ConfigEntry, ConfigResource, Isolation, PartitionDescription,
    TopicDescription,
};
use ottla_types::TopicPartition;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The most topics whose settings are requested at once.
const TOPICS_PER_REQUEST: usize = 200;

#[derive(Debug, Args)]
pub(crate) struct DescribeArgs {
    /// Topics to describe [default: all].
    #[arg(value_name = "TOPIC")]
    names: Vec<String>,
    /// Show only partitions with out-of-sync replicas.
    #[arg(long)]
    under_replicated: bool,
    /// Show only partitions below min.insync.replicas, which reject writes with acks=all.
    #[arg(long)]
    under_min_isr: bool,
    /// Show only partitions without a leader.
    #[arg(long)]
    unavailable: bool,
    /// Include each partition's start and end offsets.
    #[arg(long)]
    offsets: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) async fn run(args: DescribeArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin().await?;
    let (mut topics, failed) = describe_topics(&admin, &args.names).await?;
    let adding = AddingReplicas::read(&admin, &topics).await;
    retain_partitions(&mut topics, |topic, partition| {
        (!args.under_replicated || adding.replication(topic, partition).is_under_replicated())
            && (!args.unavailable || partition.leader < 0)
    });
    let configs = describe_configs(&admin, &topics).await?;
    retain_partitions(&mut topics, |topic, partition| {
        !args.under_min_isr
            || adding.replication(topic, partition).health(min_insync_replicas(&configs[topic]))
                == PartitionHealth::UnderMinIsr
    });
    let with_offsets: Vec<_> = topics.iter().filter(|_| args.offsets).flat_map(partitions_of).collect();
    let logs = admin.log_ranges(&with_offsets, Isolation::ReadUncommitted).await?;
    let mut all = Vec::new();
    for topic in topics {
        let configs = &configs[&topic.name];
        let offsets: Option<Vec<_>> =
            args.offsets.then(|| partitions_of(&topic).map(|at| (logs[&at].start, logs[&at].end)).collect());
        if args.output.is_json() {
            all.push(as_json(&topic, configs, &adding, offsets.as_deref()));
        } else {
            print(&topic, configs, &adding, offsets.as_deref())?;
        }
    }
    if args.output.is_json() {
        output::json(&all.into())?;
    }
    if !failed.is_empty() {
        bail!("{}", failed.join("\n       "));
    }
    Ok(())
}

async fn describe_topics(
    admin: &Admin,
    names: &[String],
) -> Result<(Vec<TopicDescription>, Vec<String>), ClientError> {
    if names.is_empty() {
        return Ok((admin.list_topics().await?, Vec::new()));
    }
    let (mut topics, mut failed) = (Vec::new(), Vec::new());
    for (name, described) in admin.describe_topics(names).await? {
        match described {
            Ok(topic) => topics.push(topic),
            Err(ApiError { code: ottla_types::ErrorCode::UnknownTopicOrPartition, .. }) => {
                failed.push(format!("topic {name:?} does not exist; see `ottla topic list`"));
            }
            Err(error) => failed.push(format!("{name}: {error}")),
        }
    }
    Ok((topics, failed))
}

/// Also drops the topics that have no partition left.
fn retain_partitions(
    topics: &mut Vec<TopicDescription>,
    keeps: impl Fn(&str, &PartitionDescription) -> bool,
) {
    for topic in topics.iter_mut() {
        topic.partitions.retain(|partition| keeps(&topic.name, partition));
    }
    topics.retain(|topic| !topic.partitions.is_empty());
}

fn partitions_of(topic: &TopicDescription) -> impl Iterator<Item = TopicPartition> {
    topic.partitions.iter().map(|partition| TopicPartition::new(&topic.name, partition.index))
}

/// Returns an entry for each topic.
async fn describe_configs(
    admin: &Admin,
    topics: &[TopicDescription],
) -> Result<BTreeMap<String, Vec<ConfigEntry>>, ClientError> {
    let mut resources: Vec<_> = topics.iter().map(|topic| ConfigResource::topic(&topic.name)).collect();
    let mut configs = BTreeMap::new();
    for chunk in resources.chunks(TOPICS_PER_REQUEST) {
        let results = admin.describe_configs_of(chunk).await?.into_iter();
        configs.extend(results.filter_map(|(resource, result)| Some((resource.name, result.ok()?))));
    }
    // A request of its own retries a failure, or explains it.
    resources.retain(|resource| !configs.contains_key(&resource.name));
    for resource in resources {
        let entries = admin.describe_configs(&resource, None, false).await?;
        configs.insert(resource.name, entries);
    }
    Ok(configs)
}

fn print(
    topic: &TopicDescription,
    configs: &[ConfigEntry],
    adding: &AddingReplicas,
    offsets: Option<&[(i64, i64)]>,
) -> std::io::Result<()> {
    let internal = if topic.is_internal { ", internal" } else { "" };
    output::line(&format!("Topic {} (id {}{internal})", topic.name, topic.id))?;
    for config in configs.iter().filter(|config| config.is_set()) {
        output::line(&format!("  {}={}", config.key, config.value.as_deref().unwrap_or_default()))?;
    }
    let mut headings = vec!["PARTITION", "LEADER", "EPOCH", "REPLICAS", "IN SYNC", "STATE"];
    if offsets.is_some() {
        headings.extend(["FIRST OFFSET", "END OFFSET"]);
    }
    let mut table = Table::new(&headings);
    for (row, partition) in topic.partitions.iter().enumerate() {
        let leader = if partition.leader < 0 { "none".to_owned() } else { partition.leader.to_string() };
        let mut cells = vec![
            partition.index.to_string(),
            leader,
            partition.leader_epoch.to_string(),
            output::ids(&partition.replicas),
            output::ids(&partition.isr),
            state(adding.replication(&topic.name, partition), configs),
        ];
        if let Some((first, end)) = offsets.and_then(|offsets| offsets.get(row)) {
            cells.extend([first.to_string(), end.to_string()]);
        }
        table.row(cells);
    }
    table.print()?;
    output::line("")
}

fn min_insync_replicas(configs: &[ConfigEntry]) -> usize {
    let setting = configs.iter().find(|config| config.key == "min.insync.replicas");
    setting.and_then(|config| config.value.as_ref()?.parse().ok()).unwrap_or(1)
}

fn state(replication: Replication<'_, i32>, configs: &[ConfigEntry]) -> String {
    let required = replication.required_in_sync(min_insync_replicas(configs));
    match replication.health(required) {
        PartitionHealth::Offline => "offline".to_owned(),
        PartitionHealth::UnderMinIsr => {
            format!("refuses acks=all ({} of {required} in sync)", replication.isr.len())
        }
        PartitionHealth::UnderReplicated => "under-replicated".to_owned(),
        PartitionHealth::InSync => "ok".to_owned(),
    }
}

fn as_json(
    topic: &TopicDescription,
    configs: &[ConfigEntry],
    adding: &AddingReplicas,
    offsets: Option<&[(i64, i64)]>,
) -> Value {
    let set: serde_json::Map<String, Value> = configs
        .iter()
        .filter(|config| config.is_set())
        .map(|config| (config.key.clone(), config.value.clone().into()))
        .collect();
    let partitions: Vec<_> = topic
        .partitions
        .iter()
        .enumerate()
        .map(|(row, partition)| {
            let mut value = json!({"partition": partition.index, "leader": partition.leader,
                "leader_epoch": partition.leader_epoch, "replicas": partition.replicas, "isr": partition.isr,
                "offline_replicas": partition.offline, "state": state(adding.replication(&topic.name, partition), configs)});
            if let Some((first, end)) = offsets.and_then(|offsets| offsets.get(row)) {
                value["first_offset"] = (*first).into();
                value["end_offset"] = (*end).into();
            }
            value
        })
        .collect();
    json!({"topic": topic.name, "id": topic.id.to_string(), "internal": topic.is_internal,
        "configs": set, "partitions": partitions})
}
