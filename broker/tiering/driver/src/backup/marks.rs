//! A leader's part in a moment: it marks the end of its log, and later tells when the bucket has the records.

use crate::coordinators::{Cursor, position_of};
use crate::{Tier, blocking};
use futures::{StreamExt, stream};
use ottla_backup::moment::is_same_epoch;
use ottla_bucket::TierError;
use ottla_bucket::backup::Subject;
use ottla_bucket::manifest::Author;
use ottla_controller::restore::COORDINATOR_TOPICS;
use ottla_metadata::Image;
use ottla_replication::replicas::remote::PendingMark;
use ottla_replication::replicas::{Partition, lock_log};
use ottla_types::backup::{Cut, Look, Mark, OpenTransaction, Secured};
use ottla_types::{LeaderEpoch, Offset, TRANSACTIONS_TOPIC, TopicId, is_internal_topic};
use std::sync::Arc;
use std::time::Duration;

const MAX_HOLD: Duration = Duration::from_secs(10);
/// A coordinator's partition is compacted again if no broker has asked about its mark for this long.
const MARK_LIFETIME_MS: u64 = 40_000;
const CONCURRENT_COORDINATORS: usize = 4;
const NO_LEADER: &str = "it has no leader";

/// The topics whose partitions are marked. The log of the transactions only shows whether they have stood still.
pub(super) fn marked_topics(image: &Image) -> impl Iterator<Item = TopicId> {
    let internal =
        COORDINATOR_TOPICS.iter().chain([&TRANSACTIONS_TOPIC]).filter_map(|name| image.topic_id(name));
    image.tiered_topics().filter(|topic| image.is_backed_up(*topic)).chain(internal)
}

/// Returns `None` unless the replica leads.
fn mark(replica: &Partition) -> Option<Mark> {
    let mut guard = replica.lock_unless_hung().filter(|state| state.leader().is_ok())?;
    let state = &mut *guard;
    let mut log = lock_log(&state.log).ok()?;
    let end_offset = log.log_end_offset();
    let mut open = Vec::new();
    if log.last_stable_offset(state.high_watermark()) < end_offset {
        let within = log.producers().filter(|producer| producer.transaction_start_offset >= 0);
        open.extend(within.map(|producer| OpenTransaction {
            producer_id: producer.producer_id.0,
            first_offset: producer.transaction_start_offset,
            commits: false,
        }));
        open.sort_unstable_by_key(|open| open.producer_id);
    }
    let cut = Cut { start_offset: log.log_start_offset(), end_offset, open };
    let compaction_limit = COORDINATOR_TOPICS.contains(&&*replica.topic).then(|| cut.stable_offset());
    let is_awaited = state.tier.mark.is_awaited;
    state.tier.mark = PendingMark { end_offset, compaction_limit, is_awaited, is_lost: false };
    let last_epoch = log.epoch_at(end_offset - 1).unwrap_or(LeaderEpoch::NONE);
    Some(Mark::new(replica.id, state.leader_epoch().0, last_epoch.0, cut))
}

fn waiting(cause: impl ToString) -> Secured {
    Secured::Waiting(cause.to_string())
}

fn held_back_at(stable_offset: Offset) -> Secured {
    waiting(format!(
        "its records from offset {stable_offset} on wait for a transaction, or for their replicas"
    ))
}

impl Tier {
    pub(super) async fn look(self: &Arc<Self>, hold_ms: u64) -> Result<Look, TierError> {
        if hold_ms > 0 {
            self.backup.gate.close_for(Duration::from_millis(hold_ms).min(MAX_HOLD));
        }
        self.renew_marks();
        let tier = self.clone();
        blocking(move || {
            let image = tier.broker.metadata.image();
            let committing = tier.backup.committing.get().map_or(Ok(Vec::new()), |source| source.0(&image));
            let committing =
                committing.map_err(|_| TierError::unavailable("a transaction coordinator is not ready"))?;
            let topics = marked_topics(&image).filter_map(|id| tier.broker.replicas.topic_by_id(id));
            let marks = topics.flat_map(|topic| topic.partitions()).filter_map(|replica| mark(&replica));
            Ok(Look { marks: marks.collect(), committing })
        })
        .await
    }

    fn renew_marks(&self) {
        *self.backup.marks_expire_ms.lock() = Some(self.broker.clock.now_ms() + MARK_LIFETIME_MS);
    }

    /// An absent bucket or a lost taker must not keep the coordinators' logs from being compacted.
    pub(super) async fn expire_marks(&self) {
        let now_ms = self.broker.clock.now_ms();
        if self.backup.marks_expire_ms.lock().take_if(|at_ms| *at_ms <= now_ms).is_none() {
            return;
        }
        let replicas = self.coordinator_replicas();
        let release = move || {
            for mut state in replicas.iter().filter_map(|replica| replica.lock_unless_hung()) {
                state.tier.mark.compaction_limit = None;
            }
        };
        let _ = ottla_runtime::spawn_blocking(release).await;
    }

    pub(super) async fn secure(
        self: &Arc<Self>,
        number: u64,
        marks: Vec<Mark>,
        hurries: bool,
    ) -> Result<Vec<Secured>, TierError> {
        let owner = self.rights().owner().filter(|_| !self.has_failed_check());
        let owner = owner.ok_or_else(|| TierError::unavailable("the broker cannot use the bucket"))?;
        self.renew_marks();
        let tier = self.clone();
        let checked = blocking(move || {
            let check = |mark: Mark| match tier.broker.replicas.get(mark.id()) {
                Some(replica) if is_internal_topic(&replica.topic) => Err((replica, mark)),
                replica => Ok(replica.and_then(|it| tier.secure_records(&it, &mark, hurries))),
            };
            Ok(marks.into_iter().map(check).collect::<Vec<_>>())
        })
        .await?;
        let finish = async |checked: Result<Option<Secured>, (Arc<Partition>, Mark)>| match checked {
            Ok(secured) => secured.unwrap_or_else(|| waiting(NO_LEADER)),
            Err((replica, mark)) => match self.secure_coordinator(&replica, mark, owner, number).await {
                Err(TierError::Fenced) => Secured::Never("its leader has changed".to_owned()),
                secured => secured.unwrap_or_else(waiting),
            },
        };
        let finishing: Vec<_> = checked.into_iter().map(finish).collect();
        Ok(stream::iter(finishing).buffered(CONCURRENT_COORDINATORS).collect().await)
    }

    /// Returns `None` unless the replica leads.
    fn secure_records(&self, replica: &Arc<Partition>, mark: &Mark, hurries: bool) -> Option<Secured> {
        let Cut { start_offset, end_offset, .. } = mark.cut;
        let done = |end_offset| Some(Secured::Done { end_offset, object: String::new() });
        if start_offset >= end_offset {
            return done(end_offset);
        }
        let mut guard = replica.lock_unless_hung().filter(|state| state.leader().is_ok())?;
        let state = &mut *guard;
        let mut local = lock_log(&state.log).ok()?;
        let last_epoch = local.epoch_at(end_offset - 1).filter(|_| end_offset > local.log_start_offset());
        // Only the leader that holds the mark knows whether a deletion has waited for the upload.
        let holds_mark =
            state.leader_epoch().0 == mark.leader_epoch && state.tier.mark.end_offset == end_offset;
        let is_lost = state.tier.mark.is_lost || !holds_mark && local.log_start_offset() > start_offset;
        if is_lost || local.log_end_offset() < end_offset || !is_same_epoch(mark, last_epoch) {
            return Some(Secured::Never("its records were removed before their upload".to_owned()));
        }
        state.tier.mark.end_offset = end_offset;
        let stable_offset = local.last_stable_offset(state.high_watermark());
        let log = self.current_log(replica, state, &local)?;
        let mut status = log.status.lock();
        if let Some(written) = status.written.as_ref().filter(|_| !status.has_lost_owner(self.rights()))
            && written.end_offset.max(status.exhausted_offset).max(local.log_start_offset()) >= end_offset
        {
            return done(end_offset.min(written.end_offset).max(start_offset));
        }
        if stable_offset < end_offset {
            return Some(held_back_at(stable_offset));
        }
        if hurries && !std::mem::replace(&mut status.has_turn, true) {
            self.has_work.notify_one();
        }
        Some(
            status
                .failure
                .0
                .as_ref()
                .map_or_else(|| waiting("it waits for its upload"), |(_, cause)| waiting(cause)),
        )
    }

    /// Stores the state of a coordinator's partition at its mark. A mark that names an object says that it is lost.
    async fn secure_coordinator(
        &self,
        replica: &Arc<Partition>,
        mark: Mark,
        owner: u32,
        number: u64,
    ) -> Result<Secured, TierError> {
        let Some((leader_epoch, stable_offset, purged_offset)) = position_of(replica) else {
            return Ok(waiting(NO_LEADER));
        };
        let done =
            |cursor: &Cursor| Secured::Done { end_offset: mark.cut.end_offset, object: cursor.name.clone() };
        let known = self.backup.cursors.lock().get(&replica.id).cloned();
        let known =
            known.filter(|(_, cursor)| cursor.leader_epoch == leader_epoch && cursor.name != mark.object);
        let is_held = || {
            let limit = replica.lock_unless_hung().and_then(|state| state.tier.mark.compaction_limit);
            leader_epoch.0 == mark.leader_epoch && limit == Some(mark.cut.stable_offset())
        };
        let release = || replica.lock_unless_hung().map(|mut state| state.tier.mark.compaction_limit = None);
        if let Some((_, cursor)) = known.as_ref().filter(|(cut, _)| *cut == mark.cut) {
            release();
            return Ok(done(cursor));
        }
        if !is_held() {
            self.backup.cursors.lock().remove(&replica.id);
            return Err(TierError::Fenced);
        }
        if stable_offset < mark.cut.end_offset {
            return Ok(held_back_at(stable_offset));
        }
        // Compaction may have removed tombstones that an old cursor has not seen.
        let earlier = known.filter(|(cut, cursor)| {
            cut.end_offset <= mark.cut.end_offset && cursor.end_offset >= purged_offset
        });
        let earlier = earlier.map(|(_, cursor)| cursor);
        let (backup, _) =
            self.merge_into(earlier.as_ref(), replica, leader_epoch, Some(mark.cut.clone())).await?;
        if !is_held() {
            return Err(TierError::Fenced);
        }
        let root = self.broker.metadata.image().bucket_root().to_owned();
        let subject = Subject::marked_coordinator(&root, &replica.topic, replica.id.partition);
        let name = subject
            .store(&*self.bucket, Author { owner, leader_epoch: leader_epoch.0 }, number, &backup)
            .await?;
        // The next backup reads the open transactions again, and applies the later records again in their order.
        let cursor = Cursor { leader_epoch, end_offset: mark.cut.stable_offset(), name };
        let secured = done(&cursor);
        self.backup.cursors.lock().insert(replica.id, (mark.cut.clone(), cursor));
        release();
        Ok(secured)
    }
}
