//! `ottla mirror check` prints what a mirror would copy.

use super::config;
use super::dry_run::DryRunArgs;
use super::target::{abbreviate, pattern_list};
use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, Table, count, or_dash};
use crate::progress;
use anyhow::{Context, ensure};
use clap::Args;
use ottla_client::mirror::check::{self, Level, Report};
use ottla_client::mirror::{MirrorConfig, Patterns, Source};
use serde_json::{Value, json};
use std::path::PathBuf;

#[derive(Debug, Args)]
pub(super) struct CheckArgs {
    /// File with bootstrap.servers and the login of the source, and the other settings in docs/reference/mirrors.md.
    #[arg(long, value_name = "FILE", required_unless_present = "name", conflicts_with_all = ["name", "intent", "fence_source", "accept_stopped"])]
    mirror_config: Option<PathBuf>,
    #[command(flatten)]
    dry_run: DryRunArgs,
    /// Comma-separated regular expressions, each of which must match a whole name.
    #[arg(long, default_value = ".*", value_name = "PATTERNS", value_parser = pattern_list)]
    topics: String,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) async fn run(args: CheckArgs) -> anyhow::Result<()> {
    let Some(file) = &args.mirror_config else {
        return args.dry_run.run(&args.connect, Patterns::split(&args.topics), &args.output).await;
    };
    let properties = config::load(file)?;
    MirrorConfig::check_new(&properties).map_err(anyhow::Error::msg)?;
    let config = config::parse(&properties)?;
    let patterns = Patterns::new(&Patterns::split(&args.topics)).map_err(anyhow::Error::msg)?;
    let admin = args.connect.admin_with_quorum().await?;
    let source = Source::connect(&config).await.context("the source")?;
    let report = check::run(&admin, &source, &config, &patterns).await?;
    if args.output.is_json() { output::json(&to_json(&report)) } else { print(&report) }?;
    let blockers = report.findings.keys().filter(|(level, _)| *level == Level::Blocker).count();
    ensure!(blockers == 0, "found {}", count(blockers, "blocker"));
    Ok(())
}

fn label(level: Level) -> &'static str {
    match level {
        Level::Note => "note",
        Level::Warning => "warning",
        Level::Blocker => "blocker",
    }
}

fn to_json(report: &Report) -> Value {
    let topics = report.topics.iter().map(|topic| {
        json!({"name": topic.name, "partitions": topic.partitions, "replication_factor": topic.replication_factor,
            "offsets": topic.offsets, "bytes": topic.bytes, "settings": topic.settings})
    });
    let findings = report
        .findings
        .iter()
        .map(|((level, message), names)| json!({"level": label(*level), "message": message, "names": names}));
    json!({"source_cluster_id": report.source_cluster_id, "source_version": report.source_version,
        "source_brokers": report.source_brokers, "topics": topics.collect::<Value>(), "groups": report.groups,
        "acls": report.acls, "findings": findings.collect::<Value>()})
}

fn print(report: &Report) -> std::io::Result<()> {
    let Report { source_cluster_id, source_version, topics, groups, acls, .. } = report;
    let brokers = count(report.source_brokers, "broker");
    output::line(&format!("source: cluster {source_cluster_id}, {brokers}, {source_version}"))?;
    let mut table = Table::new(&["TOPIC", "PARTITIONS", "OFFSETS", "SIZE", "CLEANUP", "RETENTION-MS"]);
    for topic in topics {
        table.row(vec![
            topic.name.clone(),
            topic.partitions.to_string(),
            topic.offsets.to_string(),
            or_dash(topic.bytes.map(progress::bytes)),
            or_dash(topic.settings.get("cleanup.policy")),
            or_dash(topic.settings.get("retention.ms")),
        ]);
    }
    table.print()?;
    let bytes: Option<u64> = topics.iter().map(|topic| topic.bytes).sum();
    output::line(&format!(
        "selected: {} of {}, {} and {}; `-o json` lists them with all settings",
        count(topics.len(), "topic"),
        bytes.map_or("unknown size".to_owned(), progress::bytes),
        count(groups.len(), "group"),
        count(acls.len(), "ACL")
    ))?;
    report.findings.iter().try_for_each(|((level, message), names)| {
        output::line(format!("{}: {message}: {}", label(*level), abbreviate(names)).trim_end_matches(": "))
    })
}
