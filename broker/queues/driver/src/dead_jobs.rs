//! Runs the [`DeadJobs`] of a group at the leader of a dead-letter partition.
//!
//! They have no task of their own. Requests take turns, and those of the group's coordinator, which come every few
//! seconds, finish what a former leader has left.

use super::Queues;
use super::batch_cache::BatchCache;
use super::calls::{Call, Reply};
use super::describe::view_of;
use super::jobs::{ReturnCall, SCAN_TIME, ensure_progress, run_steps};
use futures::future::join_all;
use ottla_coordinator::StateTopic;
use ottla_groups_core::offsets::FetchGroup;
use ottla_queues_core::{
    Candidates, DeadJobs, Operation, Scan, ShareKey, Snapshot, Vacancy, Version, dead_letter_queue,
    group_value,
};
use ottla_replication::replicas::Partition;
use ottla_types::jobs::{JobsPage, Verb};
use ottla_types::share::{DEAD_LETTER_TOPIC, LetterStarts, redrive_group};
use ottla_types::{ApiError, ErrorCode, LeaderEpoch, Offset, TopicIdPartition, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot};
use tokio::time::timeout;

/// A count that takes longer is unknown, and continues with the next request.
const COUNT_TIME: Duration = Duration::from_millis(400);
/// The share-partitions are asked this often whether they still need their letters.
const RELEASE_INTERVAL_MS: u64 = 2_000;
const UNUSED_MS: u64 = 30_000;
const CONCURRENT_CALLS: usize = 100;

/// The dead jobs in each partition of a group's topics.
pub type DeadCounts = Vec<(TopicPartition, u64)>;

/// A request takes the state out while it works, so that one which fails to store a change leaves none behind.
pub(super) type Slot = Arc<Mutex<Option<Loaded>>>;

#[derive(Debug)]
pub(super) struct Loaded {
    key: ShareKey,
    replica: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    machine: DeadJobs,
    version: Version,
    /// The machine may be ahead of the stored state.
    is_uncertain: bool,
    log: BatchCache,
    used_ms: u64,
    released_ms: u64,
}

impl Queues {
    /// The group's dead-letter topic with its partitions, if the brokers manage the jobs in it.
    fn letter_partitions(&self, group: &Arc<str>) -> Option<(String, Vec<ShareKey>)> {
        let image = self.broker.metadata.image();
        let name = group_value(&image, &self.broker.config.static_settings, group, DEAD_LETTER_TOPIC);
        let topic = image.topic_by_name(&name).filter(|_| self.manages_jobs())?;
        let ids = (0..topic.partitions.len() as i32)
            .map(|partition| TopicIdPartition { topic_id: topic.id, partition });
        Some((name, ids.map(|id| ShareKey::of_letters(group.clone(), id)).collect()))
    }

    /// Under an SQS redrive policy, the letters are also the jobs of this share-partition. Ending one ends the other.
    fn queue_of_letters(&self, key: &ShareKey) -> Option<ShareKey> {
        Some(ShareKey::of_jobs(dead_letter_queue(&self.broker.metadata.image(), &key.group)?, key.id))
    }

    async fn finish_in_queue(self: &Arc<Self>, key: &ShareKey, letters: &[Offset]) -> Result<(), ErrorCode> {
        let Some(queue) = self.queue_of_letters(key).filter(|_| !letters.is_empty()) else { return Ok(()) };
        self.finish_led(&queue, letters).await.map_err(|error| error.code)
    }

    /// Returns `None` for a group without dead letters.
    pub async fn count_dead(
        self: &Arc<Self>,
        group: &Arc<str>,
    ) -> Option<Result<BTreeMap<TopicPartition, u64>, ErrorCode>> {
        let (_, keys) = self.letter_partitions(group)?;
        let mut results = Vec::new();
        for some in keys.chunks(CONCURRENT_CALLS) {
            results.extend(join_all(some.iter().map(|key| self.ask_for_dead_counts(key))).await);
        }
        Some(results.into_iter().try_fold(BTreeMap::new(), |mut total, counts| {
            counts?.into_iter().for_each(|(at, jobs)| *total.entry(at).or_default() += jobs);
            Ok(total)
        }))
    }

    pub async fn letter_starts(&self, group: &Arc<str>) -> Option<LetterStarts> {
        let (topic, keys) = self.letter_partitions(group)?;
        let mut offsets = Vec::new();
        for some in keys.chunks(CONCURRENT_CALLS) {
            let found = join_all(some.iter().map(|key| self.peek(key))).await.into_iter();
            offsets
                .extend(found.map(|stored| Some(stored.ok()?.map_or(0, |stored| stored.state.start_offset))));
        }
        Some(LetterStarts { topic, offsets })
    }

    /// Makes the letters from `offset` on those of dead jobs. A cluster of an earlier `share.version` ignores this.
    pub async fn reset_letters(&self, key: &ShareKey, offset: Offset) -> Result<(), ErrorCode> {
        if !self.manages_jobs() {
            return Ok(());
        }
        let created_ms = self.peek(key).await?.map(|stored| stored.version.created_ms);
        let reset = Operation::Reset { created_ms, start_offset: Some(offset), is_subscription: false };
        self.call_coordinator(key, reset).await.map(drop)
    }

    pub(super) fn unload_unused_letters(&self) {
        let now_ms = self.broker.clock.now_ms();
        let is_fresh = |loaded: &Loaded| now_ms < loaded.used_ms + UNUSED_MS;
        self.letters.lock().retain(|_, slot| {
            Arc::strong_count(slot) > 1
                || slot.try_lock().is_ok_and(|loaded| loaded.as_ref().is_some_and(is_fresh))
        });
    }

    async fn take_turn(
        &self,
        key: &ShareKey,
        patience: Duration,
    ) -> Result<OwnedMutexGuard<Option<Loaded>>, ErrorCode> {
        let slot = self.letters.lock().entry(key.clone()).or_default().clone();
        timeout(patience, slot.lock_owned()).await.map_err(|_| ErrorCode::CoordinatorLoadInProgress)
    }

    pub(super) async fn count_dead_led(self: &Arc<Self>, key: ShareKey) -> Result<DeadCounts, ErrorCode> {
        let mut turn = self.take_turn(&key, COUNT_TIME).await?;
        let queues = self.clone();
        let (sender, receiver) = oneshot::channel();
        ottla_runtime::spawn(async move {
            let Ok(mut loaded) = queues.current(&key, &mut turn).await else { return };
            let Loaded { machine, log, .. } = &mut loaded;
            _ = run_steps(COUNT_TIME, || machine.continue_survey(log)).await;
            _ = sender.send(machine.counts().cloned());
            if !queues.is_copy(key.id) {
                _ = loaded.tidy(&queues).await;
            }
            loaded.put_back(&mut turn);
        });
        let counts = timeout(2 * COUNT_TIME, receiver).await.ok().and_then(Result::ok).flatten();
        counts.map(Vec::from_iter).ok_or(ErrorCode::CoordinatorLoadInProgress)
    }

    /// The work continues if the client leaves.
    pub(super) async fn manage_dead(
        self: &Arc<Self>,
        key: ShareKey,
        scan: Scan,
    ) -> Result<JobsPage, ApiError> {
        if self.letter_partitions(&key.group).is_none_or(|(_, keys)| !keys.contains(&key)) {
            return Err(ApiError::new(
                ErrorCode::InvalidRequest,
                "This is not the group's dead-letter topic.",
            ));
        }
        let mut turn = self.take_turn(&key, self.write_timeout).await?;
        let queues = self.clone();
        let work = async move {
            let mut loaded = queues.current(&key, &mut turn).await?;
            let page = loaded.manage(&queues, scan).await;
            loaded.put_back(&mut turn);
            page
        };
        let (sender, receiver) = oneshot::channel();
        ottla_runtime::spawn(async move { _ = sender.send(work.await) });
        receiver.await.map_err(|_| ErrorCode::NotLeaderOrFollower)?
    }

    /// Takes the state out of its slot, or loads it if it is not the stored one.
    async fn current(&self, key: &ShareKey, slot: &mut Option<Loaded>) -> Result<Loaded, ErrorCode> {
        let replica = self.broker.replicas.get(key.id).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let redriven_end = self.ask_for_redriven_end(key, &replica.topic).await?;
        let version = self.peek(key).await?.map(|stored| stored.version);
        let leader_epoch = view_of(&replica)?.leader_epoch;
        let is_current =
            |loaded: &Loaded| Some(loaded.version) == version && loaded.leader_epoch == leader_epoch;
        let mut loaded = match slot.take().filter(is_current) {
            Some(loaded) => loaded,
            None => self.load_letters(key, replica, version.is_some()).await?,
        };
        // A new leader's high watermark may be behind, and would hide the latest letters.
        let end = {
            let state = loaded.replica.lock_unless_hung().ok_or(ErrorCode::KafkaStorageError)?;
            state.leader()?.latest_offset().map_err(|_| ErrorCode::LeaderNotAvailable)?
        };
        let start = view_of(&loaded.replica)?.log_start_offset.max(redriven_end.min(end));
        loaded.machine.handle_log_change(start..end);
        if let Some(queue) = self.queue_of_letters(key)
            && let Some(stored) = self.call_coordinator(&queue, Operation::Read).await?
        {
            loaded.machine.follow_queue(&stored.state);
        }
        loaded.used_ms = self.broker.clock.now_ms();
        loaded.log.now_ms = loaded.used_ms;
        Ok(loaded)
    }

    async fn load_letters(
        &self,
        key: &ShareKey,
        replica: Arc<Partition>,
        exists: bool,
    ) -> Result<Loaded, ErrorCode> {
        self.broker
            .registration
            .lease
            .check(&self.broker.metadata.image())
            .map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        if !exists {
            let create = Operation::Reset { created_ms: None, start_offset: Some(0), is_subscription: false };
            self.call_coordinator(key, create).await?;
        }
        let leader_epoch = view_of(&replica)?.leader_epoch;
        let stored = self.call_coordinator(key, Operation::Load(leader_epoch)).await?;
        let Snapshot { version, state } = stored.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let valid_end = self.valid_end(&replica, &state)?;
        let max_ranges = self.config_of(key, &replica).max_ranges;
        Ok(Loaded {
            key: key.clone(),
            machine: DeadJobs::restore(key, &state, valid_end, max_ranges, &self.quota.account(&key.group)),
            log: BatchCache::new(self, replica.clone(), Arc::default()),
            replica,
            leader_epoch,
            version,
            is_uncertain: false,
            used_ms: 0,
            released_ms: 0,
        })
    }

    async fn ask_for_redriven_end(&self, key: &ShareKey, topic: &str) -> Result<Offset, ErrorCode> {
        let at = TopicPartition::new(topic, key.id.partition);
        let to =
            StateTopic::GROUPS.coordinator_of(&self.broker.metadata.image(), &redrive_group(&key.group))?;
        if to == self.broker.config.node_id {
            return self.redriven_end(&key.group, &at).await;
        }
        match self.ask_other(to, Call::RedrivenEnd(key.group.clone(), at)).await? {
            Reply::Offset(offset) => Ok(offset),
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    /// The offset up to which 0.5.0 has redriven the group's letters, here or at a mirror's source.
    pub(super) async fn redriven_end(&self, group: &str, at: &TopicPartition) -> Result<Offset, ErrorCode> {
        let image = self.broker.metadata.image();
        let group_id = &redrive_group(group);
        let request =
            FetchGroup { group_id, member_id: None, member_epoch: -1, topics: None, require_stable: false };
        let shard = self.broker.groups.shard_of(&image, group_id)?;
        let topics = shard.inspect(|machine| machine.fetch_offsets(&*image, &request)).await??;
        let partitions =
            topics.iter().filter(|topic| *topic.name == *at.topic).flat_map(|topic| &topic.partitions);
        Ok(partitions
            .filter(|found| found.partition == at.partition)
            .map(|found| found.offset)
            .fold(0, Offset::max))
    }
}

impl Loaded {
    fn put_back(mut self, slot: &mut Option<Self>) {
        self.log.clear();
        self.log.settle();
        *slot = (!self.is_uncertain).then_some(self);
    }

    async fn store(&mut self, queues: &Queues) -> Result<(), ErrorCode> {
        if self.machine.is_dirty() {
            self.version = self.version.next();
            self.is_uncertain = true;
            let write = Operation::Write(self.version, self.machine.take_update(self.leader_epoch));
            queues.call_coordinator(&self.key, write).await?;
            self.is_uncertain = false;
        }
        Ok(())
    }

    fn key_of(&self, id: TopicIdPartition) -> ShareKey {
        ShareKey::of_jobs(self.key.group.clone(), id)
    }

    /// Sends the open transfers, and stores the answers. Returns those that were refused.
    async fn transfer(&mut self, queues: &Arc<Queues>) -> Result<Vec<TopicIdPartition>, ErrorCode> {
        self.store(queues).await?;
        let mut refused = Vec::new();
        let mut result = Ok(());
        for some in self.machine.transfers().to_vec().chunks(CONCURRENT_CALLS) {
            let calls = some
                .iter()
                .map(|open| queues.call_for_return(self.key_of(open.to), ReturnCall::Transfer(open.clone())));
            for (open, reply) in some.iter().zip(join_all(calls).await) {
                match reply {
                    // The transfer stays open, and is thus repeated, until its jobs are in one queue only.
                    Ok(Reply::IsTaken(true)) => {
                        let letters = Vec::from_iter(open.jobs.iter().map(|job| job.letter_offset));
                        match queues.finish_in_queue(&self.key, &letters).await {
                            Ok(()) => self.machine.end_transfer(open.to, true),
                            Err(code) => result = Err(code),
                        }
                    }
                    Ok(_) => {
                        self.machine.end_transfer(open.to, false);
                        refused.push(open.to);
                    }
                    Err(code) => result = Err(code),
                }
            }
        }
        self.store(queues).await?;
        result.map(|()| refused)
    }

    /// Finishes the open transfers, and lets go of the letters whose jobs have ended.
    async fn tidy(&mut self, queues: &Arc<Queues>) -> Result<(), ErrorCode> {
        self.transfer(queues).await?;
        if self.used_ms < self.released_ms + RELEASE_INTERVAL_MS {
            return Ok(());
        }
        self.released_ms = self.used_ms;
        let users: Vec<_> = self.machine.in_use().map(|(id, _)| id).collect();
        for some in users.chunks(CONCURRENT_CALLS) {
            let calls = some
                .iter()
                .map(|id| queues.call_for_return(self.key_of(*id), ReturnCall::FirstLetterIn(self.key.id)));
            for (id, reply) in some.iter().zip(join_all(calls).await) {
                match reply {
                    Ok(Reply::Offset(first)) => self.machine.set_in_use(*id, Some(first)),
                    Ok(_) => self.machine.set_in_use(*id, None),
                    Err(_) => {}
                }
            }
        }
        self.store(queues).await
    }

    async fn manage(&mut self, queues: &Arc<Queues>, mut scan: Scan) -> Result<JobsPage, ApiError> {
        if scan.request.is_change() {
            self.transfer(queues).await?;
        }
        let mut found = Candidates::default();
        let Self { machine, log, .. } = self;
        let last = run_steps(SCAN_TIME, || machine.select(&mut scan, &mut found, log)).await?;
        ensure_progress(&scan, last)?;
        if scan.request.verb == Verb::List {
            return Ok(scan.page);
        }
        let vacancies = if scan.request.verb == Verb::Retry {
            self.vacancies(queues, &found).await?
        } else {
            BTreeMap::new()
        };
        let mut letters = found.letters();
        self.machine.apply(&mut scan, found, &vacancies, queues.broker.clock.wall_ms())?;
        if scan.request.is_change() {
            // The letters that no job leaves end in their queue first. If that alone succeeds, this state follows it.
            let jobs = self.machine.transfers().iter().flat_map(|open| &open.jobs);
            let returning = BTreeSet::from_iter(jobs.map(|job| job.letter_offset));
            letters.retain(|letter| self.machine.is_handled(*letter) && !returning.contains(letter));
            self.is_uncertain = true;
            queues.finish_in_queue(&self.key, &letters).await?;
            self.is_uncertain = false;
            let refused = self.transfer(queues).await?;
            for (at, _) in vacancies.iter().filter(|(_, (id, _))| refused.contains(id)) {
                scan.page.tally.refuse(at);
            }
        }
        Ok(scan.page)
    }

    async fn vacancies(
        &self,
        queues: &Arc<Queues>,
        found: &Candidates,
    ) -> Result<BTreeMap<TopicPartition, (TopicIdPartition, Vacancy)>, ErrorCode> {
        let image = queues.broker.metadata.image();
        let existing = found.by_partition().into_iter().filter_map(|(at, offsets)| {
            let id = TopicIdPartition { topic_id: image.topic_id(&at.topic)?, partition: at.partition };
            image.partition(id).map(|_| (at, id, offsets))
        });
        let wanted: Vec<_> = existing.collect();
        drop(image);
        let mut vacancies = BTreeMap::new();
        for some in wanted.chunks(CONCURRENT_CALLS) {
            let calls = some.iter().map(|(_, id, offsets)| {
                queues.call_for_return(self.key_of(*id), ReturnCall::Vacancy(offsets.clone()))
            });
            for ((at, id, _), reply) in some.iter().zip(join_all(calls).await) {
                if let Reply::Vacancy(vacancy) = reply? {
                    vacancies.insert(at.clone(), (*id, vacancy));
                }
            }
        }
        Ok(vacancies)
    }
}
