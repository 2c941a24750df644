//! Copies the committed offsets of the groups that this broker coordinates.

use super::link::{Link, source_error, text};
use crate::coordinator::StateTopic;
use futures::future::join_all;
use ottla_client::CommittedOffset;
use ottla_client::mirror::Source;
use ottla_core::group::CoordinatorResult;
use ottla_core::group::coordinator::CopiedOffsets;
use ottla_core::mirror::LocalCommits;
use ottla_types::mirror::MirrorState;
use ottla_types::{ErrorCode, Offset, TopicIdPartition, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(2);
const CONCURRENT_GROUPS: usize = 32;

/// One pass over the groups.
struct Round<'a> {
    link: &'a Link,
    began: Instant,
    copied: BTreeSet<String>,
    problem: Option<String>,
    /// Unlike a problem, this leaves the source's offsets known.
    conflict: Option<String>,
    local: &'a mut BTreeMap<String, LocalCommits>,
}

pub(super) async fn run(link: Arc<Link>) {
    let metadata = &link.broker.metadata;
    let mut local = BTreeMap::new();
    loop {
        metadata.wait_until(|image| !image.topics_of_mirror(&link.name).is_empty()).await;
        let mut round = Round {
            link: &link,
            began: Instant::now(),
            copied: BTreeSet::new(),
            problem: None,
            conflict: None,
            local: &mut local,
        };
        link.observed.arrivals.lock().begin_round(round.began);
        let is_active = metadata.image().mirrors().get(&link.name).is_some_and(|it| !it.record.is_paused);
        let is_complete = is_active && round.copy_all().await && round.problem.is_none();
        round.visit_others(is_complete).await;
        let copied_at = (is_complete && round.conflict.is_none()).then_some(round.began);
        link.observed.arrivals.lock().end_round(copied_at, round.problem.or(round.conflict));
        tokio::time::sleep(INTERVAL.saturating_sub(round.began.elapsed()).max(INTERVAL / 4)).await;
    }
}

impl Round<'_> {
    /// Returns false if the source is unreachable, which the supervisor reports.
    async fn copy_all(&mut self) -> bool {
        let (link, mut groups) = (self.link, BTreeMap::new());
        let Ok((source, metadata)) = link.open(Some(&[])).await else { return false };
        link.observed.arrivals.lock().reached_at = Some(Instant::now());
        for listed in source.groups(metadata.brokers.into_keys().collect()).await {
            let listed = listed.map_err(|error| self.fail(&text(source_error(error)))).unwrap_or_default();
            let selected = listed
                .into_iter()
                .filter(|it| it.protocol_type != "share" && link.config.groups.selects(&it.id));
            groups.extend(selected.map(|it| (it.id, it.coordinator)));
        }
        if !groups.is_empty() {
            StateTopic::GROUPS.create_if_missing(&link.broker.metadata).await;
        }
        let image = link.broker.metadata.image();
        let own: Vec<_> =
            groups.into_iter().filter(|(id, _)| link.broker.groups.shard_of(&image, id).is_ok()).collect();
        for chunk in own.chunks(CONCURRENT_GROUPS) {
            self.copy(&source, chunk).await;
        }
        true
    }

    fn fail(&mut self, reason: &str) {
        self.problem = Some(format!("some committed offsets are not copied: {reason}"));
    }

    async fn copy(&mut self, source: &Source, groups: &[(String, i32)]) {
        let (link, mut read) = (self.link, Vec::new());
        let requests: Vec<_> = groups
            .iter()
            .map(|(group, coordinator)| source.group_offsets(*coordinator, group, false))
            .collect();
        for ((group, _), offsets) in groups.iter().zip(join_all(requests).await) {
            match offsets {
                Ok(offsets) => read.push((group, link.mirrored_offsets(offsets))),
                Err(error) => self.fail(&text(source_error(error))),
            }
        }
        let limits =
            link.limits(read.iter().flat_map(|(_, offsets)| offsets.keys().copied()).collect()).await;
        read.iter_mut().for_each(|(_, offsets)| lower(offsets, &limits));
        let writes: Vec<_> = read
            .iter()
            .map(|(group, offsets)| link.store_offsets(group, Some(offsets), Some(self.began)))
            .collect();
        for ((group, offsets), stored) in read.iter().zip(join_all(writes).await) {
            self.check_local_commits(group, offsets).await;
            self.copied.insert((*group).clone());
            if let Some(code) = stored.err().filter(|code| *code != ErrorCode::CoordinatorLoadInProgress) {
                self.fail(&format!("group {group:?} cannot store them ({code})"));
            }
        }
    }

    async fn check_local_commits(&mut self, group: &str, source: &CopiedOffsets) -> Option<()> {
        let (link, image) = (self.link, self.link.broker.metadata.image());
        let shard = link.broker.groups.shard_of(&image, group).ok()?;
        let commits = shard.inspect(|it| it.local_commits(&image, &link.name, group)).await.ok()?;
        commits.first()?;
        let kind = self.local.entry(group.to_owned()).or_default().conflict(commits, source)?;
        self.conflict = Some(format!(
            "some committed offsets are not copied: group {group:?} has committed a {kind} one here; delete it \
             here to follow the source"
        ));
        Some(())
    }

    /// Lowers the offsets of the remaining groups after a truncation, and renews them unless the source lacks them.
    async fn visit_others(&mut self, is_complete: bool) {
        let (link, none) = (self.link, CopiedOffsets::new());
        let image = link.broker.metadata.image();
        let mut existing = BTreeSet::new();
        for shard in link.broker.groups.shards() {
            let groups = shard
                .inspect(|machine| machine.groups_in_mirror(&image, &link.name))
                .await
                .unwrap_or_default();
            for group in groups {
                if !self.copied.contains(&*group) {
                    _ = link.store_offsets(&group, is_complete.then_some(&none), Some(self.began)).await;
                    if is_complete {
                        self.check_local_commits(&group, &none).await;
                    }
                }
                existing.insert(group);
            }
        }
        self.local.retain(|group, _| existing.contains(group.as_str()));
    }
}

/// Drops the offsets whose limit is unknown.
pub(super) fn lower(offsets: &mut CopiedOffsets, limits: &BTreeMap<TopicIdPartition, Offset>) {
    offsets.retain(|id, (offset, _)| limits.get(id).map(|limit| *offset = (*offset).min(*limit)).is_some());
}

impl Link {
    /// The partition of that name, if the source's offsets apply to it.
    pub fn mirrored_partition(&self, name: &TopicPartition) -> Option<TopicIdPartition> {
        let image = self.broker.metadata.image();
        let id = TopicIdPartition { topic_id: image.topic_id(&name.topic)?, partition: name.partition };
        let mirrored = image.mirrored(id).filter(|it| it.topic.mirror == self.name)?;
        // After a failover, the source may have other records at the same offsets. A standby has drills.
        (!mirrored.topic.has_left_source()
            && !matches!(mirrored.state(), MirrorState::Failed | MirrorState::LogAlignment))
        .then_some(id)
    }

    pub fn mirrored_offsets(&self, offsets: BTreeMap<TopicPartition, CommittedOffset>) -> CopiedOffsets {
        offsets
            .into_iter()
            .filter_map(|(name, it)| Some((self.mirrored_partition(&name)?, (it.offset, it.metadata))))
            .collect()
    }

    /// The end of the committed records that each partition has from the source.
    pub async fn limits(&self, partitions: BTreeSet<TopicIdPartition>) -> BTreeMap<TopicIdPartition, Offset> {
        let high_watermarks = self.broker.lag.high_watermarks(partitions.clone()).await;
        let image = self.broker.metadata.image();
        let limit = |id| match image.mirrored(id)? {
            it if it.topic.has_ended() => Some((id, it.partition.stop_offset?)),
            _ => Some((id, *high_watermarks.get(&id)?)),
        };
        partitions.into_iter().filter_map(limit).collect()
    }

    /// The offsets of a `round` are dropped if an arriving member has read them since that began.
    pub async fn store_offsets(
        &self,
        group: &str,
        offsets: Option<&CopiedOffsets>,
        round: Option<Instant>,
    ) -> Result<(), ErrorCode> {
        let image = self.broker.metadata.image();
        let shard = self.broker.groups.shard_of(&image, group)?;
        let stored = shard.request(|machine, call| {
            if round.is_some_and(|began| self.observed.arrivals.lock().has_read_after(group, began)) {
                return Ok(CoordinatorResult::without_records(()));
            }
            machine.copy_offsets(call, &image, &self.name, group, offsets)
        });
        stored.await
    }
}
