//! `ottla transaction describe-producers` shows the producer state of partitions.

use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, Table, note};
use crate::time;
use anyhow::{Context, ensure};
use clap::Args;
use ottla_admin::text::abbreviate;
use ottla_client::{Admin, ProducerState};
use ottla_types::TopicPartition;
use serde_json::json;
use std::collections::BTreeSet;

#[derive(Debug, Args)]
pub(crate) struct DescribeProducersArgs {
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The partitions that a command examines.
#[derive(Debug, Args)]
pub(super) struct Scope {
    /// Examine only this topic instead of all.
    #[arg(short, long)]
    topic: Option<String>,
    /// Examine only this partition of the topic.
    #[arg(short, long, requires = "topic")]
    partition: Option<i32>,
    /// Examine only the partitions that have a replica on this broker.
    #[arg(long, alias = "broker-id", value_name = "ID")]
    broker: Option<i32>,
}

/// The selected partitions that could not be examined.
pub(super) struct Leaderless(Vec<String>);

impl Leaderless {
    pub(super) fn ensure_none(&self) -> anyhow::Result<()> {
        ensure!(self.0.is_empty(), "not examined for lack of a leader: {}", abbreviate(&self.0));
        Ok(())
    }
}

impl Scope {
    /// Returns the producers of the selected partitions that have a leader.
    pub(super) async fn producers(&self, admin: &Admin) -> anyhow::Result<(Vec<ProducerState>, Leaderless)> {
        let topics = match &self.topic {
            None => admin.list_topics().await?,
            Some(name) => {
                let described = admin.describe_topics(std::slice::from_ref(name)).await?;
                let topics: Result<_, _> = described.into_iter().map(|(_, topic)| topic).collect();
                topics.with_context(|| format!("topic {name:?}"))?
            }
        };
        if let Some(broker) = self.broker {
            let mut all = topics.iter().flat_map(|topic| &topic.partitions);
            ensure!(all.any(|it| it.replicas.contains(&broker)), "broker {broker} has no replica to examine");
        }
        let mut partitions = BTreeSet::new();
        let mut leaderless = Vec::new();
        for topic in &topics {
            if let Some(index) = self.partition {
                let exists = topic.partitions.iter().any(|partition| partition.index == index);
                ensure!(exists, "topic {:?} has no partition {index}", topic.name);
            }
            let selected = topic.partitions.iter().filter(|partition| {
                self.partition.is_none_or(|index| index == partition.index)
                    && self.broker.is_none_or(|broker| partition.replicas.contains(&broker))
            });
            for partition in selected {
                let at = TopicPartition::new(&topic.name, partition.index);
                if partition.leader < 0 {
                    leaderless.push(at.to_string());
                } else {
                    partitions.insert(at);
                }
            }
        }
        Ok((admin.describe_producers(&partitions).await?, Leaderless(leaderless)))
    }
}

pub(super) async fn run(args: DescribeProducersArgs) -> anyhow::Result<()> {
    let (producers, leaderless) = args.scope.producers(&args.connect.admin().await?).await?;
    print(&producers, &args.output, "no producers")?;
    leaderless.ensure_none()
}

/// Prints the producers, or `if_empty` in place of an empty table.
pub(super) fn print(producers: &[ProducerState], args: &OutputArgs, if_empty: &str) -> std::io::Result<()> {
    if args.is_json() {
        let list = producers.iter().map(|state| {
            json!({"topic": state.partition.topic, "partition": state.partition.partition,
                "producer_id": state.producer.id.0, "producer_epoch": state.producer.epoch.0,
                "coordinator_epoch": state.coordinator_epoch, "last_sequence": state.last_sequence,
                "last_timestamp_ms": state.last_timestamp_ms, "start_offset": state.transaction_start_offset})
        });
        return output::json(&list.collect());
    }
    if producers.is_empty() {
        note!("{if_empty}");
        return Ok(());
    }
    let mut table = Table::new(&[
        "TOPIC",
        "PARTITION",
        "PRODUCER ID",
        "EPOCH",
        "LAST SEQUENCE",
        "LAST WRITE",
        "START OFFSET",
    ]);
    for state in producers {
        table.row(vec![
            state.partition.topic.clone(),
            state.partition.partition.to_string(),
            state.producer.id.0.to_string(),
            state.producer.epoch.0.to_string(),
            state.last_sequence.to_string(),
            time::format(state.last_timestamp_ms),
            output::or_dash(state.transaction_start_offset),
        ]);
    }
    table.print()
}
