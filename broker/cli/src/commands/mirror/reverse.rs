//! The steps of `ottla mirror promote --reverse` before and after the promotion.
//!
//! Everything that can be refused precedes the fence. The progress is read from both clusters, and not stored.

use super::config;
use super::promote::refuse_stopped;
use super::target::{abbreviate, partitions, topic_names};
use crate::args::ConnectArgs;
use crate::output::note;
use anyhow::{Context, bail, ensure};
use ottla_client::mirror::groups::{self, Group};
use ottla_client::mirror::queues::{self, Queue};
use ottla_client::mirror::{
    ExistingTopics, MirrorAction, MirrorConfig, MirrorState, MirrorStatus, Properties, Source, TopicOrigin,
};
use ottla_client::{Admin, Isolation};
use ottla_types::TopicPartition;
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
        refuse_stopped(status, &reversal.pending, "first start them at the source, as in a failback")?;
        reversal.check_backlogs(status).await?;
        if let Some(mirror) = existing {
            ensure!(!mirror.is_paused, "mirror {} at the source is paused; resume it first", mirror.name);
            reversal.check_selection(&config::filters(mirror)?)?;
        } else {
            let mut settings = file.map_or_else(|| default_settings(status, connect), config::load)?;
            settings.0.insert("source.cluster.id".to_owned(), cluster_id);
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

    /// Finds the groups that have yet to read records from before the start of the copy.
    async fn check_backlogs(&self, status: &MirrorStatus) -> anyhow::Result<()> {
        let (groups, queues) = (self.idle_groups().await?, self.idle_queues().await?);
        for (topic, partition) in partitions(status).filter(|it| it.1.missing_offsets > 0) {
            let at = TopicPartition::new(topic, partition.partition);
            let start = self.admin.log_range(&at, Isolation::ReadUncommitted).await?.start;
            if let Some(queue) =
                queues.iter().find(|it| it.start_offsets.get(&at).is_some_and(|it| *it < start))
            {
                bail!(
                    "share group {} has unfinished records in {at} before offset {start}, where the copy begins; \
                     finish them at the source, or reset the group there",
                    queue.id
                );
            }
            for group in groups.iter().filter(|it| it.offsets.get(&at).is_some_and(|it| it.offset < start)) {
                note!(
                    "warning: group {} has not read {at} up to offset {start}, where the copy begins",
                    group.id
                );
            }
        }
        Ok(())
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

    /// Returns the source's groups, and fails if one has members.
    async fn idle_groups(&self) -> anyhow::Result<Vec<Group>> {
        let groups = groups::of_topics(self.source.admin(), &self.config.groups, &self.pending).await?;
        let active: Vec<_> =
            groups.iter().filter(|group| group.has_members).map(|group| group.id.clone()).collect();
        ensure!(
            active.is_empty(),
            "groups have members at the source: {}; move or stop them first, because the opposite mirror would \
             never replace the offsets that they commit there",
            abbreviate(&active)
        );
        Ok(groups)
    }

    /// Returns the source's share groups, and fails if one has members in either cluster.
    async fn idle_queues(&self) -> anyhow::Result<Vec<Queue>> {
        let queues = queues::of_topics(self.source.admin(), &self.config.groups, &self.pending).await?;
        let busy = if queues.is_empty() { Vec::new() } else { queues::with_members(self.admin).await? };
        let active = queues.iter().filter(|it| it.has_members || busy.contains(&it.id));
        let active: Vec<_> = active.map(|it| it.id.clone()).collect();
        ensure!(
            active.is_empty(),
            "share groups have members: {}; stop them in both clusters, so that their start offsets can move",
            abbreviate(&active)
        );
        Ok(queues)
    }

    /// Without this, a queue would skip the records that waited at the source.
    async fn move_queues(&self) -> anyhow::Result<()> {
        for Queue { id, start_offsets, .. } in self.idle_queues().await? {
            self.admin.alter_share_group_offsets(&id, &start_offsets).await?;
            note!("share group {id} continues here with its first unfinished records");
        }
        Ok(())
    }

    /// The opposite mirror replaces the source's offsets, so their last values must arrive here first.
    async fn await_offsets(&self) -> anyhow::Result<()> {
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        for group in self.idle_groups().await? {
            loop {
                let here = self.admin.group_offsets(&group.id).await?;
                if group
                    .offsets
                    .iter()
                    .all(|(at, there)| here.get(at).is_some_and(|it| it.offset >= there.offset))
                {
                    break;
                }
                if Instant::now() >= deadline {
                    note!(
                        "warning: group {} has lower offsets here than at the source, and may repeat records",
                        group.id
                    );
                    break;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Starts the opposite mirror, which also clears the fence.
    pub(super) async fn finish(self, topics: Vec<String>) -> anyhow::Result<()> {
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
                return Ok(());
            };
            ensure!(Instant::now() < deadline, "topic {missing} was left out: {}", warnings.join("; "));
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn is_mirroring(mirror: &MirrorStatus, name: &str) -> bool {
    mirror.topics.iter().any(|topic| topic.name == name && topic.state() < MirrorState::Stopping)
}

/// The opposite mirror selects the same topics, settings, groups and ACLs.
fn default_settings(status: &MirrorStatus, connect: &ConnectArgs) -> anyhow::Result<Properties> {
    let mut settings = config::of_command(connect)?;
    settings
        .0
        .extend(config::stored(status, |key| key.ends_with(".include") || key.ends_with(".exclude"))?.0);
    Ok(settings)
}
