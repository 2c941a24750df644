//! Makes consumer groups and share groups continue here where they stopped at the source.

use super::{POLL_INTERVAL, Reversal, SETTLE_TIMEOUT};
use crate::commands::mirror::target::{abbreviate, partitions};
use crate::output::note;
use anyhow::{bail, ensure};
use ottla_client::Isolation;
use ottla_client::mirror::MirrorStatus;
use ottla_client::mirror::groups::{self, Group};
use ottla_client::mirror::queues::{self, Queue};
use ottla_types::TopicPartition;
use std::time::Instant;

impl Reversal<'_> {
    /// Finds the groups that have yet to read records from before the start of the copy.
    pub(super) async fn check_backlogs(&self, status: &MirrorStatus) -> anyhow::Result<()> {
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
    pub(super) async fn move_queues(&self) -> anyhow::Result<()> {
        for Queue { id, start_offsets, .. } in self.idle_queues().await? {
            let here = self.admin.share_group_offsets(&id).await?;
            if start_offsets
                .iter()
                .any(|(at, start)| here.get(at).and_then(|it| it.as_ref().ok()?.start_offset) > Some(*start))
            {
                note!("warning: share group {id} was ahead here, and may receive finished records again");
            }
            self.admin.alter_share_group_offsets(&id, &start_offsets).await?;
            note!("share group {id} continues here with its first unfinished records");
        }
        Ok(())
    }

    /// The opposite mirror replaces the source's offsets, so their last values must arrive here first.
    pub(super) async fn await_offsets(&self) -> anyhow::Result<()> {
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
}
