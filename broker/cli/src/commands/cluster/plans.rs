//! `ottla cluster plans` shows and steers the controller's move plans, and other commands wait for theirs here.

use super::execution::POLL_INTERVAL;
use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, Table, note};
use crate::progress::{self, Progress};
use anyhow::{Context, bail};
use clap::Args;
use ottla_admin::balance;
use ottla_client::balance::Status;
use ottla_client::{
    Admin, MAX_PLAN_MOVES, MoveLimits, MovePlanAction, MovePlanState, MovePlanStatus, NewMovePlan,
};
use std::time::{Duration, Instant};

/// How long a waiting command tolerates a cluster without a controller.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub(super) struct PlansArgs {
    /// Select only this plan. Without it, a change applies to all unfinished plans.
    #[arg(value_name = "PLAN")]
    name: Option<String>,
    /// Start no more moves, and stop copying for those in flight.
    #[arg(long, group = "state")]
    pause: bool,
    /// Continue a plan that was paused.
    #[arg(long, group = "state")]
    resume: bool,
    /// Drop the pending moves and revert those in flight.
    #[arg(long, group = "state", conflicts_with_all = ["parallel", "throttle"])]
    cancel: bool,
    /// Change the maximum number of concurrent moves.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    parallel: Option<u32>,
    /// Change the bytes per second at which each broker copies existing records.
    #[arg(long, value_name = "BYTES", value_parser = ottla_admin::input::rate)]
    throttle: Option<u64>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

impl PlansArgs {
    fn actions(&self, current: MoveLimits) -> Vec<MovePlanAction> {
        let limits = MoveLimits {
            max_moves: self.parallel.or(current.max_moves),
            bytes_per_second: self.throttle.or(current.bytes_per_second),
        };
        let actions = [
            (self.parallel.is_some() || self.throttle.is_some(), MovePlanAction::SetLimits(limits)),
            (self.pause, MovePlanAction::Pause),
            (self.resume, MovePlanAction::Resume),
            (self.cancel, MovePlanAction::Cancel),
        ];
        actions.into_iter().filter_map(|(is_wanted, action)| is_wanted.then_some(action)).collect()
    }
}

pub(super) async fn run(args: PlansArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin_with_quorum().await?;
    let mut plans = admin.move_plans().await?;
    if let Some(name) = &args.name {
        plans.retain(|plan| plan.name == *name);
        if plans.is_empty() {
            bail!("plan {name:?} does not exist; see `ottla cluster plans`");
        }
    }
    if !args.actions(MoveLimits::default()).is_empty() {
        plans.retain(|plan| !plan.state.is_finished());
        if plans.is_empty() && !args.cancel {
            bail!("there is no unfinished plan to change; see `ottla cluster plans`");
        }
    }
    for plan in &mut plans {
        for action in args.actions(plan.limits) {
            *plan = admin.alter_move_plan(&plan.name, action).await?;
        }
    }
    show(&plans, &admin.balance_status().await?, &args.output)
}

fn show(plans: &[MovePlanStatus], status: &Status, output: &OutputArgs) -> anyhow::Result<()> {
    if output.is_json() {
        let mut listed = serde_json::to_value(plans)?;
        for (index, plan) in plans.iter().enumerate() {
            listed[index]["remaining"] = serde_json::to_value(status.remaining.get(&plan.name))?;
        }
        return Ok(output::json(&listed)?);
    }
    if let Some(summary) = &status.suggestion {
        note!("{}: see `ottla cluster rebalance --proposal {}`", status.message, summary.number);
    }
    if plans.is_empty() {
        note!("no plans in progress");
        return Ok(());
    }
    let mut table =
        Table::new(&["PLAN", "STATE", "DONE", "MOVING", "PENDING", "SKIPPED", "RATE", "LEFT", "DETAIL"]);
    for plan in plans {
        let mut row = vec![plan.name.clone(), plan.state.as_str().to_owned()];
        row.extend([plan.done, plan.moving, plan.pending, plan.skipped].map(|count| count.to_string()));
        row.push(format!("{}/s", progress::bytes(plan.bytes_per_second)));
        row.push(match status.remaining.get(&plan.name) {
            _ if plan.state.is_finished() => "-".to_owned(),
            Some(effort) => balance::effort(*effort),
            None => "unknown".to_owned(),
        });
        row.push(
            plan.wait.map_or_else(|| plan.reason.replace(char::is_control, " "), |wait| wait.to_string()),
        );
        table.row(row);
    }
    Ok(table.print()?)
}

pub(super) fn summary(plan: &MovePlanStatus) -> String {
    let activity = match plan.wait {
        Some(wait) => wait.to_string(),
        None if plan.state == MovePlanState::Running => {
            format!("copying at up to {}/s per broker", progress::bytes(plan.bytes_per_second))
        }
        None => plan.state.as_str().to_owned(),
    };
    format!("plan {}: {} of {} partitions moved; {activity}", plan.name, plan.done, plan.total)
}

/// Submits `plan`, in parts if it is too large, and waits until it has completed.
pub(super) async fn execute(admin: &Admin, mut plan: NewMovePlan) -> anyhow::Result<()> {
    let mut rest = std::mem::take(&mut plan.moves);
    loop {
        let moves = rest.drain(..rest.len().min(MAX_PLAN_MOVES)).collect();
        let submitted = admin.submit_move_plan(NewMovePlan { moves, ..plan.clone() }).await?;
        plan.limits = await_completion(admin, submitted).await?.limits;
        if rest.is_empty() {
            return Ok(());
        }
    }
}

pub(super) async fn await_completion(
    admin: &Admin,
    mut plan: MovePlanStatus,
) -> anyhow::Result<MovePlanStatus> {
    let (mut progress, mut reported) = (Progress::new(false), None);
    while !plan.state.is_finished() {
        let activity = (plan.state, plan.wait, plan.bytes_per_second);
        if reported.replace(activity) != Some(activity) {
            note!("{}", summary(&plan));
        }
        progress.show(|| format!("{} of {} partitions moved", plan.done, plan.total));
        let plans = poll(admin)
            .await
            .context("the plan continues, but its progress is unknown; see `ottla cluster plans`")?;
        let same = plans.into_iter().find(|listed| listed.name == plan.name);
        plan = same.with_context(|| format!("plan {} no longer exists; rerun the command", plan.name))?;
    }
    if plan.state == MovePlanState::Cancelled {
        bail!("{}", summary(&plan));
    }
    Ok(plan)
}

async fn poll(admin: &Admin) -> anyhow::Result<Vec<MovePlanStatus>> {
    let deadline = Instant::now() + OUTAGE_TIMEOUT;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        match admin.move_plans().await {
            Err(error) if error.is_retriable() && Instant::now() < deadline => {}
            result => return Ok(result?),
        }
    }
}
