//! `ottla import` converts the manifests of another operator, without contacting Kubernetes.

mod files;
mod strimzi;

use crate::output::{self, count, note};
use anyhow::ensure;
use clap::{Args, Subcommand};
use std::path::PathBuf;

const EXAMPLES: &str = "\
Examples:
  ottla import strimzi -f manifests/ --cluster demo > ottla.yaml

The resources are printed to stdout, and every field that is not converted to stderr. The exit code is 1 if an
error left a resource out.";

#[derive(Debug, Args)]
pub(crate) struct ImportArgs {
    #[command(subcommand)]
    command: ImportCommand,
}

#[derive(Debug, Subcommand)]
enum ImportCommand {
    /// Convert Kafka, KafkaNodePool, KafkaTopic and KafkaUser to Cluster, Topic and User.
    #[command(after_help = EXAMPLES)]
    Strimzi {
        /// YAML or JSON files, directories with such files at any depth, or - for stdin.
        #[arg(short, long, required = true, num_args = 1.., value_name = "PATH")]
        filename: Vec<PathBuf>,
        /// Name of the Cluster. Defaults to the name of the Kafka, followed by -ottla.
        #[arg(long, value_name = "NAME", value_parser = strimzi::cluster_name)]
        cluster: Option<String>,
        /// Print only the Cluster, which takes over Strimzi's CAs and serves the KafkaTopics and KafkaUsers.
        #[arg(long)]
        keep_manifests: bool,
    },
}

pub(crate) fn run(args: ImportArgs) -> anyhow::Result<()> {
    let ImportCommand::Strimzi { filename, cluster, keep_manifests } = args.command;
    let mut manifests = files::read(&filename)?;
    let resources =
        strimzi::convert(&mut manifests, strimzi::Options { cluster: cluster.as_deref(), keep_manifests })?;
    for resource in &resources {
        let options = serde_saphyr::ser_options! { prefer_block_scalars: false };
        output::line("---")?;
        output::lines(serde_saphyr::to_string_with_options(resource, options)?.trim_end())?;
    }
    for manifest in &manifests {
        manifest.report().iter().for_each(|line| note!("{manifest}: {line}"));
    }
    strimzi::next_steps(&resources).for_each(|step| note!("note: {step}"));
    let failed = manifests.iter().filter(|manifest| manifest.has_failed()).count();
    ensure!(failed == 0, "{} could not be converted", count(failed, "resource"));
    ensure!(!resources.is_empty() || !keep_manifests, "--keep-manifests needs a Kafka in the input");
    ensure!(!resources.is_empty(), "the input has no Kafka, KafkaTopic or KafkaUser to convert");
    Ok(())
}
