//! `ottla mirror promote` drains topics and makes them writable. Running it again continues an interrupted run.

use super::config::SourceArgs;
use super::reverse::Reversal;
use super::target::{Selection, abbreviate, required, topic_names};
use super::{alter, verify, wait};
use crate::output::note;
use crate::time;
use anyhow::{Context, bail, ensure};
use clap::Args;
use ottla_admin::mirror::different_starts;
use ottla_client::Admin;
use ottla_client::mirror::{Altered, MirrorAction, MirrorState, MirrorStatus, Source};
use std::path::PathBuf;

/// The topics that the source creates during a drain need a further one.
const MAX_DRAINS: usize = 5;
const STILL_FENCED: &str =
    "the source stays fenced; run the command again, or lift the fence with --cancel --fence-source";

#[derive(Debug, Args)]
#[command(mut_arg("topics", required))]
pub(super) struct PromoteArgs {
    /// Time for which the source must have received no record.
    #[arg(long, default_value = "5s", value_name = "DURATION", value_parser = time::parse_duration)]
    quiet_period: i64,
    /// Return while the topics drain.
    #[arg(long)]
    no_wait: bool,
    /// Return all topics of the promotion to mirroring. With --fence-source, also lift their fence.
    #[arg(long, conflicts_with_all = ["quiet_period", "no_wait"])]
    cancel: bool,
    /// Continue although `stop` has made some of the topics writable, which may lack records of the source.
    #[arg(long, conflicts_with_all = ["cancel", "reverse"])]
    accept_stopped: bool,
    /// First make the source refuse writes to the topics. Kafka needs an authorizer, and exempts its super users.
    #[arg(long)]
    fence_source: bool,
    /// Fence an Ottla source, and make it mirror the topics from this cluster afterwards.
    #[arg(long, conflicts_with_all = ["cancel", "no_wait"])]
    reverse: bool,
    /// Settings of the opposite mirror, if the source has none. The default is --bootstrap and --command-config.
    #[arg(long, value_name = "FILE", requires = "reverse")]
    reverse_config: Option<PathBuf>,
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    selection: Selection,
}

pub(super) async fn run(args: PromoteArgs) -> anyhow::Result<()> {
    let target = &args.selection.target;
    let admin = target.admin().await?;
    let status = args.selection.status(&admin).await?;
    if args.cancel {
        return cancel(&args, &admin, &status).await;
    }
    status.warnings.iter().for_each(|warning| note!("warning: {warning}"));
    different_starts(&status).for_each(|line| note!("{line}"));
    if !args.reverse && !args.accept_stopped {
        refuse_stopped(&status, &topic_names(&status), "add --accept-stopped")?;
    }
    let altered = if args.fence_source || args.reverse {
        promote_fenced(&args, &admin, &status).await?
    } else {
        promote(&args, &admin, None).await?
    };
    alter::print(target, &altered, if args.no_wait { "draining" } else { "promoted" })
}

/// A topic of a drill has other records than the source, so promoting the rest would not complete the move.
pub(super) fn refuse_stopped(status: &MirrorStatus, topics: &[String], to_keep: &str) -> anyhow::Result<()> {
    let stopped = status.topics.iter().filter(|it| it.has_failed_over && topics.contains(&it.name));
    let stopped: Vec<_> = stopped.map(|it| it.name.clone()).collect();
    ensure!(
        stopped.is_empty(),
        "stopped without a promotion: {}; to end a drill, run `ottla mirror start {} --topics TOPICS --truncate` \
         here; to keep their records, {to_keep}",
        abbreviate(&stopped),
        status.name
    );
    Ok(())
}

async fn promote_fenced(args: &PromoteArgs, admin: &Admin, status: &MirrorStatus) -> anyhow::Result<Altered> {
    if let Some(topic) = status.topics.iter().find(|topic| topic.state() < MirrorState::Mirroring) {
        bail!(
            "topic {} is {} and cannot drain; see `ottla mirror describe {}`",
            topic.name,
            topic.state(),
            status.name
        );
    }
    let (source, topics) = (args.source.connect(status).await?, topic_names(status));
    let reversal = if args.reverse {
        let connect = &args.selection.target.connect;
        Some(Reversal::prepare(admin, &source, status, connect, args.reverse_config.as_deref()).await?)
    } else {
        None
    };
    fence(&source, reversal.as_ref().map_or(&topics, |reversal| &reversal.pending)).await?;
    let altered = promote(args, admin, Some((&source, &topics))).await.context(STILL_FENCED)?;
    if let Some(mut reversal) = reversal {
        reversal.pending.extend(altered.topics.iter().filter(|topic| !topics.contains(topic)).cloned());
        let unfinished =
            "the topics are writable here, but the source does not mirror them; run the command again";
        reversal.finish(&status.name, args.selection.patterns()).await.context(unfinished)?;
    }
    if let Err(error) = name_remainder(args, admin, &source).await {
        note!("warning: cannot check for topics that only the source has: {error}");
    }
    Ok(altered)
}

async fn name_remainder(args: &PromoteArgs, admin: &Admin, source: &Source) -> anyhow::Result<()> {
    let names = verify::not_mirrored(source, &args.selection.status(admin).await?, &args.selection).await?;
    if !names.is_empty() {
        note!("warning: not mirrored, and so not promoted: {}", abbreviate(&names));
    }
    Ok(())
}

async fn fence(source: &Source, topics: &[String]) -> anyhow::Result<()> {
    if !topics.is_empty() {
        source.fence(topics).await?;
        note!("fenced at the source: {}", abbreviate(topics));
    }
    Ok(())
}

async fn promote(
    args: &PromoteArgs,
    admin: &Admin,
    fenced: Option<(&Source, &[String])>,
) -> anyhow::Result<Altered> {
    let (target, quiet_period_ms) = (&args.selection.target, args.quiet_period.unsigned_abs());
    let (action, mut promoted) =
        (MirrorAction::Promote { topics: args.selection.patterns(), quiet_period_ms }, Vec::new());
    for _ in 0..MAX_DRAINS {
        let altered = target.alter(admin, action.clone()).await?;
        if altered.topics == promoted {
            return Ok(altered);
        }
        if let Some((source, fenced)) = fenced {
            // The mirror may have found another matching topic meanwhile.
            let added: Vec<_> =
                altered.topics.iter().filter(|topic| !fenced.contains(topic)).cloned().collect();
            fence(source, &added).await?;
        }
        if args.no_wait {
            return Ok(altered);
        }
        note!("draining; the promotion continues if this command is interrupted, and --cancel ends it");
        if args.reverse {
            note!("only this command completes the switch, so repeat it after an interruption");
        }
        wait::until_stopped(admin, &target.name, &altered.topics).await?;
        promoted = altered.topics;
    }
    bail!("promoted {}, but the source keeps creating topics that match", abbreviate(&promoted))
}

async fn cancel(args: &PromoteArgs, admin: &Admin, status: &MirrorStatus) -> anyhow::Result<()> {
    let target = &args.selection.target;
    let source = if args.fence_source { Some(args.source.connect(status).await?) } else { None };
    let mut draining = admin.mirror(&target.name).await?;
    draining.topics.retain(|topic| topic.state() == MirrorState::Draining);
    let draining = topic_names(&draining);
    let altered =
        target.alter(admin, MirrorAction::CancelPromotion { topics: args.selection.patterns() }).await?;
    // Cancelling one topic also cancels the others of its promotion.
    let mut affected = target.admin().await?.mirror(&target.name).await?.topics;
    affected.retain(|topic| {
        altered.topics.contains(&topic.name)
            || draining.contains(&topic.name) && topic.state() == MirrorState::Mirroring
    });
    // A topic that has stopped keeps its fence, or both clusters would accept writes.
    let (mut promoted, mut topics) = (Vec::new(), Vec::new());
    for topic in affected {
        if topic.state() >= MirrorState::Stopping { &mut promoted } else { &mut topics }.push(topic.name);
    }
    let too_late = format!(
        "already promoted: {}; `ottla mirror copy-back` returns to the source",
        abbreviate(&promoted)
    );
    ensure!(!topics.is_empty(), too_late);
    if let Some(source) = source {
        source.unfence(&topics).await?;
        note!("writable at the source: {}", abbreviate(&topics));
    }
    alter::print(target, &Altered { topics, ..altered }, "cancelled the promotion of")
}
