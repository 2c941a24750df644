//! `ottla mirror check MIRROR` prints what the brokers would make of a handover.

use super::target::abbreviate;
use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, count};
use anyhow::{bail, ensure};
use clap::Args;
use ottla_admin::mirror::notices;
use ottla_types::mirror::{HandoverMode, HandoverReport, HandoverRequest, Intent};
use serde_json::json;

#[derive(Debug, Args)]
pub(super) struct DryRunArgs {
    /// Name of an existing mirror, whose handover is to be tried.
    #[arg(value_name = "MIRROR")]
    name: Option<String>,
    /// The handover to try.
    #[arg(long, default_value = "move", value_parser = Intent::ALL.map(Intent::name))]
    intent: String,
    /// Try a move with the same option of `promote`.
    #[arg(long)]
    fence_source: bool,
    /// Try a move with the same option of `promote`.
    #[arg(long)]
    accept_stopped: bool,
}

impl DryRunArgs {
    pub(super) async fn run(
        self,
        connect: &ConnectArgs,
        topics: Vec<String>,
        format: &OutputArgs,
    ) -> anyhow::Result<()> {
        let request = HandoverRequest {
            mode: HandoverMode::Check,
            intent: Intent::ALL.into_iter().find(|intent| intent.name() == self.intent),
            topics,
            fence_source: self.fence_source,
            accept_stopped: self.accept_stopped,
            ..HandoverRequest::default()
        };
        let name = self.name.unwrap_or_default();
        let admin = connect.admin().await?;
        let report = admin.hand_over(&name, &request).await?;
        let mut status = admin.mirror(&name).await?;
        if format.is_json() {
            output::json(&json!(report))?;
        } else {
            status.topics.retain(|topic| report.handover.topics.contains(&topic.name));
            let mut lines = lines(&report);
            if matches!(report.handover.intent, Intent::Drill | Intent::Failover) {
                lines.extend(super::stop::loss(&status, &report.handover));
            }
            let further: Vec<_> =
                notices(&status).into_iter().filter(|notice| !lines.contains(notice)).collect();
            lines.iter().chain(&further).try_for_each(|line| output::line(line))?;
        }
        ensure!(report.blockers.is_empty(), "found {}", count(report.blockers.len(), "blocker"));
        match (report.handover.intent, status.source_error) {
            (Intent::Move | Intent::Switch, Some(error)) => bail!("the check is incomplete: {error}"),
            _ => Ok(()),
        }
    }
}

fn lines(report: &HandoverReport) -> Vec<String> {
    let handover = &report.handover;
    let topics: Vec<_> = handover.topics.iter().cloned().collect();
    let mut lines = vec![format!("dry run of a {}", handover.intent.name())];
    for (label, names) in [("topics", &topics), ("groups", &handover.groups), ("queues", &handover.queues)] {
        if !names.is_empty() {
            lines.push(format!("{label}: {}", abbreviate(names)));
        }
    }
    lines.extend(report.blockers.iter().map(|blocker| format!("blocker: {blocker}")));
    lines.extend(report.waiting_for.iter().map(|reason| format!("waiting: {reason}")));
    lines.extend(report.warnings.iter().map(|warning| format!("warning: {warning}")));
    if matches!(handover.intent, Intent::Move | Intent::Switch) {
        lines.push("not checked: consumers that join no group, excluded groups, and what the mirror's login may not see".to_owned());
    }
    lines
}
