//! `ottla cluster brokers`, `can-restart`, `permit`, `cordon`, `uncordon` and `unregister`.

use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, Table, note};
use anyhow::bail;
use clap::{Args, Subcommand, ValueEnum};
use ottla_client::{
    Admin, BrokerStatus, ClusterStatus, PermitDecision, PermitRequest, Reasons, SingleReplicaPolicy,
};
use serde_json::json;
use std::time::{Duration, Instant};

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// The policy for partitions whose only replica is on the restarting broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum SingleReplicaArg {
    /// Restart anyway; the partitions are offline until the broker returns.
    Allow,
    /// Do not allow the restart.
    Refuse,
    /// Reassign the partitions to other brokers first.
    MoveAway,
}

impl From<SingleReplicaArg> for SingleReplicaPolicy {
    fn from(rule: SingleReplicaArg) -> Self {
        match rule {
            SingleReplicaArg::Allow => SingleReplicaPolicy::Allow,
            SingleReplicaArg::Refuse => SingleReplicaPolicy::Refuse,
            SingleReplicaArg::MoveAway => SingleReplicaPolicy::MoveAway,
        }
    }
}

#[derive(Debug, Args)]
pub(super) struct CanRestartArgs {
    /// ID of the broker to check.
    #[arg(value_name = "BROKER")]
    broker: i32,
    /// Policy for partitions whose only replica is on this broker [default: the cluster's setting].
    #[arg(long, value_enum, value_name = "RULE")]
    single_replica: Option<SingleReplicaArg>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Subcommand)]
pub(super) enum PermitCommand {
    /// Request or renew a restart permit. Exits with 1 if the permit is refused.
    Ask {
        /// ID of the broker to restart.
        #[arg(value_name = "BROKER")]
        broker: i32,
        /// Require this broker epoch, as shown by `ottla cluster brokers` [default: any].
        #[arg(long, value_name = "EPOCH")]
        epoch: Option<i64>,
        /// Time until the permit expires, unless the broker returns earlier, in seconds or with a unit.
        #[arg(long = "for", default_value = "300s", value_name = "DURATION", value_parser = permit_seconds)]
        seconds: i64,
        /// Time to keep retrying while the permit is refused, in seconds or with a unit.
        #[arg(long, default_value = "0s", value_name = "DURATION", value_parser = crate::args::seconds)]
        wait: Duration,
        /// Grant the permit even if partitions or the quorum lose availability. Never overrides another
        /// broker's permit.
        #[arg(long)]
        force: bool,
        /// Policy for partitions whose only replica is on this broker [default: the cluster's setting].
        #[arg(long, value_enum, value_name = "RULE")]
        single_replica: Option<SingleReplicaArg>,
        /// Reason to show in `ottla cluster brokers`.
        #[arg(long, default_value = "ottla cluster permit", value_name = "TEXT")]
        reason: String,
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Allow all brokers to stop at the same time, for a full cluster shutdown.
    All {
        /// Time until the permits expire, in seconds or with a unit.
        #[arg(long = "for", default_value = "300s", value_name = "DURATION", value_parser = permit_seconds)]
        seconds: i64,
        /// Reason to show in `ottla cluster brokers`.
        #[arg(long, default_value = "ottla cluster permit all", value_name = "TEXT")]
        reason: String,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Release a permit without restarting the broker.
    Release {
        /// ID of the broker that holds the permit.
        #[arg(value_name = "BROKER")]
        broker: i32,
        /// Epoch of the permit, as shown by `ottla cluster brokers`.
        #[arg(value_name = "EPOCH")]
        epoch: i64,
        #[command(flatten)]
        connect: ConnectArgs,
    },
}

fn permit_seconds(text: &str) -> Result<i64, String> {
    match crate::args::whole_seconds(text)? {
        seconds @ 1..=86_400 => Ok(seconds.into()),
        _ => Err("must be between 1s and 24h".to_owned()),
    }
}

pub(super) async fn brokers(admin: &Admin, output: &OutputArgs) -> anyhow::Result<()> {
    let status = admin.cluster_status().await?;
    if output.is_json() {
        return Ok(output::json(&serde_json::to_value(&status)?)?);
    }
    let headings =
        ["BROKER", "STATE", "VERSION", "RACK", "EPOCH", "VOTER", "REPLICAS", "IN SYNC", "LEADERS", "PERMIT"];
    let mut table = Table::new(&headings);
    for broker in status.brokers.iter().chain(&status.controllers) {
        table.row(vec![
            broker.id.to_string(),
            state(broker, &status),
            if broker.version.is_empty() { "-".to_owned() } else { broker.version.clone() },
            broker.rack.clone().unwrap_or_else(|| "-".to_owned()),
            broker.epoch.to_string(),
            if broker.voter { "yes" } else { "no" }.to_owned(),
            broker.replicas.to_string(),
            broker.in_sync.to_string(),
            broker.leaders.to_string(),
            permit_of(broker),
        ]);
    }
    table.print()?;
    print_summary(&status)
}

fn state(broker: &BrokerStatus, cluster: &ClusterStatus) -> String {
    let mut words = vec![match (broker.fenced, broker.stopping) {
        (true, _) => "fenced",
        (false, true) => "stopping",
        (false, false) => "active",
    }];
    words.extend(broker.cordoned.then_some("cordoned"));
    words.extend(cluster.controllers.iter().any(|node| node.id == broker.id).then_some("quorum-only"));
    words.extend((broker.id == cluster.controller).then_some("controller"));
    words.join(",")
}

fn permit_of(broker: &BrokerStatus) -> String {
    broker.permit.as_ref().map_or("-".to_owned(), |permit| {
        let forced = if permit.forced { ", FORCED" } else { "" };
        format!("{} for {} s{forced} ({})", permit.epoch, permit.expires_in_ms / 1000, permit.reason)
    })
}

fn print_summary(status: &ClusterStatus) -> anyhow::Result<()> {
    let counts = status.partitions;
    output::line("")?;
    output::line(&format!(
        "{}: {} offline, {} under-replicated, {} below min.insync.replicas, {} moving",
        output::count(counts.total, "partition"),
        counts.offline,
        counts.under_replicated,
        counts.under_min_isr,
        counts.reassigning
    ))?;
    if !status.unregistered_holders.is_empty() {
        let ids = output::ids(&status.unregistered_holders);
        output::line(&format!("brokers {ids} hold replicas and are not registered"))?;
    }
    Ok(())
}

pub(super) async fn can_restart(args: CanRestartArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin_with_quorum().await?;
    let ask = PermitRequest {
        broker: args.broker,
        broker_epoch: None,
        duration_ms: 1,
        force: false,
        dry_run: true,
        reason: String::new(),
        single_replica: args.single_replica.map(Into::into),
    };
    let permit = admin.ask_permit(ask).await?;
    let refused = show(args.broker, &permit, &args.output)?;
    if refused > 0 {
        bail!("broker {} may not restart now: {}", args.broker, output::count(refused, "reason"));
    }
    warn_of_lost_credentials(&admin, args.broker).await;
    Ok(())
}

/// These are no reason for a refusal, because a restart with corrected settings may be the remedy.
async fn warn_of_lost_credentials(admin: &Admin, broker: i32) {
    let unchecked = format!("warning: the certificates and signing keys of broker {broker} were not checked");
    let report = match tokio::time::timeout(REPORT_TIMEOUT, admin.registered_broker_report(broker)).await {
        Ok(Ok(report)) => report,
        Ok(Err(error)) => return note!("{unchecked}: {error}"),
        Err(_) => return note!("{unchecked}: no response within {REPORT_TIMEOUT:?}"),
    };
    for (listener, cause) in &report.tls_problems {
        note!("warning: broker {broker} may not start again with the files of listener {listener}: {cause}");
    }
    for listener in &report.listeners_with_stale_signing_keys {
        note!(
            "warning: after a restart, listener {listener} refuses all tokens until the identity provider responds"
        );
    }
}

pub(super) async fn permit(command: PermitCommand) -> anyhow::Result<()> {
    match command {
        PermitCommand::All { seconds, reason, connect } => {
            Admin::new(connect.connect().await?).permit_all(seconds * 1000, &reason).await?;
            Ok(output::line(&format!("every broker may stop within the next {seconds} s"))?)
        }
        PermitCommand::Release { broker, epoch, connect } => {
            Admin::new(connect.connect().await?).release_permit(broker, epoch).await?;
            Ok(output::line(&format!("released permit {epoch} of broker {broker}"))?)
        }
        PermitCommand::Ask {
            broker,
            epoch,
            seconds,
            wait,
            force,
            single_replica,
            reason,
            output,
            connect,
        } => {
            let ask = PermitRequest {
                broker,
                broker_epoch: epoch,
                duration_ms: seconds * 1000,
                force,
                dry_run: false,
                reason,
                single_replica: single_replica.map(Into::into),
            };
            let admin = Admin::new(connect.connect().await?);
            let permit = request_with_retries(&admin, ask, wait).await?;
            match show(broker, &permit, &output)? {
                0 => {
                    warn_of_lost_credentials(&admin, broker).await;
                    Ok(())
                }
                refused => {
                    bail!("restart permit refused for broker {broker}: {}", output::count(refused, "reason"))
                }
            }
        }
    }
}

async fn request_with_retries(
    admin: &Admin,
    ask: PermitRequest,
    wait: Duration,
) -> anyhow::Result<PermitDecision> {
    let deadline = Instant::now() + wait;
    let mut reported = false;
    loop {
        let permit = admin.ask_permit(ask.clone()).await?;
        let PermitDecision::Refused(reasons) = &permit else { return Ok(permit) };
        if Instant::now() >= deadline {
            return Ok(permit);
        }
        if !reported && let Some(first) = reasons.named.first() {
            note!("waiting: {}", first.message);
            reported = true;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Prints the controller's decision and returns the number of reasons for a refusal.
fn show(broker: i32, permit: &PermitDecision, output: &OutputArgs) -> anyhow::Result<usize> {
    let refused = match permit {
        PermitDecision::Refused(reasons) => reasons.total,
        _ => 0,
    };
    if output.is_json() {
        output::json(&json!({"broker": broker, "may_restart": refused == 0, "answer": permit}))?;
        return Ok(refused);
    }
    match permit {
        PermitDecision::Granted { epoch: 0, .. } => output::line(&format!("broker {broker} may restart"))?,
        PermitDecision::Granted { epoch, expires_in_ms, overridden } => {
            if overridden.total > 0 {
                note!("FORCED despite {}:", output::count(overridden.total, "reason"));
                reasons(overridden)?;
            }
            output::line(&format!("broker {broker} has permit {epoch} for {} s", expires_in_ms / 1000))?;
        }
        PermitDecision::Held { epoch, expires_in_ms } => {
            output::line(&format!("broker {broker} holds permit {epoch} for {} s", expires_in_ms / 1000))?;
        }
        PermitDecision::NotNeeded {} => {
            output::line(&format!(
                "broker {broker} needs no permit: it hosts no replicas and is not a voter"
            ))?;
        }
        PermitDecision::Refused(why) => reasons(why)?,
    }
    Ok(refused)
}

fn reasons(reasons: &Reasons) -> anyhow::Result<()> {
    for reason in &reasons.named {
        output::line(&format!("  {}", reason.message))?;
    }
    let more = reasons.total.saturating_sub(reasons.named.len());
    if more > 0 {
        output::line(&format!("  and {more} more"))?;
    }
    Ok(())
}

pub(super) async fn cordon(brokers: &[i32], cordoned: bool, connect: &ConnectArgs) -> anyhow::Result<()> {
    let admin = Admin::confirmed(connect.connect().await?).await?;
    for &broker in brokers {
        admin.cordon(broker, cordoned).await?;
        let what = if cordoned { "cordoned" } else { "uncordoned" };
        output::line(&format!("broker {broker} {what}"))?;
    }
    Ok(())
}

pub(super) async fn unregister(broker: i32, force: bool, connect: &ConnectArgs) -> anyhow::Result<()> {
    let admin = Admin::confirmed(connect.connect().await?).await?;
    if force {
        note!("FORCED: abandoning all replicas on broker {broker}");
        admin.force_unregister(broker).await?;
    } else {
        admin.unregister(broker).await?;
    }
    Ok(output::line(&format!("broker {broker} unregistered"))?)
}
