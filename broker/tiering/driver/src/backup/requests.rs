//! Uploads at full speed: on request, before a deletion, and before the whole cluster stops.

use super::taker::{Haste, Obstacle};
use crate::access::Rights;
use crate::{Tier, blocking};
use futures::future;
use ottla_bucket::TierError;
use ottla_client::ClientError;
use ottla_replication::replicas::{Partition, lock_log};
use ottla_types::backup::{PeerRequest, PeerResponse, Uploaded};
use ottla_types::{BrokerId, Offset, TimestampMs, TopicId, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// A request for a moment or a deletion is answered within this time, which is below the timeout of its client.
const PATIENCE: Duration = Duration::from_secs(18);
/// A topic that is about to be deleted refuses writes for this long, unless the deletion is given up earlier.
const CLOSED_MS: u64 = 45_000;
/// A moment that has failed is tried again for this long, since leaders may just have changed.
const RETRY_TIME: Duration = Duration::from_secs(4);
/// The last moment can wait for a transaction whose producer is no longer served.
const FINAL_PATIENCE: Duration = Duration::from_secs(3);
/// A leader waits at most this long for the upload of records that are to be deleted.
const DELETION_PATIENCE: Duration = Duration::from_secs(8);
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// More do not fit into a request.
const MAX_TOPICS: usize = 1_000;

type Leaders = BTreeMap<TopicIdPartition, BrokerId>;

impl Tier {
    /// Makes the present the moment to which a restore returns. Another broker passes the request to the first one.
    pub async fn upload_all(self: &Arc<Self>, is_final: bool) -> Result<Uploaded, TierError> {
        if !self.broker.metadata.image().has_backups() {
            return Err(TierError::unavailable("no topic is backed up; see ottla.backup.enable"));
        }
        match self.other_taker() {
            Some(first) => {
                self.peers().await?.upload_all_at(first.0, is_final).await.map_err(TierError::unavailable)
            }
            None => self.take_now(is_final).await,
        }
    }

    fn other_taker(&self) -> Option<BrokerId> {
        self.first_broker().filter(|first| *first != self.broker.config.node_id)
    }

    async fn take_now(self: &Arc<Self>, is_final: bool) -> Result<Uploaded, TierError> {
        let deadline = Instant::now() + PATIENCE;
        let earlier = self.broker.metadata.image().moments();
        // The paced work may have taken the lock again before this request has queued for it.
        let mut locking = std::pin::pin!(self.backup.taker.lock());
        let mut taker = loop {
            self.backup.interrupt.notify_waiters();
            match timeout(POLL_INTERVAL, &mut locking).await {
                Ok(taker) => break taker,
                Err(_) if Instant::now() < deadline => {}
                Err(_) => return Ok(self.waiting()),
            }
        };
        let present = self.broker.metadata.image().moments();
        if is_final && present.is_final && present.published > earlier.published {
            return Ok(Uploaded::Until(present.published_time));
        }
        let retry_until = Instant::now() + RETRY_TIME;
        let time: TimestampMs = loop {
            match timeout_at(deadline, self.take_moment(&mut taker, Haste::Hurried)).await {
                Ok(Ok(time)) => break time,
                Ok(Err(obstacle)) if Instant::now() >= retry_until || self.cannot_upload() => {
                    return Err(failure(&obstacle));
                }
                Ok(Err(_)) => sleep(4 * POLL_INTERVAL).await,
                Err(_) => return Ok(self.waiting()),
            }
        };
        taker.due_ms = self.broker.clock.now_ms() + self.settings.backup_interval_ms;
        if !is_final {
            return Ok(Uploaded::Until(time));
        }
        // Clients have kept writing during the first moment, so that their transactions could end.
        match timeout(FINAL_PATIENCE, self.take_moment(&mut taker, Haste::Final)).await {
            Ok(Ok(time)) => Ok(Uploaded::Until(time)),
            Ok(Err(obstacle)) => Err(failure(&obstacle)),
            Err(_) => Ok(self.waiting()),
        }
    }

    /// A bucket that has not been checked yet may work in a moment.
    fn cannot_upload(&self) -> bool {
        self.has_failed_check() || matches!(self.rights(), Rights::ReadOnly(_))
    }

    fn waiting(&self) -> Uploaded {
        let held_by = self.backup.held_by.lock();
        Uploaded::Waiting(
            held_by.as_ref().map_or_else(|| "the bucket is slow".to_owned(), |it| it.describe(|_| true)),
        )
    }

    /// Uploads everything before the whole cluster stops. The caller sets the deadline.
    pub async fn back_up_before_stop(self: &Arc<Self>) -> Result<(), String> {
        if self.cannot_upload() {
            return Err("the bucket cannot be used".to_owned());
        }
        let take = async {
            if !self.broker.metadata.confirm(QUORUM_TIMEOUT).await {
                return Err("the cluster has no controller".to_owned());
            }
            let uploaded = match self.other_taker() {
                None => self.take_now(true).await.map_err(|error| error.to_string())?,
                Some(first) => {
                    let peers = self.peers().await.map_err(|error| error.to_string())?;
                    match peers.upload_all_at(first.0, true).await {
                        Ok(uploaded) => uploaded,
                        Err(error @ ClientError::Refused { .. }) => return Err(error.to_string()),
                        // The first broker is stopping too, and takes the moment unasked.
                        Err(_) => future::pending().await,
                    }
                }
            };
            match uploaded {
                Uploaded::Until(_) => Ok(()),
                Uploaded::Waiting(cause) => Err(cause),
            }
        };
        // Without a moment, `ottla cluster restore --latest` still finds the records.
        future::join(take, self.upload_led(None)).await.0
    }

    /// Closes topics that are about to be deleted, and uploads their last records. Returns a partition of each topic
    /// whose undeletion would still lack some. A cluster that only reads its bucket promises no undeletion.
    pub async fn upload_before_deletion(self: &Arc<Self>, topics: Vec<TopicId>) -> BTreeMap<TopicId, i32> {
        let mut complete = Leaders::new();
        if self.unsaved(&topics, &complete).is_empty() {
            return BTreeMap::new();
        }
        let upload = async {
            loop {
                let unsaved = self.unsaved(&topics, &complete);
                complete.extend(self.ask_leaders_of(&unsaved, |topics| PeerRequest::Upload { topics }).await);
                if self.unsaved(&topics, &complete).is_empty() {
                    return;
                }
                sleep(4 * POLL_INTERVAL).await;
            }
        };
        let _ = timeout(PATIENCE, future::join(upload, self.date_deletions())).await;
        let unsaved = self.unsaved(&topics, &complete).into_keys();
        let refused: BTreeMap<TopicId, i32> = unsaved.map(|id| (id.topic_id, id.partition)).collect();
        let closed = self.unsaved(&Vec::from_iter(refused.keys().copied()), &Leaders::new());
        let reopen = self.ask_leaders_of(&closed, |topics| PeerRequest::Reopen { topics });
        let _ = timeout(QUORUM_TIMEOUT, reopen).await;
        refused
    }

    /// The partitions of `topics` that are backed up, except those that their present leader has completed.
    fn unsaved(&self, topics: &[TopicId], complete: &Leaders) -> Leaders {
        if matches!(self.rights(), Rights::ReadOnly(_)) {
            return Leaders::new();
        }
        let image = self.broker.metadata.image();
        let topics = topics
            .iter()
            .filter(|id| image.outlasts_deletion(**id, &self.broker.config.static_settings))
            .filter_map(|id| image.topic(*id));
        let partitions = topics.flat_map(|topic| {
            let id = |partition| TopicIdPartition { topic_id: topic.id, partition };
            (0..).zip(&topic.partitions).map(move |(number, partition)| (id(number), partition.leader))
        });
        partitions.filter(|(id, leader)| complete.get(id) != Some(leader)).collect()
    }

    /// Sends each leader a request about its topics. Returns the partitions that they report as complete.
    async fn ask_leaders_of(
        self: &Arc<Self>,
        partitions: &Leaders,
        request: fn(Vec<TopicId>) -> PeerRequest,
    ) -> Leaders {
        let mut by_leader: BTreeMap<BrokerId, BTreeSet<TopicId>> = BTreeMap::new();
        for (id, leader) in partitions.iter().filter(|(_, leader)| !leader.is_none()) {
            by_leader.entry(*leader).or_default().insert(id.topic_id);
        }
        let ask = async |(leader, topics): (BrokerId, BTreeSet<TopicId>)| {
            let request = request(topics.into_iter().take(MAX_TOPICS).collect());
            let answer = timeout(DELETION_PATIENCE + QUORUM_TIMEOUT, self.direct(leader, request)).await;
            let Ok(Ok(PeerResponse::Complete(complete))) = answer else { return Vec::new() };
            complete.into_iter().map(|id| (id, leader)).collect()
        };
        let asked: Vec<_> = by_leader.into_iter().map(ask).collect();
        future::join_all(asked).await.into_iter().flatten().collect()
    }

    pub(super) async fn reopen(self: &Arc<Self>, topics: Vec<TopicId>) -> Result<(), TierError> {
        let tier = self.clone();
        blocking(move || {
            let topics = topics.into_iter().filter_map(|id| tier.broker.replicas.topic_by_id(id));
            for replica in topics.flat_map(|topic| topic.partitions()) {
                replica.lock_unless_hung().into_iter().for_each(|mut state| state.tier.closed_until_ms = 0);
            }
            Ok(())
        })
        .await
    }

    /// Uploads the records that this broker leads of `topics`, which it closes, or of all that are backed up. Returns
    /// the partitions for which that has succeeded in time.
    pub(super) async fn upload_led(self: &Arc<Self>, topics: Option<&[TopicId]>) -> Vec<TopicIdPartition> {
        let image = self.broker.metadata.image();
        let is_wanted =
            |id: TopicId| image.is_backed_up(id) && topics.is_none_or(|topics| topics.contains(&id));
        let replicas = self.tiered_replicas().into_iter().filter(|replica| is_wanted(replica.id.topic_id));
        let mut waiting: Vec<(Arc<Partition>, Option<Offset>)> =
            replicas.map(|replica| (replica, None)).collect();
        let (deadline, mut complete) = (Instant::now() + DELETION_PATIENCE, Vec::new());
        let closed_until_ms = topics.map_or(0, |_| self.broker.clock.now_ms() + CLOSED_MS);
        loop {
            let tier = self.clone();
            let checked = blocking(move || {
                let mut done = Vec::new();
                waiting.retain_mut(|(replica, end_offset)| {
                    let is_done = tier.hasten(replica, end_offset, closed_until_ms);
                    done.extend((is_done == Some(true)).then_some(replica.id));
                    is_done == Some(false)
                });
                Ok((waiting, done))
            });
            let Ok((remaining, done)) = checked.await else { return complete };
            complete.extend(done);
            if remaining.is_empty() || self.cannot_upload() || Instant::now() >= deadline {
                return complete;
            }
            waiting = remaining;
            self.has_work.notify_one();
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns whether a leader has uploaded its records below `end_offset`, which the first call sets.
    fn hasten(
        &self,
        replica: &Arc<Partition>,
        end_offset: &mut Option<Offset>,
        closed_until_ms: u64,
    ) -> Option<bool> {
        let mut state = replica.lock_unless_hung().filter(|state| state.leader().is_ok())?;
        if end_offset.is_none() {
            state.tier.closed_until_ms = state.tier.closed_until_ms.max(closed_until_ms);
        }
        let mut local = lock_log(&state.log).ok()?;
        let end_offset = *end_offset.get_or_insert_with(|| local.log_end_offset());
        if end_offset == 0 {
            return Some(true);
        }
        let stable_offset = local.last_stable_offset(state.high_watermark());
        let log = self.current_log(replica, &state, &local)?;
        let mut status = log.status.lock();
        let start_offset = local.log_start_offset();
        let uploaded_offset = local.tiered_end_offset().max(status.exhausted_offset).max(start_offset);
        status.has_turn |= uploaded_offset < end_offset.min(stable_offset);
        // An undeletion returns all that the manifest lists, so that must not include deleted records.
        let listed_offset = status.written.as_ref().map_or(0, |written| written.start_offset);
        let must_trim = closed_until_ms > 0 && listed_offset < start_offset;
        if must_trim {
            status.next_round_ms = 0;
        }
        Some(uploaded_offset >= end_offset && !must_trim)
    }

    /// Lets the pending moment first upload the records that a client wants to delete, which end at these offsets. An
    /// application that is restored to that moment has yet to process them.
    pub async fn await_backup_of(&self, mut deletions: Vec<(Arc<Partition>, Offset)>, deadline: Instant) {
        let deadline = deadline.min(Instant::now() + DELETION_PATIENCE);
        loop {
            deletions.retain(|(replica, offset)| {
                let Some(mut state) = replica.lock_unless_hung() else { return false };
                let is_needed = state.log().is_ok_and(|log| state.tier.backup_needs(&log, *offset));
                state.tier.mark.is_awaited =
                    is_needed && state.tier.has_working_bucket && Instant::now() < deadline;
                state.tier.mark.is_awaited
            });
            if deletions.is_empty() {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn failure(obstacle: &Obstacle) -> TierError {
    TierError::Unavailable(obstacle.describe(|_| true))
}
