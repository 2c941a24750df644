//! The commands of the init containers that broker pods have during a recovery.
//!
//! They run `ottla recover` on the pod's own volume, and have no access to the API server. The kubelet may
//! repeat an init container at any time, so a plan is executed at most once, and only on the volume for which
//! it was accepted.

use anyhow::{Context, ensure};
use ottla_operator_core::cluster::VolumeReport;
use ottla_operator_core::names;
use ottla_operator_core::objects::RecoveryTask;
use serde::Deserialize;
use std::io::Write;
use std::process::Command;
use std::time::Duration;
use tokio::net::TcpStream;

/// The kubelet copies this file into the pod's status. With many containers it keeps only about a kilobyte.
const TERMINATION_LOG: &str = "/dev/termination-log";
/// Bounds the error, or the partition names, in a report.
const MAX_TEXT_BYTES: usize = 400;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const CONNECT_INTERVAL: Duration = Duration::from_millis(200);

/// The arguments of both init containers.
#[derive(Debug, Clone, clap::Args)]
pub struct PodTask {
    /// The task that the operator has planned, as JSON.
    #[arg(long)]
    pub task: RecoveryTask,
    /// The broker's configuration file.
    #[arg(long)]
    pub config: String,
    /// The id of this pod's broker.
    #[arg(long, env = "OTTLA_NODE_ID")]
    pub node_id: i32,
}

/// The fields that the operator uses of the output of `ottla recover`.
#[derive(Debug, Default, Deserialize)]
struct Output {
    outcome: String,
    cluster_id: Option<String>,
    source: String,
    generation: i64,
    metadata_epoch: i64,
    metadata_offset: i64,
    logs: i64,
    partitions_without_copy: i64,
    partitions_out_of_sync: i64,
    without_copy: Vec<String>,
    out_of_sync: Vec<String>,
}

impl Output {
    fn into_report(self, broker: i32) -> VolumeReport {
        let mut bytes = 0;
        let at_risk = self.without_copy.into_iter().chain(self.out_of_sync).take_while(|name| {
            bytes += name.len() + r#""","#.len();
            bytes <= MAX_TEXT_BYTES
        });
        VolumeReport {
            broker,
            cluster_id: self.cluster_id,
            source: Some(self.source).filter(|source| source != "none"),
            generation: self.generation,
            metadata_epoch: self.metadata_epoch,
            metadata_offset: self.metadata_offset,
            logs: self.logs,
            partitions_without_copy: self.partitions_without_copy,
            partitions_out_of_sync: self.partitions_out_of_sync,
            partitions_at_risk: at_risk.collect(),
            error: None,
        }
    }
}

impl PodTask {
    /// Does this broker's part of the task, and writes a [`VolumeReport`] as the termination message.
    ///
    /// # Errors
    /// If a plan cannot be executed. The broker then does not start. A failed inspection is only reported.
    pub fn recover_volume(&self) -> anyhow::Result<()> {
        // The operator shows only the last line of a failed container, so the causes are joined.
        let report = self.perform(|args| self.recover(args)).map_err(|error| anyhow::anyhow!("{error:#}"))?;
        std::fs::write(TERMINATION_LOG, serde_json::to_vec(&report)?).context(TERMINATION_LOG)
    }

    /// Returns when this pod's broker may start.
    pub async fn await_recovery(&self) {
        match &self.task {
            RecoveryTask::Inspect { .. } => {
                tracing::info!(
                    "the broker stays stopped until a plan is accepted or spec.recovery is removed"
                );
                std::future::pending().await
            }
            RecoveryTask::NewQuorum { broker, address, .. } if *broker != self.node_id => {
                tracing::info!(address, "waiting for the recovered broker");
                let connect = || tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address));
                while !matches!(connect().await, Ok(Ok(_))) {
                    tokio::time::sleep(CONNECT_INTERVAL).await;
                }
            }
            _ => {}
        }
    }

    fn perform(
        &self,
        mut recover: impl FnMut(&[&str]) -> anyhow::Result<Output>,
    ) -> anyhow::Result<VolumeReport> {
        let mut report = VolumeReport { broker: self.node_id, ..VolumeReport::default() };
        match &self.task {
            RecoveryTask::Inspect { backup, .. } => match recover(&source(backup.as_deref())) {
                Ok(output) => report = output.into_report(self.node_id),
                Err(error) => {
                    let mut text = format!("{error:#}");
                    text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES));
                    report.error = Some(text);
                }
            },
            RecoveryTask::NewQuorum { plan, broker, fingerprint, backup, .. } if *broker == self.node_id => {
                let mut args = source(backup.as_deref());
                args.extend(["--once", plan]);
                let found = recover(&args)?;
                if found.outcome != "already-done" {
                    ensure!(
                        found.into_report(*broker).fingerprint() == *fingerprint,
                        "the volume has changed since {plan} was made; remove spec.recovery.acceptPlan to get a \
                         new plan"
                    );
                    args.push("--execute");
                    recover(&args)?;
                }
            }
            RecoveryTask::Rejoin { plan, broker } if *broker == self.node_id => {
                recover(&["--rejoin", "--once", plan, "--execute"])?;
            }
            _ => {}
        }
        Ok(report)
    }

    /// Runs `ottla recover`, and copies its whole output to the container's log.
    fn recover(&self, args: &[&str]) -> anyhow::Result<Output> {
        let mut command = Command::new(names::BINARY);
        command.args(["recover", "--config", &self.config, "-o", "json"]).args(args);
        let output = command.output().context(names::BINARY)?;
        std::io::stderr().write_all(&output.stderr)?;
        std::io::stderr().write_all(&output.stdout)?;
        let errors = String::from_utf8_lossy(&output.stderr);
        let cause = errors.lines().next_back().unwrap_or_default();
        ensure!(output.status.success(), "ottla recover failed ({}): {cause}", output.status);
        serde_json::from_slice(&output.stdout).context("unexpected output of ottla recover")
    }
}

fn source(backup: Option<&str>) -> Vec<&str> {
    backup.into_iter().flat_map(|file| ["--from-backup", file]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn output(outcome: &str, metadata_offset: i64) -> Output {
        Output { outcome: outcome.to_owned(), metadata_offset, ..Output::default() }
    }

    /// Whether a plan for offset 7 of broker 1 is executed on this volume, or `None` if the container fails.
    fn executes(node_id: i32, outcome: &str, metadata_offset: i64) -> Option<bool> {
        let fingerprint = output("planned", 7).into_report(1).fingerprint();
        let (plan, address) = ("p".to_owned(), String::new());
        let task = RecoveryTask::NewQuorum {
            plan,
            broker: 1,
            fingerprint,
            address,
            backup: None,
            has_other_logs: false,
        };
        let mut has_executed = false;
        let result = PodTask { task, config: String::new(), node_id }.perform(|args| {
            has_executed |= args.contains(&"--execute");
            Ok(output(outcome, metadata_offset))
        });
        (result.is_ok() || has_executed).then_some(has_executed)
    }

    #[test]
    fn a_plan_is_executed_once_and_only_on_the_inspected_volume() {
        assert_eq!(executes(1, "planned", 7), Some(true));
        assert_eq!(executes(0, "planned", 7), Some(false));
        assert_eq!(executes(1, "already-done", 99), Some(false));
        assert_eq!(executes(1, "planned", 6), None);
    }

    #[test]
    fn a_report_of_many_partitions_fits_in_a_termination_message() {
        for name in ["t-0".to_owned(), "t".repeat(255)] {
            let report =
                Output { without_copy: vec![name; 10_000], ..output("planned", i64::MAX) }.into_report(0);
            assert!(!report.partitions_at_risk.is_empty());
            assert!(serde_json::to_vec(&report).unwrap().len() < 800);
        }
    }
}
