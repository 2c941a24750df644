//! `ottla cluster` inspects and administers brokers, the quorum and replica placement.

pub(super) mod backup;
mod balance_dirs;
mod control;
mod execution;
mod features;
pub(crate) mod health;
pub(crate) mod moves;
mod placement;
mod plans;
mod proposals;
mod tier;
mod upload;

use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, Table, note};
use crate::time;
use anyhow::Context;
use clap::{Args, Subcommand};
use ottla_admin::replication::AddingReplicas;
use ottla_client::{
    Admin, BrokerReport, ClientError, ClusterDescription, ClusterStatus, LogDir, MetadataState,
    TopicDescription,
};
use serde_json::json;

#[derive(Debug, Args)]
pub(crate) struct ClusterArgs {
    #[command(subcommand)]
    command: ClusterCommand,
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    /// Report problems and suggest next steps. Exits with 1 if there are any, or 3 if no broker is reachable.
    Health(health::HealthArgs),
    /// Show the brokers, the controller and a summary of partition health.
    Info {
        #[command(flatten)]
        connect: ConnectArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// List registered brokers with their state, version, replicas and restart permits.
    Brokers {
        #[command(flatten)]
        connect: ConnectArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Check whether a broker can restart safely. If not, list the reasons and exit with 1.
    CanRestart(control::CanRestartArgs),
    /// Request, renew or release a restart permit.
    Permit {
        #[command(subcommand)]
        command: control::PermitCommand,
    },
    /// Stop placing new replicas on brokers.
    Cordon {
        /// IDs of the brokers to cordon.
        #[arg(required = true, value_name = "BROKER")]
        brokers: Vec<i32>,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Resume placing new replicas on brokers.
    Uncordon {
        /// IDs of the brokers to uncordon.
        #[arg(required = true, value_name = "BROKER")]
        brokers: Vec<i32>,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Remove a broker permanently. The broker must be stopped, host no replicas and not be a voter.
    Unregister {
        /// ID of the broker to remove.
        #[arg(value_name = "BROKER")]
        broker: i32,
        /// Skip the safety checks. Records that exist only on this broker are lost.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Show the metadata quorum's leader, voters and observers with their lag.
    Quorum {
        #[command(flatten)]
        connect: ConnectArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Save the metadata (topics, settings, users, ACLs and quotas) for `ottla recover --from-backup`.
    Backup(backup::BackupArgs),
    /// Upload everything to the bucket now, so that a restore returns to the present.
    Upload(upload::UploadArgs),
    /// Read everything that a restore needs from the bucket, and fail if any of it is missing or damaged.
    VerifyBackup(upload::VerifyArgs),
    /// Show which offsets are on the disks, which are in the bucket, and the time to which a restore returns.
    Tiers(tier::TiersArgs),
    /// Restore a new, empty cluster from its bucket. Only prints the plan unless --execute is set.
    Restore(tier::RestoreArgs),
    /// Make a restored or recovered cluster the owner of its bucket, so that it uploads and deletes there.
    TakeOver(tier::TakeOverArgs),
    /// Show or change the levels of cluster features, such as transaction.version.
    Features(features::FeaturesArgs),
    /// Balance replicas and leaders with as few moves as possible. Only prints the plan unless --execute is
    /// set.
    Rebalance {
        /// Rebalance only this topic. Can be repeated.
        #[arg(short, long = "topic", value_name = "TOPIC")]
        topics: Vec<String>,
        #[command(flatten)]
        selection: proposals::ProposalArgs,
        #[command(flatten)]
        args: moves::MoveArgs,
    },
    /// Cordon brokers, move all their replicas and verify that they are empty. Only prints the plan unless
    /// --execute is set.
    Drain {
        /// IDs of the brokers to drain.
        #[arg(required = true, value_name = "BROKER")]
        brokers: Vec<i32>,
        #[command(flatten)]
        args: moves::MoveArgs,
    },
    /// List or cancel ongoing partition reassignments.
    Moves {
        /// Cancel all reassignments and move plans, and remove their throttles.
        #[arg(long)]
        cancel: bool,
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Show, pause, resume, limit or cancel the plans by which the controller moves replicas.
    Plans(plans::PlansArgs),
    /// Move leadership back to the preferred replicas.
    ElectLeaders {
        /// Elect leaders only for this topic. Can be repeated.
        #[arg(short, long = "topic", value_name = "TOPIC")]
        topics: Vec<String>,
        /// Elect any live replica for partitions without a leader. This can lose acknowledged records.
        #[arg(long)]
        unclean: bool,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Even out the number of replicas in the log directories of each broker.
    BalanceDirs(balance_dirs::BalanceDirsArgs),
    /// Show the state and disk usage of the brokers' log directories.
    Dirs {
        /// Show only these brokers (comma-separated).
        #[arg(long, value_name = "ID", value_delimiter = ',')]
        broker: Vec<i32>,
        #[command(flatten)]
        connect: ConnectArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
}

pub(crate) async fn run(args: ClusterArgs) -> anyhow::Result<()> {
    match args.command {
        ClusterCommand::Health(args) => health::run(args).await,
        ClusterCommand::Info { connect, output } => {
            info(&Admin::new(connect.connect().await?), &output).await
        }
        ClusterCommand::Brokers { connect, output } => {
            control::brokers(&connect.admin_with_quorum().await?, &output).await
        }
        ClusterCommand::Backup(args) => backup::run(args).await,
        ClusterCommand::Upload(args) => upload::upload(args).await,
        ClusterCommand::VerifyBackup(args) => upload::verify(args).await,
        ClusterCommand::Tiers(args) => tier::tiers(args).await,
        ClusterCommand::Restore(args) => tier::restore(args).await,
        ClusterCommand::TakeOver(args) => tier::take_over(args).await,
        ClusterCommand::CanRestart(args) => control::can_restart(args).await,
        ClusterCommand::Permit { command } => control::permit(command).await,
        ClusterCommand::Cordon { brokers, connect } => control::cordon(&brokers, true, &connect).await,
        ClusterCommand::Uncordon { brokers, connect } => control::cordon(&brokers, false, &connect).await,
        ClusterCommand::Unregister { broker, force, connect } => {
            control::unregister(broker, force, &connect).await
        }
        ClusterCommand::Quorum { connect, output } => quorum(&connect.admin().await?, &output).await,
        ClusterCommand::Features(args) => features::run(args).await,
        ClusterCommand::Rebalance { topics, selection, args } => {
            proposals::rebalance(topics, selection, args).await
        }
        ClusterCommand::Drain { brokers, args } => moves::drain(brokers, args).await,
        ClusterCommand::Moves { cancel, output, connect } => moves::moves(cancel, output, connect).await,
        ClusterCommand::Plans(args) => plans::run(args).await,
        ClusterCommand::ElectLeaders { topics, unclean, connect } => {
            moves::elect_leaders(topics, unclean, connect).await
        }
        ClusterCommand::BalanceDirs(args) => balance_dirs::run(args).await,
        ClusterCommand::Dirs { broker, connect, output } => {
            dirs(&connect.admin().await?, broker, &output).await
        }
    }
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct PartitionTotals {
    topics: usize,
    partitions: usize,
    replicas: usize,
    under_replicated: usize,
    without_leader: usize,
}

impl PartitionTotals {
    fn of(topics: &[TopicDescription], adding: &AddingReplicas) -> Self {
        let mut health = Self { topics: topics.len(), ..Self::default() };
        health.under_replicated = topics.iter().map(|topic| adding.count_under_replicated(topic)).sum();
        for partition in topics.iter().flat_map(|topic| &topic.partitions) {
            health.partitions += 1;
            health.replicas += partition.replicas.len();
            health.without_leader += usize::from(partition.leader < 0);
        }
        health
    }
}

async fn info(admin: &Admin, output: &OutputArgs) -> anyhow::Result<()> {
    let mut cluster = admin.describe_cluster().await?;
    let topics = admin.list_topics().await?;
    let health = PartitionTotals::of(&topics, &AddingReplicas::read(admin, &topics).await);
    let leads = |id: i32| {
        topics.iter().flat_map(|topic| &topic.partitions).filter(|partition| partition.leader == id).count()
    };
    let holds = |id: i32| {
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        partitions.filter(|partition| partition.replicas.contains(&id)).count()
    };
    let status = current_status(admin).await?;
    cluster.controller = status.as_ref().map_or(cluster.controller, |status| status.controller);
    let mut fenced = status.map(|status| status.brokers);
    if let Some(registered) = &mut fenced {
        registered.retain(|broker| cluster.brokers.iter().all(|live| live.id != broker.id));
    }
    if output.is_json() {
        let mut value = as_json(&cluster, &health);
        value["fenced_brokers"] =
            json!(fenced.map(|brokers| Vec::from_iter(brokers.iter().map(|broker| broker.id))));
        return Ok(output::json(&value)?);
    }
    output::line(&format!("Cluster     {}", cluster.cluster_id))?;
    output::line(&format!("Controller  broker {}", cluster.controller))?;
    output::line(&format!(
        "Partitions  {} in {} ({} under-replicated, {} without leader)",
        health.partitions,
        output::count(health.topics, "topic"),
        health.under_replicated,
        health.without_leader
    ))?;
    output::line("")?;
    let mut table = Table::new(&["BROKER", "ADDRESS", "RACK", "LEADERS", "REPLICAS", "STATE"]);
    let live = cluster
        .brokers
        .into_iter()
        .map(|broker| (broker.id, format!("{}:{}", broker.host, broker.port), broker.rack, "active"));
    for (id, address, rack, state) in live
        .chain(fenced.into_iter().flatten().map(|broker| (broker.id, broker.address, broker.rack, "fenced")))
    {
        let rack = rack.unwrap_or_else(|| "-".to_owned());
        table.row(vec![
            id.to_string(),
            address,
            rack,
            leads(id).to_string(),
            holds(id).to_string(),
            state.to_owned(),
        ]);
    }
    Ok(table.print()?)
}

/// Kafka's metadata omits fenced brokers, which only a controller of Ottla can name.
async fn current_status(admin: &Admin) -> anyhow::Result<Option<ClusterStatus>> {
    match admin.if_offered(admin.check_metadata()).await? {
        Some(MetadataState::Current) => Ok(Some(admin.cluster_status().await?)),
        Some(MetadataState::NoQuorum(reason) | MetadataState::Unconfirmed(reason)) => {
            anyhow::bail!("the metadata is stale: {reason}")
        }
        None => {
            note!(
                "note: any fenced brokers are left out, because that needs Ottla and Describe on the cluster"
            );
            Ok(None)
        }
    }
}

fn as_json(cluster: &ClusterDescription, health: &PartitionTotals) -> serde_json::Value {
    let brokers: Vec<_> = cluster
        .brokers
        .iter()
        .map(|broker| json!({"id": broker.id, "host": broker.host, "port": broker.port, "rack": broker.rack}))
        .collect();
    json!({
        "cluster_id": cluster.cluster_id,
        "controller": cluster.controller,
        "brokers": brokers,
        "topics": health.topics,
        "partitions": health.partitions,
        "under_replicated_partitions": health.under_replicated,
        "partitions_without_leader": health.without_leader,
    })
}

async fn quorum(admin: &Admin, output: &OutputArgs) -> anyhow::Result<()> {
    let quorum = admin.describe_quorum().await?;
    let replicas = quorum.voters.iter().map(|voter| (voter, "voter"));
    let replicas: Vec<_> = replicas.chain(quorum.observers.iter().map(|other| (other, "observer"))).collect();
    if output.is_json() {
        let list: Vec<_> = replicas
            .iter()
            .map(|(replica, role)| {
                json!({"broker": replica.broker, "role": role, "directory": replica.directory.to_string(),
                    "log_end_offset": replica.log_end_offset, "last_caught_up": replica.last_caught_up})
            })
            .collect();
        return Ok(output::json(&json!({"leader": quorum.leader, "leader_epoch": quorum.leader_epoch,
            "high_watermark": quorum.high_watermark, "replicas": list}))?);
    }
    output::line(&format!("Leader          broker {} (epoch {})", quorum.leader, quorum.leader_epoch))?;
    output::line(&format!("High watermark  {}", quorum.high_watermark))?;
    output::line("")?;
    let mut table = Table::new(&["BROKER", "ROLE", "LOG END", "LAG", "CAUGHT UP", "DIRECTORY"]);
    for (replica, role) in replicas {
        let known = replica.log_end_offset >= 0;
        let lag = (quorum.high_watermark - replica.log_end_offset).max(0);
        let caught_up =
            if replica.last_caught_up > 0 { time::format(replica.last_caught_up) } else { "-".to_owned() };
        table.row(vec![
            replica.broker.to_string(),
            role.to_owned(),
            if known { replica.log_end_offset.to_string() } else { "-".to_owned() },
            if known { lag.to_string() } else { "-".to_owned() },
            caught_up,
            if replica.directory.is_zero() { "-".to_owned() } else { replica.directory.to_string() },
        ]);
    }
    Ok(table.print()?)
}

const HUNG: &str = "hung";

fn state_of(dir: &LogDir, report: &Result<Option<BrokerReport>, ClientError>) -> String {
    let state = match report {
        _ if !dir.error.is_none() => return dir.error.to_string(),
        Ok(Some(report)) if report.offline_directories.iter().any(|(path, _)| *path == dir.path) => HUNG,
        Ok(Some(report)) if report.full_directories.contains(&dir.path) => "full",
        // Apache Kafka has no state beyond the error.
        Ok(_) => "ok",
        Err(_) => "unknown",
    };
    state.to_owned()
}

async fn dirs(admin: &Admin, requested: Vec<i32>, output: &OutputArgs) -> anyhow::Result<()> {
    if !requested.is_empty() {
        return print_dirs(admin, &requested, output).await;
    }
    let live = admin.client().broker_ids().await?;
    print_dirs(admin, &live, output).await?;
    if let Some(status) = current_status(admin).await? {
        let registered = status.brokers.into_iter().map(|broker| broker.id);
        let fenced: Vec<_> = registered.filter(|id| !live.contains(id)).collect();
        anyhow::ensure!(fenced.is_empty(), "the list lacks the fenced broker {}", output::ids(&fenced));
    }
    Ok(())
}

async fn print_dirs(admin: &Admin, brokers: &[i32], output: &OutputArgs) -> anyhow::Result<()> {
    let mut table = Table::new(&["BROKER", "DIRECTORY", "STATE", "REPLICAS", "BYTES", "FREE"]);
    let (mut found, mut failure) = (Vec::new(), None);
    for &broker in brokers {
        let report = admin.if_offered(admin.broker_report(broker)).await;
        for dir in admin.describe_log_dirs(broker, None).await? {
            let bytes: i64 = dir.replicas.iter().map(|replica| replica.bytes).sum();
            let size = |bytes: i64| u64::try_from(bytes).map_or("-".to_owned(), crate::progress::bytes);
            let state = state_of(&dir, &report);
            // A broker leaves out the logs of a failed disk, and those that wait for a hung one.
            let is_counted = dir.error.is_none() && state != HUNG;
            let replicas: Vec<_> = dir
                .replicas
                .iter()
                .map(|replica| {
                    json!({"topic": replica.topic, "partition": replica.partition, "bytes": replica.bytes,
                        "lag": replica.lag, "is_future": replica.is_future})
                })
                .collect();
            found.push(json!({"broker": broker, "directory": dir.path, "state": state,
                "bytes": is_counted.then_some(bytes),
                "usable_bytes": dir.usable_bytes, "total_bytes": dir.total_bytes, "replicas": replicas}));
            let counted = |text: String| output::or_dash(is_counted.then_some(text));
            table.row(vec![
                broker.to_string(),
                dir.path,
                state.clone(),
                counted(dir.replicas.len().to_string()),
                counted(size(bytes)),
                size(dir.usable_bytes),
            ]);
        }
        failure = failure.or(report.err());
    }
    if output.is_json() {
        output::json(&found.into())?;
    } else {
        table.print()?;
    }
    failure.map_or(Ok(()), Err).context("the state of some directories is unknown")
}
