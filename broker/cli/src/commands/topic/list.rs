//! `ottla topic list` prints one summary line per topic.

use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, Table, note};
use clap::Args;
use ottla_admin::replication::AddingReplicas;
use ottla_client::TopicDescription;
use serde_json::json;

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Show only topics whose name contains this text.
    #[arg(value_name = "TEXT")]
    filter: Option<String>,
    /// Include internal topics such as `__consumer_offsets`.
    #[arg(long)]
    internal: bool,
    /// Print only the names, one per line.
    #[arg(long)]
    names: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) async fn run(args: ListArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin().await?;
    let wanted = |topic: &TopicDescription| {
        (args.internal || !topic.is_internal)
            && args.filter.as_ref().is_none_or(|text| topic.name.contains(text.as_str()))
    };
    let topics: Vec<_> = admin.list_topics().await?.into_iter().filter(wanted).collect();
    let adding = AddingReplicas::read(&admin, &topics).await;
    if args.output.is_json() {
        let list = topics.iter().map(|topic| {
            json!({"topic": topic.name, "id": topic.id.to_string(), "partitions": topic.partitions.len(),
                "replication_factor": replicas(topic), "internal": topic.is_internal,
                "under_replicated": adding.count_under_replicated(topic), "offline": offline(topic)})
        });
        return Ok(output::json(&list.collect())?);
    }
    if args.names {
        return topics.iter().try_for_each(|topic| Ok(output::line(&topic.name)?));
    }
    if topics.is_empty() {
        note!("no topics{}", if args.internal { "" } else { " (use --internal to include internal topics)" });
        return Ok(());
    }
    let mut table = Table::new(&["TOPIC", "PARTITIONS", "REPLICAS", "UNDER-REPLICATED", "OFFLINE"]);
    for topic in &topics {
        table.row(vec![
            topic.name.clone(),
            topic.partitions.len().to_string(),
            replicas(topic).to_string(),
            adding.count_under_replicated(topic).to_string(),
            offline(topic).to_string(),
        ]);
    }
    Ok(table.print()?)
}

fn replicas(topic: &TopicDescription) -> usize {
    topic.partitions.iter().map(|partition| partition.replicas.len()).max().unwrap_or(0)
}

fn offline(topic: &TopicDescription) -> usize {
    topic.partitions.iter().filter(|partition| partition.leader < 0).count()
}
