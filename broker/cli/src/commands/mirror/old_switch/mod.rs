//! The steps of a switch before and after the promotion, for the brokers of 0.4.0, which leave them to their caller.
//!
//! Everything that can be refused precedes the fence. The progress is read from both clusters, and not stored.

mod consumers;

use super::config;
use super::target::{abbreviate, partitions, topic_names};
use crate::args::ConnectArgs;
use crate::output::note;
use anyhow::{Context, bail, ensure};
use ottla_client::Admin;
use ottla_client::mirror::{
    ExistingTopics, MirrorAction, MirrorConfig, MirrorState, MirrorStatus, Properties, Source, TopicOrigin,
};
use ottla_types::mirror::settings::RETENTION;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

/// Several rounds of copying offsets, or of replicating metadata, fit into this time.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct Reversal<'a> {
    admin: &'a Admin,
    source: &'a Source,
    /// The name of the source's mirror of this cluster.
    opposite: String,
    config: MirrorConfig,
    /// The topics that the source does not mirror yet.
    pub(super) pending: Vec<String>,
}

impl<'a> Reversal<'a> {
    /// Checks the preconditions. Creating the opposite mirror proves that the source can reach this cluster.
    pub(super) async fn prepare(
        admin: &'a Admin,
        source: &'a Source,
        status: &MirrorStatus,
        connect: &ConnectArgs,
        file: Option<&Path>,
    ) -> anyhow::Result<Self> {
        ensure!(
            source.has_mirrors().await?,
            "--reverse needs an Ottla source with ottla.metadata.version 5; use --fence-source instead"
        );
        let cluster_id = admin.describe_cluster().await?.cluster_id;
        let mut mirrors = source.admin().mirrors().await?;
        mirrors.retain(|mirror| mirror.source_cluster_id == cluster_id);
        let mut pending = topic_names(status);
        pending.retain(|topic| !mirrors.iter().any(|mirror| is_mirroring(mirror, topic)));
        let existing = mirrors.iter().find(|mirror| mirror.name == status.name).or(mirrors.first());
        let opposite = existing.unwrap_or(status).name.clone();
        let reversal = Self { admin, source, opposite, config: config::filters(status)?, pending };
        reversal.check_direction(&cluster_id).await?;
        if let Some(topic) =
            status.topics.iter().find(|it| it.has_failed_over && reversal.pending.contains(&it.name))
        {
            bail!(
                "stopped without a promotion: {}; end its drill here, or fail back at the source",
                topic.name
            );
        }
        reversal.check_late_writes(status)?;
        reversal.check_backlogs(status).await?;
        if let Some(mirror) = existing {
            ensure!(!mirror.is_paused, "mirror {} at the source is paused; resume it first", mirror.name);
            reversal.check_selection(&config::filters(mirror)?)?;
        } else {
            let settings = config::opposite(status, connect, file, &cluster_id)?;
            reversal
                .create(settings)
                .await
                .context("cannot create the opposite mirror (see --reverse-config)")?;
        }
        Ok(reversal)
    }

    /// After a failover in the other direction, a fence would stop the cluster that is in use.
    async fn check_direction(&self, cluster_id: &str) -> anyhow::Result<()> {
        let ours = self.admin.topic_origins().await?;
        let topics = [self.admin.list_topics().await?, self.source.admin().list_topics().await?].concat();
        let ids: BTreeSet<_> = topics.iter().map(|topic| topic.id).collect();
        // Generations begin again when a cluster deletes its copy, and copies the topic anew.
        let is_current = |it: &TopicOrigin| ids.contains(&it.source_topic_id);
        for theirs in self.source.origins().await?.into_iter().filter(is_current) {
            let is_newer = ours
                .iter()
                .any(|it| it.name == theirs.name && (it.generation < theirs.generation || !is_current(it)));
            ensure!(
                !(is_newer && theirs.source_cluster_id == cluster_id && self.pending.contains(&theirs.name)),
                "the source has taken over topic {} since it was promoted here; mirror it first",
                theirs.name
            );
        }
        Ok(())
    }

    /// The opposite mirror would have to discard what the source received after an earlier promotion.
    fn check_late_writes(&self, status: &MirrorStatus) -> anyhow::Result<()> {
        let mut late = partitions(status).filter(|(_, it)| it.stop_offset.is_some() && it.lag() > Some(0));
        match late.find(|(topic, _)| self.pending.iter().any(|it| it == topic)) {
            Some((topic, _)) => bail!(
                "the source has received records in {topic} after its promotion; save them, and start the topic \
                 there with --truncate, as in a failback"
            ),
            None => Ok(()),
        }
    }

    fn check_selection(&self, config: &MirrorConfig) -> anyhow::Result<()> {
        for key in RETENTION {
            ensure!(
                config.excluded_settings.matches(key) || !self.config.excluded_settings.matches(key),
                "the opposite mirror would replace the source's own {key}; add it to its topic.properties.exclude"
            );
        }
        match self.pending.iter().find(|topic| !config.selects_topic(topic)) {
            Some(topic) => {
                bail!("topics.include and topics.exclude of the opposite mirror do not select {topic}")
            }
            None => Ok(()),
        }
    }

    async fn create(&self, config: Properties) -> anyhow::Result<()> {
        let parsed = config::parse(&config)?;
        self.check_selection(&parsed)?;
        self.source.admin().alter_mirror(&self.opposite, MirrorAction::Create { config }).await?;
        note!(
            "created mirror {} at the source, which connects to {}",
            self.opposite,
            parsed.bootstrap_servers
        );
        Ok(())
    }

    /// Starts the opposite mirror, which also clears the fence.
    pub(super) async fn finish(self, name: &str, topics: Vec<String>) -> anyhow::Result<()> {
        self.move_queues().await?;
        self.await_offsets().await?;
        let (remote, deadline) = (self.source.admin(), Instant::now() + SETTLE_TIMEOUT);
        let start = MirrorAction::Start { topics, existing: ExistingTopics::Align };
        // The source may ask a broker that has not applied the stop yet, and then leaves the topic out.
        loop {
            let warnings = remote.alter_mirror(&self.opposite, start.clone()).await?.warnings;
            let status = remote.mirror(&self.opposite).await?;
            let Some(missing) = self.pending.iter().find(|topic| !is_mirroring(&status, topic)) else {
                warnings.iter().for_each(|warning| note!("warning: at the source: {warning}"));
                note!("mirror {} at the former source now copies from this cluster", self.opposite);
                return self.pass_patterns(name, &status).await;
            };
            ensure!(Instant::now() < deadline, "topic {missing} was left out: {}", warnings.join("; "));
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// After the last of several partial switches, the former source must also copy new topics.
    async fn pass_patterns(&self, name: &str, opposite: &MirrorStatus) -> anyhow::Result<()> {
        let MirrorStatus { mut started, topics, .. } = self.admin.mirror(name).await?;
        started.retain(|pattern| !opposite.started.contains(pattern));
        if !started.is_empty() && topics.iter().all(|topic| is_mirroring(opposite, &topic.name)) {
            note!("all topics have switched, so it also copies {}", abbreviate(&started));
            let start = MirrorAction::Start { topics: started, existing: ExistingTopics::Keep };
            self.source.admin().alter_mirror(&self.opposite, start).await?;
        }
        Ok(())
    }
}

fn is_mirroring(mirror: &MirrorStatus, name: &str) -> bool {
    mirror.topics.iter().any(|topic| topic.name == name && topic.state() < MirrorState::Stopping)
}
