//! The task of one share-partition. It ends with the leadership, when the state is fenced, or when it is unused.

use super::log_view::{LogView, find_start, has_markers};
use super::partition::{LedPartition, State};
use super::{Queues, copies, dead_letters};
use ottla_metadata::diagnostics::quote;
use ottla_node::network::RepeatLimit;
use ottla_queues_core::{Config, Operation, SharePartition, Snapshot, SurveyStep, Update, Version};
use ottla_replication::replicas::Partition;
use ottla_types::backoff::Backoff;
use ottla_types::share::UNRESOLVED;
use ottla_types::{ErrorCode, LeaderEpoch, Offset, Timestamps};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const TICK_MS: u64 = 1_000;
const REFILL_BACKOFF_MS: u64 = 50;
/// A share-partition without members, locks or pending writes leaves the memory after this time.
const UNUSED_MS: u64 = 10_000;
/// The pause between two steps of all long surveys, which leaves the processor and the disk to the clients.
const SURVEY_PAUSE: Duration = Duration::from_millis(10);
const MIN_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_millis(250);
/// An election normally ends sooner, so an operation that is still failing after this time is logged.
const REPORT_AFTER: Duration = Duration::from_secs(5);

pub(super) async fn run(queues: Arc<Queues>, partition: Arc<LedPartition>) {
    let driver = Driver { queues: &queues, partition: &partition };
    tokio::select! {
        biased;
        () = driver.follow_log() => {}
        _ = driver.store_changes() => {}
        _ = driver.survey() => {}
        () = dead_letters::run(&queues, &partition) => {}
        () = copies::run(&queues, &partition) => {}
        () = driver.notify_watchers() => {}
    }
    queues.partitions.lock().remove(&partition.key);
    partition.close();
    queues.wake_watchers(&partition);
}

impl Queues {
    /// After an unclean election or a mirror's truncation, later offsets may belong to other records than the state
    /// that was stored in `epoch` refers to.
    pub(super) fn end_of_history(
        &self,
        replica: &Partition,
        epoch: LeaderEpoch,
    ) -> Result<Option<Offset>, ErrorCode> {
        let state = replica.lock_unless_hung().ok_or(ErrorCode::KafkaStorageError)?;
        let was_unclean = state.unclean_epoch.is_some_and(|unclean| unclean > epoch);
        let (log, mirrored) = (state.log()?, self.broker.metadata.image().mirrored(replica.id));
        // The replica learns of a truncation before the image is published.
        let has_diverged = state.mirrored.iter().chain(&mirrored).any(|it| it.partition.era > 0);
        let end = || log.end_offset_for_epoch(epoch).map_or(log.log_start_offset(), |(_, end)| end);
        Ok((!epoch.is_none() && (was_unclean || has_diverged)).then(end))
    }

    /// The offset from which the `stored` state does not describe the records of this log.
    pub(super) fn valid_end(&self, replica: &Partition, stored: &Update) -> Result<Offset, ErrorCode> {
        let end = self.end_of_history(replica, stored.leader_epoch)?;
        let log_end = replica.lock_unless_hung().ok_or(ErrorCode::KafkaStorageError)?.log()?.log_end_offset();
        Ok(end.unwrap_or(if stored.start_offset == UNRESOLVED { Offset::MAX } else { log_end }))
    }
}

struct Driver<'a> {
    queues: &'a Arc<Queues>,
    partition: &'a LedPartition,
}

impl Driver<'_> {
    /// Subscribes to the replica, and returns its offsets while the leadership lasts.
    fn observe(&self) -> Option<LogView> {
        let mut replica = self.partition.replica.lock_unless_hung()?;
        replica.data.register(&self.partition.changed);
        replica.leader().ok().filter(|it| it.since_epoch() == self.partition.since_epoch)?;
        LogView::of(&replica).ok()
    }

    async fn follow_log(&self) {
        let key = &self.partition.key;
        let mut seen_start = 0;
        let mut seen_compactions = self.partition.replica.compactions.load(Relaxed);
        while let Some(view) = self.observe().filter(|_| self.queues.broker.replicas.get(key.id).is_some()) {
            let compactions = self.partition.replica.compactions.load(Relaxed);
            let was_compacted = std::mem::replace(&mut seen_compactions, compactions) != compactions;
            let has_moved =
                std::mem::replace(&mut seen_start, view.log_start_offset) != view.log_start_offset;
            let pause_ms = self.partition.update(|state, now| {
                if has_moved || was_compacted || now.now_ms - state.used_ms >= TICK_MS {
                    state.log.clear();
                    self.partition.forget_decompressed();
                }
                if was_compacted && let Some(machine) = &mut state.machine {
                    machine.handle_compaction();
                }
                turn(state, view, now)
            });
            if self.partition.has_backlog()
                && let Some(group) = self.queues.served.lock().get(&key.group)
            {
                group.backlog_seen.notify_one();
            }
            match pause_ms {
                None => return,
                Some(0) => tokio::task::yield_now().await,
                Some(ms) => _ = timeout(Duration::from_millis(ms), self.partition.changed.notified()).await,
            }
        }
    }

    async fn notify_watchers(&self) {
        loop {
            self.partition.watchers_due.notified().await;
            self.queues.wake_watchers(self.partition);
        }
    }

    async fn survey(&self) -> Option<()> {
        let step = || {
            self.partition.update(|state, now| {
                Some(state.machine.as_mut()?.continue_survey(&mut state.log, now.wall_ms))
            })
        };
        let replica = &self.partition.replica;
        let mut is_dense = true;
        loop {
            self.partition.survey_due.notified().await;
            let topic = self.queues.broker.replicas.topic_by_id(replica.id.topic_id)?;
            is_dense = is_dense && !topic.settings.load().log.compact && !has_markers(replica);
            let view = self.observe()?;
            let requests = self.partition.update(|state, now| {
                let machine = state.machine.as_mut().filter(|_| !state.unsurveyed.is_empty())?;
                machine.handle_log_change(view.visible(machine.config()));
                machine.handle_timeout(now);
                machine.begin_survey(is_dense, now.wall_ms);
                Some(std::mem::take(&mut state.unsurveyed))
            });
            let Some(requests) = requests else { continue };
            loop {
                match step()? {
                    SurveyStep::Done => break,
                    SurveyStep::Waits => sleep(Duration::from_millis(REFILL_BACKOFF_MS)).await,
                    SurveyStep::Continues => {
                        let _turn = self.queues.survey_steps.acquire().await;
                        sleep(SURVEY_PAUSE).await;
                    }
                }
            }
            requests.into_iter().for_each(|request| _ = request.send(()));
        }
    }

    /// Has one write in flight, which carries everything that changed during the previous one.
    async fn store_changes(&self) -> Option<()> {
        let mut version = self.load().await?;
        loop {
            self.partition.write_due.notified().await;
            // The requests that are ready to run add their acknowledgements first.
            tokio::task::yield_now().await;
            let leader_epoch = self.observe()?.leader_epoch;
            let next = self.partition.update(|state, _| {
                state.needs_write().then(|| state.begun_write += 1)?;
                let update =
                    state.machine.as_mut().filter(|it| it.is_dirty()).map(|it| it.take_update(leader_epoch));
                Some((update, std::mem::take(&mut state.unconfirmed)))
            });
            let Some((update, requests)) = next else { continue };
            version = if update.is_some() { version.next() } else { version };
            self.call(update.map_or(Operation::Confirm(version), |update| Operation::Write(version, update)))
                .await
                .ok()?;
            self.partition.update(|state, _| {
                state.stored_write += 1;
                state.machine.iter_mut().for_each(SharePartition::handle_stored);
                requests.into_iter().for_each(|request| _ = request.send(()));
                let members = state.members.values().take_while(|_| state.wanted_write >= state.stored_write);
                members
                    .filter(|it| it.after_write == state.stored_write)
                    .for_each(|it| it.waiter.wake.notify_one());
            });
        }
    }

    /// Repeats the operation until the coordinator has decided on it.
    async fn call(&self, operation: Operation) -> Result<Option<Snapshot>, ErrorCode> {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        let key = &self.partition.key;
        let started = Instant::now();
        let mut backoff = Backoff::new(MIN_BACKOFF, MAX_BACKOFF);
        loop {
            let error = match self.queues.call_coordinator(key, operation.clone()).await {
                decided @ (Ok(_) | Err(ErrorCode::FencedStateEpoch | ErrorCode::FencedLeaderEpoch)) => {
                    return decided;
                }
                Err(error) => error,
            };
            self.queues.metrics.state_failures.fetch_add(1, Relaxed);
            if let Some(suppressed) =
                (started.elapsed() > REPORT_AFTER).then(|| LIMIT.pass(&key.group)).flatten()
            {
                let (partition, group) = (&self.partition.replica, quote(&key.group));
                tracing::warn!(%partition, %error, suppressed, "cannot store the state of share group {group}; retrying");
            }
            sleep(backoff.next_delay()).await;
        }
    }

    /// No member gets records before the first write, which stores the resolved start offset.
    async fn load(&self) -> Option<Version> {
        let Snapshot { version, state: mut stored } = loop {
            match self.call(Operation::Load(self.observe()?.leader_epoch)).await {
                Ok(Some(snapshot)) => break snapshot,
                other => self.partition.update(|state, _| state.is_unknown = other.is_ok()),
            }
            sleep(MAX_BACKOFF).await;
        };
        let config = || self.queues.config_of(&self.partition.key, &self.partition.replica);
        let valid_end = self.queues.valid_end(&self.partition.replica, &stored).ok()?;
        if stored.start_offset == UNRESOLVED {
            stored.start_offset = self.first_start_offset().await;
        }
        stored.begin_in(self.observe()?.visible(&config()));
        self.partition.update(|state, _| {
            let machine = state.machine.insert(SharePartition::restore(
                &stored,
                valid_end,
                config(),
                &self.queues.quota.account(&self.partition.key.group),
            ));
            state.log.configure(machine.config());
            (state.created_ms, state.is_unknown) = (version.created_ms, false);
        });
        self.partition.changed.notify_one();
        Some(version)
    }

    /// The start offset is final, so it must follow every setting that any broker has acknowledged.
    async fn first_start_offset(&self) -> Offset {
        let config = || self.queues.config_of(&self.partition.key, &self.partition.replica);
        let assumed = config();
        // With `latest`, the group keeps the records that arrive during the confirmation.
        let offset = self.start_offset_for(&assumed).await;
        self.queues.confirmations.wait(&self.queues.broker.metadata).await;
        let confirmed = config();
        let is_unchanged = confirmed.offset_reset == assumed.offset_reset
            && confirmed.is_read_committed == assumed.is_read_committed;
        if is_unchanged { offset } else { self.start_offset_for(&confirmed).await }
    }

    async fn start_offset_for(&self, config: &Config) -> Offset {
        loop {
            let now = self.queues.broker.clock.wall_ms();
            if let Some(offset) = find_start(&self.partition.replica, config, now).await {
                return offset;
            }
            sleep(MIN_BACKOFF).await;
        }
    }
}

/// Runs the timers and the schedule. Returns the milliseconds until the next turn, or `None` once it is unused.
fn turn(state: &mut State, view: LogView, now: Timestamps) -> Option<u64> {
    let unused_ms = now.now_ms - state.used_ms;
    let mut is_needed =
        unused_ms < UNUSED_MS || !state.members.is_empty() || now.now_ms < state.watched_until_ms;
    let mut next_turn_ms = now.now_ms + TICK_MS;
    if let Some(machine) = &mut state.machine {
        machine.handle_log_change(view.visible(machine.config()));
        machine.handle_timeout(now);
        if std::mem::replace(&mut state.tick, now.now_ms / TICK_MS) != now.now_ms / TICK_MS {
            machine.limit_retries(now);
        }
        if machine.returned_from(0).next().is_none() {
            state.log.copies.keep(0);
        }
        if machine.needs_refill() {
            next_turn_ms = now.now_ms + if machine.refill(&mut state.log) { 0 } else { REFILL_BACKOFF_MS };
        }
        next_turn_ms = next_turn_ms.min(machine.poll_timeout(now));
        is_needed = is_needed
            || machine.is_dirty()
            || state.begun_write > state.stored_write
            || machine.has_pending();
    }
    state.next_turn_ms = next_turn_ms;
    is_needed.then(|| next_turn_ms.saturating_sub(now.now_ms))
}
