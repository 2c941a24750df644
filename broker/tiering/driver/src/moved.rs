//! Deletes the log of a replica that was reassigned, or keeps it as a stray log.
//!
//! The partition's leader answers for the records on its own disk, and the bucket has to [confirm](confirmation) the rest.

use super::{Failure, Tier, blocking, within_timeout};
use futures::future;
use ottla_bucket::TierError;
use ottla_bucket::confirmation::{self, Fate};
use ottla_bucket::history::History;
use ottla_bucket::manifest::Manifest;
use ottla_client::Admin;
use ottla_metadata::Image;
use ottla_node::network::LogLimit;
use ottla_replication::replicas::Partition;
use ottla_storage::{MovedLog, MovedRecords};
use ottla_types::tier::LocalStart;
use ottla_types::{BrokerId, Offset, TopicIdPartition};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The moved logs of one leader, by the name of their topic.
type Questions = BTreeMap<Arc<str>, Vec<(MovedLog, MovedRecords)>>;

enum Verdict {
    Delete,
    Keep,
    Wait,
}

enum Step {
    Apply(Verdict),
    Ask { leader: BrokerId, topic: Arc<str>, records: MovedRecords },
}

impl Tier {
    pub(super) async fn settle_moved_logs(self: Arc<Self>) {
        static LIMIT: LogLimit = LogLimit::new();
        let clock = self.broker.clock;
        let mut failure = Failure::default();
        loop {
            let pause = Duration::from_millis(failure.pause_ms(clock.now_ms()));
            tokio::time::sleep(self.settings.tick() + pause).await;
            // The metadata with which a broker starts can be older than its logs.
            let is_registered = self.broker.registration.is_active_in(&self.broker.metadata.image());
            if !(is_registered && self.has_current_metadata()) {
                continue;
            }
            let settled = Box::pin(self.settle(self.broker.dirs.moved_logs())).await;
            failure.record(clock.now_ms(), &settled);
            if let Some(error) = failure.lasting(clock.now_ms())
                && let Some(suppressed) = LIMIT.pass()
            {
                tracing::warn!(%error, suppressed, "the log of a reassigned replica cannot be deleted yet; retrying");
            }
        }
    }

    /// Tries all logs, and returns the first reason for which one remains.
    async fn settle(&self, logs: Vec<MovedLog>) -> Result<(), TierError> {
        let mut outcome = Ok(());
        let mut by_leader: BTreeMap<BrokerId, Questions> = BTreeMap::new();
        for log in logs {
            match self.next_step(&log).await {
                Ok(Step::Ask { leader, topic, records }) => {
                    by_leader.entry(leader).or_default().entry(topic).or_default().push((log, records));
                }
                Ok(Step::Apply(verdict)) => outcome = outcome.and(self.apply(log, verdict).await),
                Err(error) => outcome = outcome.and(Err(error)),
            }
        }
        let asked = by_leader.into_iter().map(|(leader, questions)| self.ask_leader(leader, questions));
        future::join_all(asked).await.into_iter().fold(outcome, Result::and)
    }

    async fn next_step(&self, log: &MovedLog) -> Result<Step, TierError> {
        let dirs = self.broker.dirs.clone();
        let wanted = log.clone();
        let records = blocking(move || dirs.read_moved(&wanted).map_err(TierError::unavailable)).await?;
        let Some(records) = records else { return Ok(Step::Apply(Verdict::Keep)) };
        Ok(step_by_metadata(&self.broker.metadata.image(), log.partition.partition, records))
    }

    async fn ask_leader(&self, leader: BrokerId, questions: Questions) -> Result<(), TierError> {
        let admin = within_timeout(self.own_cluster()).await?;
        let mut outcome = Ok(());
        for (topic, logs) in questions {
            let mut known = None;
            for (log, records) in logs {
                let starts = match known.take() {
                    Some(starts) => starts,
                    None => within_timeout(admin.local_starts(leader.0, &topic)).await?,
                };
                let led = starts.iter().find(|it| it.partition == log.partition.partition && it.is_leader);
                let verdict = match led.map(|led| only_in_bucket(records.first_offset, led)) {
                    // A confirmation can take hours, so the next log needs a new answer.
                    Some(offsets) if !offsets.is_empty() => {
                        self.confirm_moved(&admin, leader, &log, records, offsets).await
                    }
                    without_bucket => {
                        known = Some(starts);
                        Ok(without_bucket.map_or(Verdict::Wait, |_| Verdict::Delete))
                    }
                };
                outcome = outcome.and(async { self.apply(log, verdict?).await }.await);
            }
        }
        outcome
    }

    async fn confirm_moved(
        &self,
        admin: &Admin,
        leader: BrokerId,
        log: &MovedLog,
        records: MovedRecords,
        offsets: Range<Offset>,
    ) -> Result<Verdict, TierError> {
        let id = TopicIdPartition { topic_id: records.topic_id, partition: log.partition.partition };
        let image = self.broker.metadata.image();
        // A request that hangs would delay the other logs. In a wrong bucket, every object would seem to be missing.
        let Some(tier_id) = image.tier_id(id.topic_id).filter(|_| self.has_passed_check()) else {
            return Ok(Verdict::Wait);
        };
        let folder = self.folder(&image, id, tier_id);
        drop(image);
        let (dirs, moved) = (self.broker.dirs.clone(), log.clone());
        let end_offset = blocking(move || dirs.end_of_moved(&moved).map_err(TierError::unavailable)).await?;
        let offsets = offsets.start..offsets.end.min(end_offset);
        let history = History { epochs: Vec::new(), end_offset };
        match confirmation::fate(&folder, Manifest::load(&folder).await, &history, offsets).await {
            Fate::Delete => Ok(Verdict::Delete),
            Fate::Wait(error) => Err(error),
            // The topic may have been deleted, together with its objects.
            Fate::Keep(_) if self.broker.metadata.image().tier_id(id.topic_id) != Some(tier_id) => {
                Ok(Verdict::Wait)
            }
            Fate::Keep(missing) => {
                within_timeout(admin.report_bucket_damage(leader.0, id, missing.last_offset)).await?;
                Ok(Verdict::Keep)
            }
        }
    }

    async fn apply(&self, log: MovedLog, verdict: Verdict) -> Result<(), TierError> {
        let dirs = self.broker.dirs.clone();
        match verdict {
            Verdict::Delete => {
                blocking(move || dirs.delete_moved(&log).map_err(TierError::unavailable)).await
            }
            Verdict::Keep => blocking(move || dirs.keep_moved(&log).map_err(TierError::unavailable)).await,
            Verdict::Wait => Err(TierError::Unavailable(format!(
                "neither the leader nor the bucket has confirmed the records of {}",
                log.partition
            ))),
        }
    }

    /// Leaves out the replicas whose disk hangs or has failed.
    pub async fn describe_local_starts(&self, topic: &str) -> Result<Vec<LocalStart>, TierError> {
        if !self.has_current_metadata() {
            return Err(TierError::unavailable("the broker may have missed an election"));
        }
        let Some(topic) = self.broker.replicas.topic(topic) else { return Ok(Vec::new()) };
        blocking(move || Ok(topic.partitions().iter().filter_map(|replica| describe(replica)).collect()))
            .await
    }
}

/// The offsets from `first_offset` on that the partition still has, and that its leader lacks.
fn only_in_bucket(first_offset: Offset, leader: &LocalStart) -> Range<Offset> {
    first_offset.max(leader.log_start_offset)..leader.local_start_offset
}

fn step_by_metadata(image: &Image, partition: i32, records: MovedRecords) -> Step {
    let topic_id = records.topic_id;
    let Some((topic, state)) =
        image.topic(topic_id).zip(image.partition(TopicIdPartition { topic_id, partition }))
    else {
        // The metadata may have been restored from an older copy.
        return Step::Apply(if image.was_deleted(topic_id) { Verdict::Delete } else { Verdict::Keep });
    };
    if image.tier_id(topic_id).is_none() {
        // The end of the tiering has given up the records that only the bucket had.
        let has_ended = image.latest_tier(topic_id).is_some();
        return Step::Apply(if has_ended { Verdict::Delete } else { Verdict::Keep });
    }
    if state.leader.is_none() {
        return Step::Apply(Verdict::Wait);
    }
    Step::Ask { leader: state.leader, topic: topic.name.clone(), records }
}

fn describe(replica: &Partition) -> Option<LocalStart> {
    let state = replica.lock_unless_hung()?;
    let log = state.log().ok()?;
    Some(LocalStart {
        partition: replica.id.partition,
        is_leader: state.leader().is_ok(),
        log_start_offset: log.log_start_offset(),
        local_start_offset: log.local_start_offset(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bucket_is_not_asked_for_deleted_records_or_for_those_of_the_leader() {
        let leader =
            LocalStart { partition: 0, is_leader: true, log_start_offset: 30, local_start_offset: 90 };
        assert_eq!([0, 89, 90].map(|first| only_in_bucket(first, &leader)), [30..90, 89..90, 90..90]);
    }
}
