//! Command-line arguments and their environment variables.

use crate::recovery::PodTask;
use crate::release::{ApplyHook, Hook};
use clap::{Parser, Subcommand, ValueEnum};

/// The Kubernetes operator for Ottla.
#[derive(Debug, Clone, Parser)]
#[command(name = "ottla-operator", version, max_term_width = 110, args_conflicts_with_subcommands = true)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Option<Command>,
    #[command(flatten)]
    pub args: Args,
}

/// The commands of the chart's hook Jobs, and of the init containers of a recovery.
#[derive(Debug, Clone, Subcommand)]
pub enum Command {
    /// Apply the Cluster and the other resources of a Helm release's values.
    Apply(ApplyHook),
    /// Delete the Cluster and the other resources of a release that Helm is uninstalling.
    Remove(Hook),
    /// Inspect or recover the volume of a broker pod.
    #[command(hide = true)]
    RecoverVolume(PodTask),
    /// Wait until a recovery allows the pod's broker to start.
    #[command(hide = true)]
    AwaitRecovery(PodTask),
    /// Report the feature levels of this image as the termination message.
    #[command(hide = true)]
    FeatureLevels,
}

#[derive(Debug, Clone, clap::Args)]
pub struct Args {
    /// Comma-separated namespaces to watch. If empty, all namespaces are watched.
    #[arg(long, env = "OTTLA_OPERATOR_WATCH_NAMESPACES", value_delimiter = ',', default_value = "")]
    pub watch_namespaces: Vec<String>,
    /// Broker image of new Clusters that do not set `spec.image`.
    #[arg(long, env = "OTTLA_OPERATOR_BROKER_IMAGE")]
    pub broker_image: Option<String>,
    /// Comma-separated pull secrets of that image. They must exist in the namespace of each Cluster.
    #[arg(long, env = "OTTLA_OPERATOR_BROKER_PULL_SECRETS", value_delimiter = ',')]
    pub broker_pull_secrets: Vec<String>,
    /// Listen address of the metrics and health endpoints, or `none` to disable them.
    #[arg(long, env = "OTTLA_OPERATOR_HTTP", default_value = ":8080")]
    pub http: String,
    /// Directory with `tls.crt`, `tls.key` and `token`. Enables the webhook that reviews Helm rollbacks.
    #[arg(long, env = "OTTLA_OPERATOR_ROLLBACK_GUARD_CERTIFICATES")]
    pub rollback_guard_certificates: Option<std::path::PathBuf>,
    /// Listen address of that webhook.
    #[arg(long, env = "OTTLA_OPERATOR_ROLLBACK_GUARD_ADDRESS", default_value = ":10250")]
    pub rollback_guard_address: String,
    /// Format of the log on stderr.
    #[arg(long, env = "OTTLA_OPERATOR_LOG_FORMAT", value_enum, default_value_t = LogFormat::Text)]
    pub log_format: LogFormat,
    /// Log level (error, warn, info, debug, trace), or tracing filter directives.
    #[arg(long, env = "OTTLA_OPERATOR_LOG_LEVEL", default_value = "info")]
    pub log_level: String,
    /// Enable leader election, so that only one replica reconciles at a time.
    #[arg(
        long,
        env = "OTTLA_OPERATOR_LEADER_ELECT",
        default_value_t = true,
        action = clap::ArgAction::Set,
        num_args = 0..=1,
        default_missing_value = "true"
    )]
    pub leader_elect: bool,
    /// Name of the leader election Lease.
    #[arg(long, env = "OTTLA_OPERATOR_LEASE_NAME", default_value = "ottla-operator")]
    pub lease_name: String,
    /// Namespace of the leader election Lease.
    #[arg(long, env = "POD_NAMESPACE", default_value = "default")]
    pub lease_namespace: String,
    /// The Helm release in the Lease's namespace whose rollback Job is deleted if it cannot run.
    #[arg(long, env = "OTTLA_OPERATOR_RELEASE")]
    pub release: Option<String>,
    /// Identity of this replica in the Lease and in Events. Defaults to the host name.
    #[arg(long, env = "POD_NAME")]
    pub identity: Option<String>,
    /// Read Nodes and PersistentVolumes, to copy rack labels to pods and to detect lost nodes.
    #[arg(
        long,
        env = "OTTLA_OPERATOR_READ_NODES",
        default_value_t = false,
        action = clap::ArgAction::Set,
        num_args = 0..=1,
        default_missing_value = "true"
    )]
    pub read_nodes: bool,
    /// Serve Strimzi's KafkaTopics and KafkaUsers for the Clusters that have spec.strimzi.
    #[arg(long, env = "OTTLA_OPERATOR_STRIMZI", default_value_t = false, action = clap::ArgAction::Set, num_args = 0..=1, default_missing_value = "true")]
    pub strimzi: bool,
    /// Seconds between reconciliations of a healthy, unchanged Cluster.
    #[arg(long, env = "OTTLA_OPERATOR_RESYNC_SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=3600))]
    pub resync_seconds: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Human-readable lines of text.
    Text,
    /// One JSON object per line.
    Json,
}

impl Args {
    /// The namespaces to watch. An empty list means all namespaces.
    #[must_use]
    pub fn namespaces(&self) -> Vec<String> {
        let named = self.watch_namespaces.iter().map(|name| name.trim()).filter(|name| !name.is_empty());
        named.map(str::to_owned).collect()
    }

    /// The HTTP listen address, or `None` if the endpoints are disabled.
    #[must_use]
    pub fn http(&self) -> Option<&str> {
        Some(self.http.as_str()).filter(|at| *at != "none" && !at.is_empty())
    }

    /// The holder identity for the Lease. The process id distinguishes operators on the same host.
    #[must_use]
    pub fn identity(&self) -> String {
        let host = || std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
        let named = self.identity.clone().or_else(host).unwrap_or_default();
        format!("{}-{}", named.trim(), std::process::id())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_namespaces_are_watched_by_default() {
        let args = Cli::parse_from(["x", "--broker-image", "i"]).args;
        assert!(args.namespaces().is_empty() && args.leader_elect && !args.read_nodes);
        let line =
            ["x", "--broker-image", "i", "--watch-namespaces", "a, b,", "--http", "none", "--read-nodes"];
        let args = Cli::parse_from(line).args;
        assert_eq!(args.namespaces(), ["a", "b"]);
        assert_eq!(args.http(), None);
        assert!(args.read_nodes);
    }

    #[test]
    fn resources_are_applied_without_any_other_argument() {
        let cli = Cli::parse_from(["x", "apply", "--namespace", "a", "--configmap", "b"]);
        assert!(matches!(cli.command, Some(Command::Apply(_))));
    }
}
