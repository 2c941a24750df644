//! `ottla transaction find-hanging` and `abort` release consumers from transactions that would never end.

use super::producers::{self, Scope};
use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, note};
use clap::Args;
use ottla_admin::transactions::{hanging_among, hanging_at};
use ottla_client::Admin;
use ottla_types::TopicPartition;

#[derive(Debug, Args)]
pub(crate) struct FindArgs {
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
pub(crate) struct AbortArgs {
    /// Topic in which the transaction hangs.
    #[arg(short, long)]
    topic: String,
    /// Partition in which the transaction hangs.
    #[arg(short, long)]
    partition: i32,
    /// First offset of the transaction, as find-hanging prints it.
    #[arg(long, value_name = "OFFSET")]
    start_offset: i64,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) async fn find(args: FindArgs) -> anyhow::Result<()> {
    let admin = Admin::confirmed(args.connect.connect().await?).await?;
    let (producers, leaderless) = args.scope.producers(&admin).await?;
    let hanging = hanging_among(&admin, producers).await?;
    producers::print(&hanging, &args.output, "no hanging transactions in the topics that you may describe")?;
    if !hanging.is_empty() && !args.output.is_json() {
        note!("end each with `ottla transaction abort --topic TOPIC --partition N --start-offset OFFSET`");
    }
    leaderless.ensure_none()
}

pub(super) async fn abort(args: AbortArgs) -> anyhow::Result<()> {
    let admin = Admin::confirmed(args.connect.connect().await?).await?;
    let (at, offset) = (TopicPartition::new(args.topic, args.partition), args.start_offset);
    let state = hanging_at(&admin, &at, offset).await?;
    admin.abort_transaction(&state).await?;
    let producer_id = state.producer.id.0;
    Ok(output::line(&format!("{at}: aborted the transaction of producer {producer_id} at offset {offset}"))?)
}
