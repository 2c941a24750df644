//! The first broker's work on a moment: it has the marks taken, waits for their uploads, and publishes them.
//!
//! The order of writes: the records and the coordinators' state, the metadata, the moment, and only then its number in
//! the cluster's metadata. That number lets the replicas compact and trim, so the bucket is never behind it.

use super::marks::marked_topics;
use crate::{ANSWER_TIMEOUT, Tier};
use futures::{TryStreamExt, future};
use ottla_backup::moment::{Moment, Round};
use ottla_bucket::backup::{Subject, marked_coordinators};
use ottla_bucket::collect::MAX_NAMES;
use ottla_bucket::manifest::Author;
use ottla_bucket::{Bucket, TierError};
use ottla_controller::TierCommand;
use ottla_metadata::Image;
use ottla_metadata::record::RestoreStage;
use ottla_types::backup::{Mark, PeerRequest, PeerResponse, Secured};
use ottla_types::{
    BrokerId, TRANSACTIONS_TOPIC, TimestampMs, TopicIdPartition, fail_point, is_internal_topic,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Clients' writes wait at most this long for a broker that has stopped answering.
const HOLD_MS: u64 = 1_000;
/// When all brokers are stopping, writes wait until they have stopped.
const FINAL_HOLD_MS: u64 = 5_000;
const MAX_ROUNDS: u32 = 12;
const MARKS_PER_REQUEST: usize = 2_000;
const RETRY_MS: u64 = 5_000;
const HURRIED_POLL: Duration = Duration::from_millis(25);
/// A restore may still be reading the coordinators' state of an earlier moment.
const GRACE_MS: u64 = 300_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Haste {
    Paced,
    /// The uploads ignore their pace.
    Hurried,
    /// Besides, no write is accepted after the moment.
    Final,
}

/// Why a moment is not complete.
#[derive(Debug, Clone)]
pub(super) struct Obstacle {
    /// The topic and the number of the partition, if one is the cause.
    pub partition: Option<(Arc<str>, i32)>,
    pub cause: String,
}

impl Obstacle {
    fn at(image: &Image, id: TopicIdPartition, cause: impl ToString) -> Self {
        let partition = image.topic(id.topic_id).map(|topic| (topic.name.clone(), id.partition));
        Self { partition, cause: cause.to_string() }
    }

    pub fn describe(&self, is_visible: impl Fn(&str) -> bool) -> String {
        match &self.partition {
            Some((topic, partition)) if is_visible(topic) => format!("{topic}-{partition}: {}", self.cause),
            Some(_) => "a hidden partition".to_owned(),
            None => self.cause.clone(),
        }
    }
}

impl From<TierError> for Obstacle {
    fn from(error: TierError) -> Self {
        Self { partition: None, cause: error.to_string() }
    }
}

fn obstacle(cause: &str) -> Obstacle {
    Obstacle { partition: None, cause: cause.to_owned() }
}

#[derive(Debug, Default)]
pub(super) struct Taker {
    /// No paced moment begins before this time.
    pub due_ms: u64,
    /// Since when no moment has named each of these objects.
    unused_since_ms: BTreeMap<String, u64>,
}

/// A moment whose marks are taken.
struct Pending {
    owner: u32,
    token: u64,
    number: u64,
    moment: Moment,
}

/// Fails unless the present leader of each partition has marked it.
fn check_leaders(image: &Image, round: &Round) -> Result<(), Obstacle> {
    for topic in marked_topics(image).filter_map(|id| image.topic(id)) {
        for (partition, state) in (0..).zip(&topic.partitions) {
            let id = TopicIdPartition { topic_id: topic.id, partition };
            if round.leader_epoch(id) != Some(state.leader_epoch) {
                return Err(Obstacle::at(image, id, "it has no leader that serves"));
            }
        }
    }
    Ok(())
}

impl Tier {
    pub(crate) async fn take_moments(self: Arc<Self>) {
        let clock = self.broker.clock;
        loop {
            sleep(self.settings.tick()).await;
            if self.check_taker().is_err() {
                *self.backup.held_by.lock() = None;
                continue;
            }
            let interrupted = self.backup.interrupt.notified();
            let mut taker = self.backup.taker.lock().await;
            if clock.now_ms() < taker.due_ms {
                continue;
            }
            taker.due_ms = clock.now_ms() + self.settings.backup_interval_ms;
            let taken = tokio::select! {
                biased;
                () = interrupted => continue,
                taken = self.take_moment(&mut taker, Haste::Paced) => taken,
            };
            if let Err(obstacle) = taken {
                tracing::debug!(cause = obstacle.describe(|_| true), "the backup has given up a moment");
                taker.due_ms = taker.due_ms.min(clock.now_ms() + RETRY_MS);
            }
        }
    }

    /// Returns the number of the owner, if this broker can take a moment.
    pub(super) fn check_taker(&self) -> Result<u32, Obstacle> {
        let image = self.broker.metadata.image();
        if !self.is_first_broker() {
            Err(obstacle("another broker takes the moments"))
        } else if !image.has_backups() || image.restore_stage() == RestoreStage::Running {
            Err(obstacle("no topic is backed up"))
        } else if self.has_failed_check() {
            Err(obstacle("the bucket cannot be used; see `ottla cluster health`"))
        } else {
            self.rights().owner().ok_or_else(|| obstacle("the cluster does not own its bucket"))
        }
    }

    /// Returns the time of the moment. The caller may drop this at any point.
    pub(super) async fn take_moment(
        self: &Arc<Self>,
        taker: &mut Taker,
        haste: Haste,
    ) -> Result<TimestampMs, Obstacle> {
        let take = async {
            let mut pending = self.take_marks(haste).await?;
            let stored = self.await_uploads(&mut pending, haste).await?;
            let time = pending.moment.time;
            let unused = self.publish(pending, haste, stored).await?;
            if let Err(error) = self.delete_unused(taker, unused).await {
                tracing::debug!(%error, "cannot delete the objects of earlier moments");
            }
            Ok(time)
        };
        let taken: Result<TimestampMs, Obstacle> = Box::pin(take).await;
        *self.backup.held_by.lock() = taken.clone().err();
        taken
    }

    async fn ask_all(
        self: &Arc<Self>,
        brokers: &[BrokerId],
        request: PeerRequest,
    ) -> Result<Round, Obstacle> {
        let asked: Vec<_> = brokers
            .iter()
            .map(|broker| timeout(ANSWER_TIMEOUT, self.direct(*broker, request.clone())))
            .collect();
        let mut looks = Vec::new();
        for (broker, answer) in brokers.iter().zip(future::join_all(asked).await) {
            match answer.unwrap_or_else(|_| Err(TierError::unavailable("no answer"))) {
                Ok(PeerResponse::Look(look)) => looks.push(look),
                Ok(_) => {}
                Err(error) => return Err(obstacle(&format!("broker {broker}: {error}"))),
            }
        }
        Ok(Round::new(looks))
    }

    async fn take_marks(self: &Arc<Self>, haste: Haste) -> Result<Pending, Obstacle> {
        let owner = self.check_taker()?;
        let image = self.broker.metadata.image();
        let leaders =
            marked_topics(&image).filter_map(|id| image.topic(id)).flat_map(|topic| &topic.partitions);
        let leaders: BTreeSet<BrokerId> =
            leaders.map(|it| it.leader).filter(|leader| !leader.is_none()).collect();
        let brokers = Vec::from_iter(leaders);
        // No client waits for a moment that cannot succeed.
        let first = self.ask_all(&brokers, PeerRequest::Look { hold_ms: 0 }).await?;
        check_leaders(&image, &first)?;
        let token = image.valid_bucket_claim().map_or(0, |claim| claim.token);
        let number = image.moments().begun + 1;
        self.submit(TierCommand::BeginMoment { token, number }).await?;

        let hold_ms = if haste == Haste::Final { FINAL_HOLD_MS } else { HOLD_MS };
        let still = self.await_stillness(&image, &brokers, first, hold_ms).await;
        let time = self.broker.clock.wall_ms();
        if haste != Haste::Final {
            // A gate that misses this opens by itself.
            let _ = self.ask_all(&brokers, PeerRequest::Release {}).await;
        }
        let round = still?;

        // Neither an election nor another taker may have come before the last round.
        let is_confirmed = self.broker.metadata.confirm(ANSWER_TIMEOUT).await;
        let image = self.broker.metadata.image();
        if !is_confirmed || image.moments().begun != number {
            return Err(obstacle("the controller has not confirmed the moment"));
        }
        check_leaders(&image, &round)?;
        let mut marks = round.into_marks();
        marks.retain(|mark| Some(mark.id().topic_id) != image.topic_id(TRANSACTIONS_TOPIC));
        let since =
            |topic| Some((topic, image.folder_of(topic)?.backed_up_since.filter(|since| *since > 0)?));
        let late_topics =
            image.tiered_topics().filter_map(since).map(|(topic, since)| (topic.to_string(), since));
        Ok(Pending {
            owner,
            token,
            number,
            moment: Moment { time, marks, late_topics: late_topics.collect() },
        })
    }

    async fn await_stillness(
        self: &Arc<Self>,
        image: &Image,
        brokers: &[BrokerId],
        mut earlier: Round,
        hold_ms: u64,
    ) -> Result<Round, Obstacle> {
        let is_mirrored = |id| image.mirrored(id).is_some_and(|copy| !copy.topic.has_ended());
        for attempt in 0..MAX_ROUNDS {
            // The brokers finish what they had begun, such as the markers of a transaction.
            if attempt > 2 {
                sleep(Duration::from_millis(attempt.into())).await;
            }
            let round = self.ask_all(brokers, PeerRequest::Look { hold_ms }).await?;
            fail_point!("backup-looks-once", return Ok(round));
            if round.repeats(&earlier, is_mirrored) {
                return Ok(round);
            }
            earlier = round;
        }
        Err(obstacle("the partitions have not stood still"))
    }

    /// Returns the names of all stored states of coordinators, which include those of the moment.
    async fn await_uploads(
        self: &Arc<Self>,
        pending: &mut Pending,
        haste: Haste,
    ) -> Result<BTreeSet<String>, Obstacle> {
        let mut waiting = std::mem::take(&mut pending.moment.marks);
        loop {
            if self.check_taker()? != pending.owner {
                return Err(obstacle("the bucket has another owner"));
            }
            waiting = self.ask_leaders(pending, waiting, haste).await?;
            if !waiting.is_empty() {
                sleep(if haste == Haste::Paced { self.settings.tick() } else { HURRIED_POLL }).await;
                continue;
            }
            let folder = marked_coordinators(self.broker.metadata.image().bucket_root());
            let stored: BTreeSet<String> =
                self.bucket.list(&folder).try_collect().await.map_err(TierError::from)?;
            let is_lost = |mark: &mut Mark| !mark.object.is_empty() && !stored.contains(&mark.object);
            waiting.extend(pending.moment.marks.extract_if(.., is_lost));
            if waiting.is_empty() {
                pending.moment.marks.sort_unstable_by_key(Mark::id);
                return Ok(stored);
            }
        }
    }

    /// Adds the marks that are secured to the moment, and returns the others.
    async fn ask_leaders(
        self: &Arc<Self>,
        pending: &mut Pending,
        marks: Vec<Mark>,
        haste: Haste,
    ) -> Result<Vec<Mark>, Obstacle> {
        let image = self.broker.metadata.image();
        let mut by_leader: BTreeMap<BrokerId, Vec<Mark>> = BTreeMap::new();
        for mark in marks {
            let id = mark.id();
            let is_needed = image.is_backed_up(id.topic_id)
                || image.topic(id.topic_id).is_some_and(|it| is_internal_topic(&it.name));
            if let Some(partition) = image.partition(id).filter(|_| is_needed) {
                by_leader.entry(partition.leader).or_default().push(mark);
            }
        }
        let (number, hurries) = (pending.number, haste != Haste::Paced);
        let ask = async |leader: BrokerId, marks: Vec<Mark>| {
            let request = PeerRequest::Secure { number, marks: marks.clone(), hurries };
            let answer = if leader.is_none() {
                Err(TierError::unavailable("it has no leader"))
            } else {
                self.direct(leader, request).await
            };
            let answers = match answer {
                Ok(PeerResponse::Secured(answers)) if answers.len() == marks.len() => answers,
                Ok(_) => {
                    vec![Secured::Never("its leader has not understood the request".to_owned()); marks.len()]
                }
                Err(error) => vec![Secured::Waiting(error.to_string()); marks.len()],
            };
            marks.into_iter().zip(answers)
        };
        let mut asked = Vec::new();
        for (leader, marks) in &by_leader {
            for chunk in marks.chunks(MARKS_PER_REQUEST) {
                asked.push(ask(*leader, chunk.to_vec()));
            }
        }
        let mut waiting = Vec::new();
        for (mut mark, secured) in future::join_all(asked).await.into_iter().flatten() {
            match secured {
                Secured::Done { end_offset, object } => {
                    if end_offset < mark.cut.end_offset {
                        mark.last_epoch = -1;
                    }
                    (mark.cut.end_offset, mark.object) = (end_offset, object);
                    pending.moment.marks.push(mark);
                }
                Secured::Waiting(cause) => {
                    if waiting.is_empty() {
                        *self.backup.held_by.lock() = Some(Obstacle::at(&image, mark.id(), cause));
                    }
                    waiting.push(mark);
                }
                Secured::Never(cause) => return Err(Obstacle::at(&image, mark.id(), cause)),
            }
        }
        Ok(waiting)
    }

    /// Returns those of the `stored` states of coordinators that the moment does not name.
    async fn publish(
        &self,
        pending: Pending,
        haste: Haste,
        mut stored: BTreeSet<String>,
    ) -> Result<BTreeSet<String>, Obstacle> {
        let Pending { owner, token, number, moment } = pending;
        self.back_up_metadata(&mut *self.written_as(owner).await).await?;
        self.check_taker()?;
        let subject = Subject::moments(self.broker.metadata.image().bucket_root());
        subject.store(&*self.bucket, Author { owner, leader_epoch: 0 }, number, &moment).await?;
        let is_final = haste == Haste::Final;
        self.submit(TierCommand::PublishMoment { token, number, time: moment.time, is_final }).await?;
        for mark in &moment.marks {
            stored.remove(&mark.object);
        }
        Ok(stored)
    }

    async fn delete_unused(&self, taker: &mut Taker, unused: BTreeSet<String>) -> Result<(), TierError> {
        let now_ms = self.broker.clock.now_ms();
        let known = std::mem::take(&mut taker.unused_since_ms);
        let dated = unused.into_iter().map(|name| (known.get(&name).copied().unwrap_or(now_ms), name));
        taker.unused_since_ms = dated.map(|(since_ms, name)| (name, since_ms)).collect();
        let grace_ms = GRACE_MS.min(100 * self.settings.backup_interval_ms);
        let expired = taker.unused_since_ms.iter().filter(|(_, since_ms)| now_ms >= **since_ms + grace_ms);
        self.delete_as_owner(expired.map(|(name, _)| name.clone()).take(MAX_NAMES).collect()).await?;
        self.delete_outdated(&Subject::moments(self.broker.metadata.image().bucket_root())).await
    }
}
