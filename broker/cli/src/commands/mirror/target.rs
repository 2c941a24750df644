//! The arguments that name a mirror and some of its topics.

use crate::args::{ConnectArgs, OutputArgs};
use crate::output::note;
use anyhow::ensure;
use clap::{Arg, Args};
pub(super) use ottla_admin::mirror::partitions;
pub(super) use ottla_admin::text::abbreviate;
use ottla_client::mirror::{Altered, MirrorAction, MirrorStatus, Patterns};
use ottla_client::{Admin, ClientError};
use ottla_types::mirror::{HandoverReport, HandoverRequest};

#[derive(Debug, Args)]
pub(super) struct Target {
    /// Name of the mirror.
    #[arg(value_name = "MIRROR")]
    pub(super) name: String,
    #[command(flatten)]
    pub(super) output: OutputArgs,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
}

impl Target {
    /// Connects to a broker whose metadata is current.
    pub(super) async fn admin(&self) -> Result<Admin, ClientError> {
        Admin::confirmed(self.connect.connect().await?).await
    }

    /// Applies `action`, and prints its warnings.
    pub(super) async fn alter(
        &self,
        action: MirrorAction,
        consent: Option<String>,
    ) -> Result<Altered, ClientError> {
        let altered = self.admin().await?.alter_mirror_with_consent(&self.name, action, consent).await?;
        altered.warnings.iter().for_each(|warning| note!("warning: {warning}"));
        Ok(altered)
    }

    /// Submits `request`, prints the warnings that `shown` lacks, and fails at a blocker.
    pub(super) async fn hand_over(
        &self,
        admin: &Admin,
        request: &HandoverRequest,
        shown: &mut Altered,
    ) -> anyhow::Result<HandoverReport> {
        let report = admin.hand_over(&self.name, request).await?;
        for warning in &report.warnings {
            if !shown.warnings.contains(warning) {
                note!("warning: {warning}");
                shown.warnings.push(warning.clone());
            }
        }
        ensure!(report.blockers.is_empty(), report.blockers.join("\n"));
        shown.topics = report.handover.topics.iter().cloned().collect();
        Ok(report)
    }
}

#[derive(Debug, Args)]
pub(super) struct Selection {
    /// Comma-separated names, or regular expressions that match a whole name. The default is all topics.
    #[arg(long, value_name = "PATTERNS", value_parser = pattern_list)]
    topics: Vec<String>,
    #[command(flatten)]
    pub(super) target: Target,
}

/// Changes `--topics` for a command that cannot be undone.
pub(super) fn required(topics: Arg) -> Arg {
    topics.required(true).help("Comma-separated names, or regular expressions that match a whole name")
}

pub(super) fn pattern_list(text: &str) -> Result<String, String> {
    let patterns = Patterns::split(text);
    if patterns.is_empty() {
        return Err("must not be empty; '.*' matches every name".to_owned());
    }
    Patterns::new(&patterns).map(|_| text.to_owned())
}

impl Selection {
    /// The patterns on the command line, if any.
    pub(super) fn given(&self) -> Vec<String> {
        self.topics.iter().flat_map(|list| Patterns::split(list)).collect()
    }

    pub(super) fn patterns(&self) -> Vec<String> {
        if self.topics.is_empty() { vec![".*".to_owned()] } else { self.given() }
    }

    /// Describes the mirror with only the selected topics. Each given pattern must match one, because a typing error
    /// would otherwise separate topics that belong together.
    pub(super) async fn status(&self, admin: &Admin) -> anyhow::Result<MirrorStatus> {
        let mut status = admin.mirror(&self.target.name).await?;
        for pattern in self.given() {
            let compiled = Patterns::new(std::slice::from_ref(&pattern)).map_err(anyhow::Error::msg)?;
            ensure!(
                status.topics.iter().any(|topic| compiled.matches(&topic.name)),
                "mirror {}: no topic matches {pattern} (UNKNOWN_TOPIC_OR_PARTITION)",
                status.name
            );
        }
        let patterns = Patterns::new(&self.patterns()).map_err(anyhow::Error::msg)?;
        status.topics.retain(|topic| patterns.matches(&topic.name));
        Ok(status)
    }
}

pub(super) fn topic_names(status: &MirrorStatus) -> Vec<String> {
    status.topics.iter().map(|topic| topic.name.clone()).collect()
}
