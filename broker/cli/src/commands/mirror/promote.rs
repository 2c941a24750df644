//! `ottla mirror promote` submits a move or a switch, and makes the changes at the source that the brokers ask for.

use super::config::{self, SourceArgs};
use super::target::{Selection, abbreviate, required};
use super::{alter, wait};
use crate::output::note;
use crate::time;
use anyhow::{Context, bail, ensure};
use clap::Args;
use ottla_admin::handover::perform;
use ottla_admin::mirror::different_starts;
use ottla_client::Admin;
use ottla_client::mirror::{Altered, MirrorAction, MirrorStatus, Source};
use ottla_types::mirror::{HandoverMode, HandoverRequest, Intent, SourceTask, Step};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The topics that the source creates during a drain need a further one.
const MAX_DRAINS: usize = 5;
/// A task is repeated until every broker that is asked has applied its result.
const MAX_TASKS: usize = 50;
const TASK_PAUSE: Duration = Duration::from_millis(200);
const WAIT_PAUSE: Duration = Duration::from_secs(1);
/// Applies with `--no-wait` and without a fence.
const DRAIN_START_TIMEOUT: Duration = Duration::from_secs(10);
const STILL_FENCED: &str =
    "the source stays fenced; run the command again, or end the handover with --cancel --fence-source";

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
    /// Once the topics have caught up, make the source refuse writes to them. Kafka needs an authorizer, and exempts its super users.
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

struct Caller<'a> {
    args: &'a PromoteArgs,
    admin: Admin,
    status: MirrorStatus,
    source: Option<Source>,
    request: HandoverRequest,
    shown: Altered,
    performed: Vec<SourceTask>,
}

pub(super) async fn run(args: PromoteArgs) -> anyhow::Result<()> {
    let target = &args.selection.target;
    let admin = target.admin().await?;
    let status = args.selection.status(&admin).await?;
    let fence_source = args.fence_source || args.reverse;
    let source = if fence_source { Some(args.source.connect(&status).await?) } else { None };
    if !args.cancel {
        status.warnings.iter().for_each(|warning| note!("warning: {warning}"));
        different_starts(&status).for_each(|line| note!("{line}"));
    }
    let request = HandoverRequest {
        mode: if args.cancel { HandoverMode::Cancel } else { HandoverMode::Run },
        intent: Some(if args.reverse { Intent::Switch } else { Intent::Move }),
        topics: args.selection.patterns(),
        quiet_period_ms: args.quiet_period.unsigned_abs(),
        fence_source,
        accept_stopped: args.accept_stopped,
        ..HandoverRequest::default()
    };
    let mut caller = Caller {
        args: &args,
        admin,
        status,
        source,
        request,
        shown: Altered::default(),
        performed: Vec::new(),
    };
    match caller.follow().await {
        Ok(done) => alter::print(target, &caller.shown, done),
        Err(error) if caller.request.fenced.is_empty() => Err(error),
        Err(error) => Err(error.context(STILL_FENCED)),
    }
}

impl Caller<'_> {
    /// Repeats the request until the handover needs nothing more from this command. Returns the words for that.
    async fn follow(&mut self) -> anyhow::Result<&'static str> {
        let target = &self.args.selection.target;
        let mut drains = 0;
        let mut last_wait = None;
        let began = Instant::now();
        loop {
            let report = target.hand_over(&self.admin, &self.request, &mut self.shown).await?;
            self.request.has_begun |= report.has_begun;
            match (report.source_task, report.waiting_for, report.handover.step) {
                (Some(task), ..) => self.perform(task).await?,
                (None, Some(reason), _) => {
                    let is_patient = !self.args.no_wait || self.request.fence_source;
                    ensure!(
                        is_patient || began.elapsed() < DRAIN_START_TIMEOUT,
                        "{reason}; try again, or end the move with --cancel"
                    );
                    if last_wait.replace(reason.clone()).as_ref() != Some(&reason) {
                        note!("waiting: {reason}");
                    }
                    tokio::time::sleep(WAIT_PAUSE).await;
                }
                (.., Step::Done) if self.args.cancel => return Ok("gave up the remaining steps for"),
                _ if self.args.cancel => return Ok("cancelled the promotion of"),
                _ if self.args.no_wait => return Ok("draining"),
                (.., Step::Done) => return Ok("promoted"),
                _ if drains == MAX_DRAINS => bail!("the source keeps creating topics that match"),
                _ => {
                    note!(
                        "draining; the promotion continues if this command is interrupted, and --cancel ends it"
                    );
                    wait::until_stopped(&self.admin, &target.name, &self.shown.topics).await?;
                    drains += 1;
                }
            }
        }
    }

    async fn perform(&mut self, task: SourceTask) -> anyhow::Result<()> {
        let source = self.source.as_ref().context("the handover needs --fence-source")?;
        let is_repeated = self.performed.contains(&task);
        if is_repeated {
            tokio::time::sleep(TASK_PAUSE).await;
        }
        let warnings = if let SourceTask::CreateMirror { name, cluster_id } = &task {
            let created = self.create_mirror(source, name, cluster_id).await;
            created.context("cannot create the opposite mirror (see --reverse-config)")?
        } else {
            perform(source, &task, &mut self.request).await.context("the handover waits at this step")?
        };
        ensure!(self.performed.len() < MAX_TASKS, "the source has left a topic out: {}", warnings.join("; "));
        if !is_repeated {
            warnings.iter().for_each(|warning| note!("warning: at the source: {warning}"));
            match &task {
                SourceTask::Fence { topics } => note!("fenced at the source: {}", abbreviate(topics)),
                SourceTask::Unfence { topics } => note!("writable at the source: {}", abbreviate(topics)),
                SourceTask::CreateMirror { name, .. } => note!("created mirror {name} at the source"),
                SourceTask::Reverse { name, .. } => {
                    note!("mirror {name} at the former source now copies from this cluster")
                }
            }
        }
        self.performed.push(task);
        Ok(())
    }

    async fn create_mirror(
        &self,
        source: &Source,
        name: &str,
        cluster_id: &str,
    ) -> anyhow::Result<Vec<String>> {
        let connect = &self.args.selection.target.connect;
        let config =
            config::opposite(&self.status, connect, self.args.reverse_config.as_deref(), cluster_id)?;
        Ok(source.admin().alter_mirror(name, MirrorAction::Create { config }).await?.warnings)
    }
}
