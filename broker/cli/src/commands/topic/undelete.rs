//! `ottla topic undelete`

use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, Table, note};
use crate::time;
use anyhow::{Context, ensure};
use clap::Args;
use ottla_client::Admin;
use ottla_client::backup::DeletedTopic;
use ottla_types::ErrorCode;
use serde_json::json;
use std::time::{Duration, Instant};

const EXAMPLES: &str = "\
Examples:
  ottla topic undelete                            list the deleted topics
  ottla topic undelete orders
  ottla topic undelete orders --as orders-old     beside a new topic of the same name";

const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct UndeleteArgs {
    /// Name of the deleted topic.
    #[arg(value_name = "TOPIC")]
    name: Option<String>,
    /// Bring the topic back under this name.
    #[arg(long = "as", value_name = "TOPIC", requires = "name")]
    new_name: Option<String>,
    /// Choose among several deleted topics of that name, instead of the last one.
    #[arg(long, value_name = "TOPIC_ID", requires = "name", allow_hyphen_values = true)]
    id: Option<String>,
    /// Time to wait for the partitions to serve, in seconds or with a unit. A compacted topic is downloaded first.
    #[arg(long, default_value = "600s", value_name = "DURATION", value_parser = crate::args::seconds)]
    wait: Duration,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) async fn run(args: UndeleteArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin_with_quorum().await?;
    let deleted = admin.deleted_topics().await?;
    let Some(name) = &args.name else { return Ok(list(deleted, args.output.is_json())?) };
    let is_wanted =
        |topic: &&DeletedTopic| topic.name == *name && args.id.as_ref().is_none_or(|id| topic.id == *id);
    let topic = deleted.iter().rfind(is_wanted).with_context(|| {
        format!("the backup keeps no such topic {name}; `ottla topic undelete` lists those it keeps")
    })?;
    let name = args.new_name.as_ref().unwrap_or(name);
    admin.undelete_topic(&topic.id, name).await?;
    if let Some(ms) = topic.extended_retention_ms {
        note!("Its retention.ms is raised to {ms}, because its records would otherwise expire at once.");
    }
    for (_, described) in admin.describe_topics(std::slice::from_ref(name)).await? {
        let is_hidden = described.is_err_and(|error| error.code == ErrorCode::TopicAuthorizationFailed);
        ensure!(!is_hidden, "{name} is undeleted, but you may not describe it, so its state is unknown");
    }
    let offsets = await_leaders(&admin, name, topic.partitions, args.wait).await?;
    if args.output.is_json() {
        return Ok(output::json(&json!({"name": name, "partitions": topic.partitions, "offsets": offsets}))?);
    }
    output::line(&format!("{name}: undeleted with {}", output::count(offsets, "offset")))?;
    note!("Groups and queues have lost their positions in this topic.");
    Ok(())
}

/// Returns the number of offsets in all partitions.
async fn await_leaders(
    admin: &Admin,
    name: &str,
    partitions: i32,
    patience: Duration,
) -> anyhow::Result<usize> {
    let deadline = Instant::now() + patience;
    loop {
        let led = ottla_admin::tier::describe(admin, Some(name)).await?.partitions;
        if led.len() >= partitions as usize {
            return Ok(led.iter().map(|it| it.high_watermark.abs_diff(it.log_start_offset) as usize).sum());
        }
        ensure!(
            Instant::now() < deadline,
            "{name} is undeleted, but only {} of its {partitions} partitions serve yet; see `ottla cluster health`",
            led.len()
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn list(deleted: Vec<DeletedTopic>, is_json: bool) -> std::io::Result<()> {
    if is_json {
        return output::json(&json!(deleted));
    }
    if deleted.is_empty() {
        return output::line("The backup keeps no deleted topic that you may describe.");
    }
    let mut table = Table::new(&["TOPIC", "ID", "PARTITIONS", "DELETED", "KEPT UNTIL"]);
    for DeletedTopic { name, id, partitions, deleted_at, expires_at, .. } in deleted {
        table.row(vec![name, id, partitions.to_string(), time::format(deleted_at), time::format(expires_at)]);
    }
    table.print()
}
