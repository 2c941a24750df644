//! Deletes the log of a replica that was reassigned, or keeps it as a stray log, once the partition's leader has said
//! what the bucket has lost. See [`ottla_bucket::moved`] for the rule.

use super::{Failure, Tier, blocking, within_timeout};
use futures::future;
use ottla_bucket::manifest::Pages;
use ottla_bucket::moved::{Fate, fate};
use ottla_bucket::names::Folder;
use ottla_bucket::{TierError, presence};
use ottla_client::Admin;
use ottla_metadata::Image;
use ottla_node::network::LogLimit;
use ottla_replication::replicas::Partition;
use ottla_storage::{MovedLog, MovedRecords};
use ottla_types::tier::{Assurance, LossReport};
use ottla_types::{BrokerId, Offset, TopicIdPartition};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The moved logs of one leader, by the name of their topic.
type Questions = BTreeMap<Arc<str>, Vec<(MovedLog, MovedRecords)>>;

/// A [`Fate`] that needs no further request.
enum Verdict {
    Delete,
    Keep,
    Wait,
}

enum Step {
    Apply(Verdict),
    Ask { leader: BrokerId, topic: Arc<str>, records: MovedRecords },
}

/// What a leader has last reported about the partitions of one topic.
struct Inquiry<'a> {
    admin: &'a Admin,
    leader: BrokerId,
    topic: Arc<str>,
    reports: Vec<LossReport>,
}

impl Inquiry<'_> {
    async fn refresh(&mut self) -> Result<(), TierError> {
        // If the request fails, the earlier reports must not decide about the next log.
        self.reports.clear();
        self.reports = within_timeout(self.admin.bucket_losses(self.leader.0, &self.topic)).await?;
        Ok(())
    }

    fn fate(&self, partition: i32, first_offset: Offset) -> Fate {
        let report = self.reports.iter().find(|report| report.partition == partition);
        report.map_or(Fate::Wait, |report| fate(first_offset, report))
    }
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
            let mut inquiry = Inquiry { admin: &admin, leader, topic, reports: Vec::new() };
            inquiry.refresh().await?;
            for (log, records) in logs {
                let settled = match self.judge(&mut inquiry, &log, records).await {
                    Ok(verdict) => self.apply(log, verdict).await,
                    Err(error) => Err(error),
                };
                outcome = outcome.and(settled);
            }
        }
        outcome
    }

    async fn judge(
        &self,
        inquiry: &mut Inquiry<'_>,
        log: &MovedLog,
        records: MovedRecords,
    ) -> Result<Verdict, TierError> {
        let id = TopicIdPartition { topic_id: records.topic_id, partition: log.partition.partition };
        if let Fate::Confirm(offsets) = inquiry.fate(id.partition, records.first_offset) {
            if !self.confirm_moved(inquiry, id, offsets).await? {
                return Ok(Verdict::Wait);
            }
            // A confirmation can be slow, and does not see the damaged content that a reader may have met meanwhile.
            inquiry.refresh().await?;
        }
        Ok(match inquiry.fate(id.partition, records.first_offset) {
            // If the leader has deleted more records during the confirmation, it has confirmed those itself.
            Fate::Delete | Fate::Confirm(_) => Verdict::Delete,
            Fate::Keep => Verdict::Keep,
            Fate::Wait => Verdict::Wait,
        })
    }

    /// False if the bucket cannot be asked. If an object is missing, the leader's next report shows whether that leader
    /// could repair it.
    async fn confirm_moved(
        &self,
        inquiry: &Inquiry<'_>,
        id: TopicIdPartition,
        offsets: Range<Offset>,
    ) -> Result<bool, TierError> {
        let image = self.broker.metadata.image();
        // A request that hangs would delay the other logs. In a wrong bucket, every object would seem to be missing.
        let Some(tier_id) = image.tier_id(id.topic_id).filter(|_| self.has_passed_check()) else {
            return Ok(false);
        };
        let folder = Folder::new(self.bucket.clone(), image.bucket_root(), id, tier_id);
        drop(image);
        let pages = Pages { folder: &folder, cache: &self.page_cache };
        let Some(missing) = presence::find_missing(pages, offsets).await? else { return Ok(true) };
        within_timeout(inquiry.admin.report_bucket_damage(inquiry.leader.0, id, missing.last_offset)).await?;
        Err(missing.damage)
    }

    async fn apply(&self, log: MovedLog, verdict: Verdict) -> Result<(), TierError> {
        let dirs = self.broker.dirs.clone();
        match verdict {
            Verdict::Delete => {
                blocking(move || dirs.delete_moved(&log).map_err(TierError::unavailable)).await
            }
            Verdict::Keep => blocking(move || dirs.keep_moved(&log).map_err(TierError::unavailable)).await,
            Verdict::Wait => Err(TierError::Unavailable(format!(
                "no leader of {} has confirmed that the bucket has its records",
                log.partition
            ))),
        }
    }

    /// Leaves out the partitions that this broker does not lead, or whose disk hangs or has failed.
    pub async fn describe_losses(&self, topic: &str) -> Result<Vec<LossReport>, TierError> {
        if !self.has_current_metadata() {
            return Err(TierError::unavailable("the broker may have missed an election"));
        }
        let Some(topic) = self.broker.replicas.topic(topic) else { return Ok(Vec::new()) };
        let now_ms = self.broker.clock.now_ms();
        blocking(move || Ok(topic.partitions().iter().filter_map(|it| report_loss(it, now_ms)).collect()))
            .await
    }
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

fn report_loss(replica: &Partition, now_ms: u64) -> Option<LossReport> {
    let state = replica.lock_unless_hung().filter(|state| state.leader().is_ok())?;
    let log = state.log().ok()?;
    Some(LossReport {
        partition: replica.id.partition,
        log_start_offset: log.log_start_offset(),
        local_start_offset: log.local_start_offset(),
        lost_end_offset: state.tier.lost_end_offset,
        assurance: if state.is_informed(now_ms) { Assurance::Confirmed } else { Assurance::Pending },
    })
}
