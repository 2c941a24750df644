//! The commands of the init containers that broker pods have during a recovery.
//!
//! They run `ottla recover` on the pod's own volume, and have no access to the API server. The kubelet may
//! repeat an init container at any time, so a plan is executed at most once, and only on the volume for which
//! it was accepted.

use anyhow::{Context, ensure};
use ottla_metadata::recovery::report::{Outcome, Report, Source};
use ottla_operator_core::cluster::VolumeReport;
use ottla_operator_core::names;
use ottla_operator_core::objects::RecoveryTask;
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

/// The part of a report that fits into the status of a pod.
fn summarize(report: Report, broker: i32) -> anyhow::Result<VolumeReport> {
    let mut bytes = 0;
    let at_risk = report.without_copy.into_iter().chain(report.out_of_sync).take_while(|name| {
        bytes += name.len() + r#""","#.len();
        bytes <= MAX_TEXT_BYTES
    });
    let source = serde_json::to_value(report.source)?;
    Ok(VolumeReport {
        broker,
        cluster_id: report.cluster_id,
        source: source.as_str().filter(|_| report.source != Source::None).map(str::to_owned),
        generation: report.generation.try_into()?,
        metadata_epoch: report.metadata_epoch.try_into()?,
        metadata_offset: report.metadata_offset.try_into()?,
        logs: report.logs.try_into()?,
        partitions_without_copy: report.partitions_without_copy.try_into()?,
        partitions_out_of_sync: report.partitions_out_of_sync.try_into()?,
        partitions_at_risk: at_risk.collect(),
        error: None,
    })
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
        mut recover: impl FnMut(&[&str]) -> anyhow::Result<Report>,
    ) -> anyhow::Result<VolumeReport> {
        let mut report = VolumeReport { broker: self.node_id, ..VolumeReport::default() };
        match &self.task {
            RecoveryTask::Inspect { backup, .. } => match recover(&source(backup.as_deref())) {
                Ok(output) => report = summarize(output, self.node_id)?,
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
                if found.outcome != Outcome::AlreadyDone {
                    ensure!(
                        summarize(found, *broker)?.fingerprint() == *fingerprint,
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
    fn recover(&self, args: &[&str]) -> anyhow::Result<Report> {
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

    fn output(outcome: Outcome, metadata_offset: u64) -> Report {
        Report { outcome, metadata_offset, ..Report::default() }
    }

    /// Whether a plan for offset 7 of broker 1 is executed on this volume, or `None` if the container fails.
    fn executes(node_id: i32, outcome: Outcome, metadata_offset: u64) -> Option<bool> {
        let fingerprint = summarize(output(Outcome::Planned, 7), 1).unwrap().fingerprint();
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
        assert_eq!(executes(1, Outcome::Planned, 7), Some(true));
        assert_eq!(executes(0, Outcome::Planned, 7), Some(false));
        assert_eq!(executes(1, Outcome::AlreadyDone, 99), Some(false));
        assert_eq!(executes(1, Outcome::Planned, 6), None);
    }

    #[test]
    fn a_report_of_many_partitions_fits_in_a_termination_message() {
        for name in ["t-0".to_owned(), "t".repeat(255)] {
            let report =
                Report { without_copy: vec![name; 10_000], ..output(Outcome::Planned, i64::MAX as u64) };
            let report = summarize(report, 0).unwrap();
            assert!(!report.partitions_at_risk.is_empty());
            assert!(serde_json::to_vec(&report).unwrap().len() < 800);
        }
    }
}
