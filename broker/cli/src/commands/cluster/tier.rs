//! `ottla cluster tiers`, `restore` and `take-over`.

use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, Table, note};
use crate::time;
use clap::Args;
use ottla_admin::text::bytes;
use ottla_admin::time::format_duration;
use ottla_client::Admin;
use ottla_client::tier::{Restore, RestoreMode, RestorePlan, RestoreState};
use serde_json::json;

const RESUME_CLEANUP: &str =
    "Retention is paused. Check the topics' settings, and then resume it as `ottla cluster health` shows.";

#[derive(Debug, Args)]
pub(super) struct TiersArgs {
    /// Show only this topic.
    #[arg(short, long, value_name = "TOPIC")]
    topic: Option<String>,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    /// ID of the cluster to restore. Needed only if the bucket has several.
    #[arg(long, value_name = "CLUSTER_ID", allow_hyphen_values = true)]
    source: Option<String>,
    /// Restore the cluster. It only reads the bucket unless --take-over is set, so the source may keep running.
    #[arg(long)]
    execute: bool,
    /// Also become the owner of the bucket. This is refused while the source is running.
    #[arg(long)]
    take_over: bool,
    /// Take over even if the source is running. It can then no longer upload or delete.
    #[arg(long, requires = "take_over")]
    force: bool,
    /// Restore all uploaded records instead of the last moment. Transactions can then be incomplete.
    #[arg(long)]
    latest: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Args)]
pub(super) struct TakeOverArgs {
    /// Take over, instead of only describing the effects.
    #[arg(long)]
    execute: bool,
    /// Take over even if the present owner is running, or if that removes records which it has uploaded.
    #[arg(long, requires = "execute")]
    force: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

fn or_unknown<T>(value: Option<T>, format: impl FnOnce(T) -> String) -> String {
    value.map_or_else(|| "unknown".to_owned(), format)
}

pub(super) async fn tiers(args: TiersArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin().await?;
    let tiers = ottla_admin::tier::describe(&admin, args.topic.as_deref()).await?;
    if args.output.is_json() {
        output::json(&json!(tiers.partitions))?;
    } else if tiers.partitions.is_empty() && tiers.silent.is_empty() {
        output::line("No broker leads a partition in the bucket that you may describe.")?;
    } else {
        let mut table = Table::new(&[
            "TOPIC",
            "PARTITION",
            "START",
            "LOCAL START",
            "UPLOADED TO",
            "END",
            "ON DISK",
            "IN BUCKET",
            "PENDING",
        ]);
        for partition in tiers.partitions {
            table.row(vec![
                partition.topic,
                partition.partition.to_string(),
                partition.log_start_offset.to_string(),
                partition.local_start_offset.to_string(),
                or_unknown(partition.tiered_end_offset, |offset| offset.to_string()),
                partition.high_watermark.to_string(),
                bytes(partition.local_bytes),
                or_unknown(partition.remote_bytes, bytes),
                or_unknown(partition.pending_bytes, bytes),
            ]);
        }
        table.print()?;
        if let Some(moment) = last_moment(&admin).await {
            output::lines(&format!("\nA restore returns to {}.", time::format(moment)))?;
        }
    }
    tiers.silent.into_iter().next().map_or(Ok(()), |(_, error)| Err(error.into()))
}

/// `None` also for a client that may not describe the cluster.
async fn last_moment(admin: &Admin) -> Option<i64> {
    let broker = admin.client().broker_ids().await.ok()?.into_iter().min()?;
    admin.broker_report(broker).await.ok()?.tier?.backup.moment
}

pub(super) async fn restore(args: RestoreArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin_with_quorum().await?;
    let mode = match (args.execute, args.take_over) {
        (false, _) => RestoreMode::Preview,
        (true, false) => RestoreMode::Drill,
        (true, true) => RestoreMode::TakeOver,
    };
    let request = Restore { force: args.force, latest: args.latest, ..Restore::new(args.source, mode) };
    let plan = await_plan(&admin, request).await?;
    if args.output.is_json() {
        return Ok(output::json(&json!({"mode": mode, "plan": plan}))?);
    }
    print_plan(plan)?;
    let outcome = match mode {
        RestoreMode::Preview | RestoreMode::Verify => {
            "Nothing was changed. Add --execute for a drill, or --execute --take-over to replace the source."
                .to_owned()
        }
        RestoreMode::Drill => {
            "The cluster is restored. It only reads the bucket until `ottla cluster take-over`.".to_owned()
        }
        RestoreMode::TakeOver => format!("The cluster is restored, and owns the bucket.\n{RESUME_CLEANUP}"),
    };
    Ok(output::lines(&outcome)?)
}

pub(super) async fn await_plan(admin: &Admin, request: Restore) -> anyhow::Result<RestorePlan> {
    loop {
        match admin.restore(request.clone()).await? {
            RestoreState::Running {} => {}
            RestoreState::Finished(plan) => return Ok(plan),
            RestoreState::SourceIsRunning {} => anyhow::bail!(
                "the cluster that owns the bucket is still running. Leave out --take-over for a drill, stop that \
                 cluster, or add --force to take the bucket from it"
            ),
            RestoreState::AlreadyRestored { source } => {
                anyhow::bail!(
                    "this cluster is already restored from {source}; `ottla cluster take-over` ends a drill"
                )
            }
            RestoreState::NotNeeded {} => anyhow::bail!("the broker has restored nothing"),
        }
    }
}

pub(super) fn print_plan(plan: RestorePlan) -> std::io::Result<()> {
    output::line(&format!("Source    cluster {}", plan.source))?;
    output::line(&format!("Metadata  backed up at {}", time::format(plan.metadata_time)))?;
    output::line(&match plan.moment {
        Some(moment) => format!("Moment    {}", time::format(moment)),
        None => "Moment    none; each partition returns up to its last upload".to_owned(),
    })?;
    let counts = [(plan.topics.len(), "topic"), (plan.acls, "ACL"), (plan.groups, "group")];
    output::line(&format!(
        "Contents  {}",
        counts.map(|(number, thing)| output::count(number, thing)).join(", ")
    ))?;
    output::line("")?;
    let mut table =
        Table::new(&["TOPIC", "PARTITIONS", "OFFSETS", "SIZE", "COMPLETE UNTIL", "KNOWN LOSS", "RETENTION"]);
    for topic in plan.topics {
        let retention = or_unknown(topic.retention_ms.zip(topic.retention_bytes), format_retention);
        let mut row =
            vec![topic.name, topic.partitions.to_string(), topic.offsets.to_string(), bytes(topic.bytes)];
        if topic.is_tiered {
            row.push(or_unknown(topic.complete_until, time::format));
            row.push(or_unknown(topic.lost_offsets, |offsets| output::count(offsets as usize, "offset")));
        } else {
            row.extend(["no backup".to_owned(), "all records".to_owned()]);
        }
        row.push(retention);
        table.row(row);
    }
    table.print()?;
    output::line("")?;
    plan.warnings.iter().try_for_each(|warning| output::line(&format!("Warning: {warning}")))
}

fn format_retention((ms, size_bytes): (i64, i64)) -> String {
    const DAY_MS: u64 = 86_400_000;
    let age = u64::try_from(ms).ok().map(|ms| match (ms / DAY_MS, ms % DAY_MS) {
        (days @ 1.., 0) => output::count(days as usize, "day"),
        _ => format_duration(ms),
    });
    let size =
        u64::try_from(size_bytes).ok().map(|size_bytes| format!("{} per partition", bytes(size_bytes)));
    let limits: Vec<String> = age.into_iter().chain(size).collect();
    if limits.is_empty() { "unlimited".to_owned() } else { limits.join(", ") }
}

pub(super) async fn take_over(args: TakeOverArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin_with_quorum().await?;
    if args.execute {
        if !args.force {
            note!("The present owner of the bucket gets ten seconds to show that it is running.");
        }
        admin.take_over_bucket(args.force).await?;
        return Ok(output::line("This cluster owns the bucket.")?);
    }
    let preview = admin.preview_take_over().await?;
    output::line(if preview.is_owner {
        "This cluster owns the bucket already."
    } else {
        "The cluster that owns the bucket now could no longer upload or delete."
    })?;
    if let Some(loss) = preview.loss {
        output::line(&format!("Warning: {loss}."))?;
        output::line("Nothing was changed. Add --execute --force to take over and give up those records.")?;
    } else if !preview.is_owner {
        output::line("Nothing was changed. Stop that cluster, and add --execute to take over.")?;
    }
    Ok(())
}
