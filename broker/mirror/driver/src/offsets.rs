//! Copies the committed offsets of the groups and the queues that this broker coordinates.

use super::link::{Link, source_error, text};
use super::readers::{Batch, may_have_members};
use futures::future::join_all;
use ottla_client::mirror::Source;
use ottla_client::{ClientError, CommittedOffset, GroupListing};
use ottla_coordinator::StateTopic;
use ottla_groups_core::CoordinatorResult;
use ottla_groups_core::coordinator::CopiedOffsets;
use ottla_mirror_core::{LocalCommits, Polling};
use ottla_types::mirror::MirrorState;
use ottla_types::{ErrorCode, OFFSETS_TOPIC, Offset, TopicId, TopicIdPartition, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(2);
/// The shortest pause, which a round gets that a handover waits for in vain.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const CONCURRENT_QUEUES: usize = 16;

/// The result of the last round that has read all groups of all coordinators.
#[derive(Debug, Default)]
pub(super) struct CopiedPositions {
    pub began: Option<Instant>,
    /// The metadata that this broker had applied when the round began.
    pub metadata_offset: u64,
    /// The topics in which a position is missing, each with the condition that it waits for.
    pub obstacles: BTreeMap<TopicId, String>,
}

#[derive(Debug, Default)]
pub(super) struct LastRound {
    /// The idle groups that it has left out, each with its coordinator at the source.
    pub resting: BTreeMap<String, i32>,
    pub problem: Option<String>,
    /// The beginning of the last round without a problem, or else of the first round.
    pub copied_at: Option<Instant>,
    /// The groups whose members read the same topic in both clusters.
    pub split_groups: Vec<String>,
}

/// One pass over the groups.
struct Round<'a> {
    link: &'a Link,
    began_ms: u64,
    /// A handover or a worker waits for this round, so no group rests.
    is_awaited: bool,
    copied: BTreeSet<String>,
    /// The idle groups that this round leaves out, each with its coordinator at the source.
    resting: BTreeMap<String, i32>,
    polling: &'a mut Polling,
    problem: Option<String>,
    /// Unlike a problem, this leaves the source's offsets known.
    conflict: Option<String>,
    split_groups: Vec<String>,
    /// A later round may copy what this one could not.
    needs_retry: bool,
    obstacles: BTreeMap<TopicId, String>,
    local: &'a mut BTreeMap<String, LocalCommits>,
    /// The start offsets of each queue in the last round that could store them.
    queues: &'a mut BTreeMap<String, CopiedOffsets>,
}

pub(super) async fn run(link: Arc<Link>) {
    let metadata = &link.broker.metadata;
    let mut local = BTreeMap::new();
    let mut queues = BTreeMap::new();
    let mut polling = Polling::default();
    let mut is_awaited = false;
    loop {
        metadata.wait_until(|image| !image.topics_of_mirror(&link.name).is_empty()).await;
        let metadata_offset = metadata.image().offset();
        let began = Instant::now();
        let mut round = Round {
            link: &link,
            began_ms: link.now_ms(),
            is_awaited,
            copied: BTreeSet::new(),
            resting: BTreeMap::new(),
            polling: &mut polling,
            problem: None,
            conflict: None,
            split_groups: Vec::new(),
            needs_retry: false,
            obstacles: BTreeMap::new(),
            local: &mut local,
            queues: &mut queues,
        };
        link.observed.gate.lock().begin_round(round.began_ms);
        let copied_before = *link.observed.last_round.lock().copied_at.get_or_insert(began);
        let is_active = metadata.image().mirrors().get(&link.name).is_some_and(|it| !it.record.is_paused);
        let has_read = is_active && round.copy_all().await;
        let is_complete = has_read && round.problem.is_none();
        round.visit_others(is_complete).await;
        let has_read_all = round.resting.is_empty();
        *link.observed.last_round.lock() = LastRound {
            copied_at: Some(if is_complete && round.conflict.is_none() { began } else { copied_before }),
            problem: round.problem.or(round.conflict),
            resting: round.resting,
            split_groups: round.split_groups,
        };
        let next_round = (began + INTERVAL).max(Instant::now() + RETRY_PAUSE);
        if !has_read || round.needs_retry {
            tokio::time::sleep(RETRY_PAUSE).await;
        } else if has_read_all {
            // Only another whole round can show that an obstacle has gone.
            is_awaited = !round.obstacles.is_empty();
            *link.observed.positions.lock() =
                CopiedPositions { began: Some(began), metadata_offset, obstacles: round.obstacles };
        }
        is_awaited |= tokio::time::timeout_at(next_round, link.wants_positions.notified()).await.is_ok();
    }
}

impl Round<'_> {
    /// Returns false if the source is unreachable, which the supervisor reports.
    async fn copy_all(&mut self) -> bool {
        let (link, mut groups) = (self.link, BTreeMap::new());
        let Ok((source, metadata)) = link.open(Some(&[])).await else { return false };
        link.observed.gate.lock().reach_source(link.now_ms());
        for listed in source.groups(metadata.brokers.into_keys().collect()).await {
            let listed = listed.map_err(|error| self.fail_listing(error)).unwrap_or_default();
            let selected = listed.into_iter().filter(|group| link.config.groups.selects(&group.id));
            groups.extend(selected.map(|group| (group.id.clone(), group)));
        }
        if !groups.is_empty() {
            StateTopic::GROUPS.create_if_missing(&link.broker.metadata).await;
        }
        let image = link.broker.metadata.image();
        let state_topic = image.topic_by_name(OFFSETS_TOPIC);
        let all_have_coordinator =
            state_topic.is_some_and(|topic| topic.partitions.iter().all(|it| !it.leader.is_none()));
        self.needs_retry |= !groups.is_empty() && !all_have_coordinator;
        groups.retain(|id, _| link.broker.groups.shard_of(&image, id).is_ok());
        self.queues.retain(|id, _| groups.contains_key(id));
        self.polling.retain(|id| groups.contains_key(id));
        let running: Vec<_> = groups.values().filter(|group| may_have_members(group)).cloned().collect();
        if !self.is_awaited {
            self.leave_out_idle(&source, &mut groups, image.data_brokers().count()).await;
        }
        for batch in Batch::all_of(groups.values()) {
            let read = self.read(&source, &batch).await;
            if batch.is_queue { self.store_queues(read).await } else { self.store_groups(read).await }
        }
        self.split_groups = Box::pin(link.split_groups(&source, &running)).await;
        true
    }

    async fn leave_out_idle(
        &mut self,
        source: &Source,
        groups: &mut BTreeMap<String, GroupListing>,
        brokers: usize,
    ) {
        let batches = Batch::all_of(groups.values());
        let mut requests = Vec::new();
        for batch in batches.iter().filter(|batch| !batch.is_queue) {
            requests.extend(batch.requests(source).await);
        }
        for id in self.polling.resting(&requests, brokers, self.link.now_ms()) {
            self.resting.extend(groups.remove(id).map(|group| (group.id, group.coordinator)));
        }
    }

    /// A source that refuses to list groups at all is older than share groups.
    fn fail_listing(&mut self, error: ClientError) {
        let is_refused = matches!(error, ClientError::Unsupported { .. })
            || error.code() == Some(ErrorCode::ClusterAuthorizationFailed);
        self.needs_retry |= !is_refused;
        self.fail_at_source(error);
    }

    /// A queue whose offsets are unknown may have waiting jobs in any topic.
    fn fail_queue(&mut self, group: &str, error: ClientError) {
        if !error.is_retriable() && error.code() != Some(ErrorCode::GroupIdNotFound) {
            let obstacle = format!(
                "the start offsets of share group {group:?} ({error}): let the mirror describe it, or add it to \
                 groups.exclude"
            );
            for (topic, _) in self.link.broker.metadata.image().topics_of_mirror(&self.link.name) {
                self.obstacles.insert(topic.id, obstacle.clone());
            }
        }
        self.fail_at_source(error);
    }

    fn fail(&mut self, reason: &str) {
        self.problem = Some(format!("some committed offsets are not copied: {reason}"));
    }

    fn fail_at_source(&mut self, error: ClientError) {
        self.needs_retry |= error.is_retriable();
        self.fail(&text(source_error(error)));
    }

    fn check_stored(&mut self, group: &str, stored: Result<(), ErrorCode>) {
        let Err(code) = stored else { return };
        self.polling.forget(group);
        self.needs_retry |= code.is_retriable();
        if code != ErrorCode::CoordinatorLoadInProgress {
            self.fail(&format!("group {group:?} cannot store them ({code})"));
        }
    }

    /// The positions in mirrored partitions, lowered to the ends of the copies.
    async fn read(&mut self, source: &Source, batch: &Batch) -> Vec<(String, CopiedOffsets)> {
        let (link, mut read) = (self.link, Vec::new());
        for (group, offsets) in batch.read(source).await {
            match offsets {
                Ok(offsets) if batch.is_queue => {
                    read.push((group, link.mirrored_offsets(link.with_added_partitions(offsets))))
                }
                Ok(offsets) => {
                    self.polling.observe(&group, digest(&offsets), link.now_ms());
                    read.push((group, link.mirrored_offsets(offsets)));
                }
                Err(error) if batch.is_queue => self.fail_queue(&group, error),
                Err(error) => {
                    self.polling.forget(&group);
                    self.fail_at_source(error);
                }
            }
        }
        let mut partitions: BTreeSet<_> =
            read.iter().flat_map(|(_, offsets)| offsets.keys().copied()).collect();
        if let Err(error) = link.drop_mirrored_back(source, &mut partitions).await {
            self.needs_retry = true;
            self.fail_at_source(error);
            return Vec::new();
        }
        let limits = link.limits(partitions.clone()).await;
        for id in partitions.iter().filter(|id| !limits.contains_key(id)) {
            self.obstacles
                .insert(id.topic_id, "the leaders here, to store the positions of groups".to_owned());
        }
        read.iter_mut().for_each(|(_, offsets)| lower(offsets, &limits));
        read
    }

    async fn store_groups(&mut self, read: Vec<(String, CopiedOffsets)>) {
        let link = self.link;
        let writes: Vec<_> = read
            .iter()
            .map(|(group, offsets)| link.store_offsets(group, Some(offsets), Some(self.began_ms)))
            .collect();
        for ((group, offsets), stored) in read.iter().zip(join_all(writes).await) {
            self.check_local_commits(group, offsets).await;
            self.copied.insert(group.clone());
            self.check_stored(group, stored);
        }
    }

    async fn store_queues(&mut self, mut read: Vec<(String, CopiedOffsets)>) {
        read.retain(|(_, offsets)| !offsets.is_empty());
        for (group, starts) in &mut read {
            if let Some(previous) = self.queues.get(group) {
                self.link.drop_expired_starts(starts, previous).await;
            }
        }
        for some in read.chunks(CONCURRENT_QUEUES) {
            let writes: Vec<_> = some
                .iter()
                .map(|(group, offsets)| self.link.store_queue(group, offsets, self.queues.get(group)))
                .collect();
            let results = join_all(writes).await;
            for ((group, offsets), stored) in some.iter().zip(results) {
                self.conclude_queue(group, offsets, stored);
            }
        }
    }

    /// Unlike a group, a queue cannot hold its first member back for long, so its topics must wait.
    fn conclude_queue(
        &mut self,
        group: &str,
        offsets: &CopiedOffsets,
        stored: Result<Vec<TopicIdPartition>, ErrorCode>,
    ) {
        let (blocked, remedy) = match stored {
            Ok(blocked) => {
                self.queues.insert(group.to_owned(), offsets.clone());
                (blocked, "stop its workers here for a moment".to_owned())
            }
            Err(code) if code.is_retriable() => return self.check_stored(group, Err(code)),
            Err(code) => (offsets.keys().copied().collect(), format!("remove the cause of {code}")),
        };
        for id in blocked {
            let obstacle =
                format!("the start offsets of share group {group:?}: {remedy}, or add it to groups.exclude");
            self.conflict = Some(format!("cannot store {obstacle}"));
            self.obstacles.insert(id.topic_id, obstacle);
        }
    }

    async fn check_local_commits(&mut self, group: &str, source: &CopiedOffsets) -> Option<()> {
        let (link, image) = (self.link, self.link.broker.metadata.image());
        let shard = link.broker.groups.shard_of(&image, group).ok()?;
        let commits = shard.inspect(|it| it.local_commits(&image, &link.name, group)).await.ok()?;
        commits.first()?;
        let kind = self.local.entry(group.to_owned()).or_default().conflict(commits, source)?;
        self.polling.forget(group);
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
                    let is_absent = is_complete && !self.resting.contains_key(&*group);
                    _ = link.store_offsets(&group, is_absent.then_some(&none), Some(self.began_ms)).await;
                    if is_absent {
                        self.check_local_commits(&group, &none).await;
                    }
                }
                existing.insert(group);
            }
        }
        self.local.retain(|group, _| existing.contains(group.as_str()));
    }
}

fn digest(offsets: &BTreeMap<TopicPartition, CommittedOffset>) -> u64 {
    let mut hasher = DefaultHasher::new();
    for (at, committed) in offsets {
        (at, committed.offset, &committed.metadata).hash(&mut hasher);
    }
    hasher.finish()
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

    /// A source that has begun to copy a promoted topic back returns this cluster's own positions, and late.
    pub async fn drop_mirrored_back(
        &self,
        source: &Source,
        partitions: &mut BTreeSet<TopicIdPartition>,
    ) -> Result<(), ClientError> {
        let image = self.broker.metadata.image();
        let has_ended =
            |id: &TopicIdPartition| image.mirrored(*id).is_some_and(|copy| copy.topic.has_ended());
        if partitions.iter().any(has_ended) {
            let origins = source.origins().await?;
            let copies: BTreeSet<_> = origins
                .iter()
                .filter(|origin| origin.stops.is_none())
                .map(|origin| origin.source_topic_id)
                .collect();
            partitions.retain(|id| !copies.contains(&id.topic_id));
        }
        Ok(())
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

    /// The offsets of a round are dropped if an arriving member has read them since that began.
    pub async fn store_offsets(
        &self,
        group: &str,
        offsets: Option<&CopiedOffsets>,
        round_began_ms: Option<u64>,
    ) -> Result<(), ErrorCode> {
        let image = self.broker.metadata.image();
        let shard = self.broker.groups.shard_of(&image, group)?;
        let stored = shard.request(|machine, call| {
            if round_began_ms
                .is_some_and(|began_ms| self.observed.gate.lock().has_read_since(group, began_ms))
            {
                return Ok(CoordinatorResult::without_records(()));
            }
            machine.copy_offsets(call, &image, &self.name, group, offsets)
        });
        stored.await
    }
}
