//! `ottla cluster health` lists the cluster's problems, each with a suggested next step.

use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, count, note};
use crate::time;
use anyhow::ensure;
use clap::Args;
use ottla_admin::health::{Findings, Problem, TIMEOUT, findings};
use ottla_client::{Admin, ClientError, DelayListener};
use serde_json::json;
use std::time::Duration;

const WATCH_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(crate) struct HealthArgs {
    /// Keep checking, and print the result whenever a problem appears or disappears.
    #[arg(short, long)]
    watch: bool,
    /// Fail for any group whose oldest unread record is older than this, in seconds or with a unit [default:
    /// 600s, for groups with members].
    #[arg(long, value_name = "DURATION", value_parser = crate::args::whole_seconds)]
    max_lag: Option<u32>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(crate) async fn run(args: HealthArgs) -> anyhow::Result<()> {
    if args.watch {
        return tokio::select! {
            failed = watch(&args) => failed,
            () = output::closed() => Ok(()),
        };
    }
    let admin = connect(&args).await;
    let found = findings(admin.clone(), args.max_lag).await;
    print(&found, &args)?;
    // The error of the connection determines the exit code.
    admin?;
    ensure!(found.problems.is_empty(), "the cluster has {}", count(found.problems.len(), "problem"));
    Ok(())
}

async fn watch(args: &HealthArgs) -> anyhow::Result<()> {
    let mut printed = None;
    loop {
        let found = findings(connect(args).await, args.max_lag).await;
        let all = found.problems.iter().chain(&found.notices).chain(&found.limits);
        let summaries = Some(all.map(|problem| problem.summary.clone()).collect::<Vec<_>>());
        if printed != summaries {
            print(&found, args)?;
            printed = summaries;
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

async fn connect(args: &HealthArgs) -> Result<Admin, ClientError> {
    args.connect.connect_with(TIMEOUT, DelayListener(None)).await.map(Admin::new)
}

fn print(found: &Findings, args: &HealthArgs) -> std::io::Result<()> {
    let time = time::format(time::now_ms());
    let problems = &found.problems;
    let notices = found.notices.iter().chain(&found.limits);
    if args.output.is_json() {
        let to_json = |one: &Problem| json!({"code": one.code, "summary": one.summary, "detail": one.detail, "next": one.next});
        let report = json!({
            "time": time,
            "healthy": problems.is_empty(),
            "problems": Vec::from_iter(problems.iter().map(to_json)),
            "notices": Vec::from_iter(notices.map(to_json)),
            "tolerance": found.tolerance,
        });
        return output::line(&report.to_string());
    }
    if args.watch {
        output::line(&format!("--- {time}"))?;
    }
    for Problem { summary, detail, next, .. } in notices {
        note!("note: {summary}: {detail}\n  next: {next}");
    }
    if problems.is_empty() {
        return output::line("healthy");
    }
    problems.iter().try_for_each(|Problem { summary, detail, next, .. }| {
        output::line(&format!("{summary}: {detail}"))?;
        output::line(&format!("  next: {next}"))
    })
}
