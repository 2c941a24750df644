//! Unclean recovery (KIP-966): elects the longest log when no replica is known to be complete, as after a
//! power outage.
//!
//! Brokers report the log ends of their leaderless partitions in every heartbeat. The controller elects as
//! soon as all replicas have reported. It elects without the missing ones
//! [`ControllerConfig::unclean_recovery_timeout_ms`] after a majority of the last ISR has reported, because
//! any two majorities share a replica: what a majority of the disks holds is kept.
//!
//! Eligible replicas whose processes were killed are compared too, because their volumes may have been reverted.
//! That takes `min.insync.replicas` of their logs and at least two, or any number after the same timeout.
//!
//! [`ControllerConfig::unclean_recovery_timeout_ms`]: super::Rules::unclean_recovery_timeout_ms

use super::Controller;
use super::draft::Draft;
use super::sweep::{self, TopicPolicyCache};
use ottla_metadata::{Image, PartitionImage};
use ottla_types::{BrokerId, LeaderEpoch, Offset, TopicIdPartition, fail_point};

/// How many of a log's newest leader epochs are reported.
const EPOCHS_REPORTED: usize = 4;

/// The end of a replica's log while its partition has no leader.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ReplicaLogInfo {
    /// The partition's leader epoch when the log was read. The report is valid in this epoch only.
    current_leader_epoch: LeaderEpoch,
    /// The epochs that have records, newest first, each with its end offset.
    epoch_ends: Vec<(LeaderEpoch, Offset)>,
}

impl ReplicaLogInfo {
    /// Describes a log from its leader epoch cache: `epochs` with their start offsets, oldest first.
    #[must_use]
    pub fn new(
        current_leader_epoch: LeaderEpoch,
        epochs: &[(LeaderEpoch, Offset)],
        log_end_offset: Offset,
    ) -> Self {
        let mut end = log_end_offset;
        // An epoch without records only shows that the replica was elected once.
        let with_records = epochs.iter().rev().filter(|(_, start)| *start < log_end_offset);
        let ends = with_records.map(|&(epoch, start)| (epoch, std::mem::replace(&mut end, start)));
        let mut epoch_ends: Vec<_> = ends.take(EPOCHS_REPORTED).collect();
        if epoch_ends.is_empty() && log_end_offset > 0 {
            epoch_ends.push((LeaderEpoch::NONE, log_end_offset));
        }
        Self { current_leader_epoch, epoch_ends }
    }

    /// The partitions that `broker` has to report.
    pub fn wanted_from(image: &Image, broker: BrokerId) -> impl Iterator<Item = TopicIdPartition> {
        let leaderless = image.leaderless_of(broker).into_iter();
        leaderless.filter(|key| image.partition(*key).is_some_and(|partition| partition.replicas.len() > 1))
    }

    /// The epoch of the last record and the log end offset. The epoch is `NONE` if retention has left no
    /// record.
    fn end(&self) -> (LeaderEpoch, Offset) {
        self.epoch_ends.first().copied().unwrap_or((LeaderEpoch::NONE, 0))
    }

    fn is_ahead_of(&self, other: &Self) -> bool {
        let (own, other) = (self.end(), other.end());
        if own.0.is_none() || other.0.is_none() { own.1 > other.1 } else { own > other }
    }

    /// True if `other` is known to be a prefix of this log.
    fn contains(&self, other: &Self) -> bool {
        let (epoch, end) = other.end();
        end == 0 || self.epoch_ends.iter().any(|own| own.0 == epoch && own.1 >= end)
    }
}

type Report<'a> = (BrokerId, &'a ReplicaLogInfo);

impl Controller {
    /// Elects leaders for those partitions of `broker` whose logs can be compared now. A partition that can be
    /// recovered has a live replica, so the heartbeats of all brokers cover it.
    pub(super) fn recover_partitions(&mut self, now_ms: u64, draft: &mut Draft, broker: BrokerId) {
        if self.recoverable_since_ms.len() > draft.image.leaderless().len() {
            self.recoverable_since_ms.retain(|key, _| draft.image.leaderless().contains(key));
        }
        let mut policies = TopicPolicyCache::default();
        for key in self.recovery_candidates(&draft.image, broker) {
            let waiting = self.recoverable_since_ms.remove(&key);
            let partition = draft.image.partition(key);
            let Some(partition) = partition.filter(|partition| !partition.last_known_elr.is_empty()) else {
                continue;
            };
            let policy = policies.get(&self.config, &draft.image, key.topic_id);
            let mut reports = self.log_reports(&draft.image, key, partition);
            let is_clean = partition.elr.iter().any(|id| is_available(&draft.image, partition, *id));
            reports.retain(|(id, _)| !is_clean || partition.elr.contains(id));
            if reports.is_empty()
                || !(is_clean || policy.unclean_election || has_majority(partition, &reports))
            {
                continue;
            }
            let since_ms = waiting
                .filter(|(epoch, _)| *epoch == partition.leader_epoch)
                .map_or(now_ms, |(_, since_ms)| since_ms);
            let wanted = if is_clean {
                policy.min_insync_replicas.max(2).min(partition.elr.len())
            } else {
                partition.replicas.len()
            };
            if reports.len() < wanted
                && now_ms < since_ms.saturating_add(self.config.unclean_recovery_timeout_ms)
            {
                self.recoverable_since_ms.insert(key, (partition.leader_epoch, since_ms));
                continue;
            }
            let mut update = sweep::update(draft, partition, key, policy);
            update.longest_log = longest_log(partition, &reports);
            // Without a comparison, followers must keep what they truncate.
            update.recovering |= reports.len() < wanted;
            let change = update.build();
            sweep::apply(draft, key, change);
        }
    }

    /// The leaderless partitions that a broker has reported. A fenced broker may not know all of its own yet.
    fn recovery_candidates(&self, image: &Image, broker: BrokerId) -> Vec<TopicIdPartition> {
        if !self.image.is_active(broker) {
            return image.leaderless_of(broker);
        }
        let reported =
            self.sessions.get(broker).into_iter().flat_map(|session| session.leaderless_logs.keys());
        reported.copied().filter(|key| image.leaderless().contains(key)).collect()
    }

    /// The current reports of the replicas that can lead, in the order of the assignment.
    pub(super) fn log_reports(
        &self,
        image: &Image,
        key: TopicIdPartition,
        partition: &PartitionImage,
    ) -> Vec<Report<'_>> {
        let report = |&id: &BrokerId| {
            let log = self.sessions.get(id)?.leaderless_logs.get(&key)?;
            (log.current_leader_epoch == partition.leader_epoch).then_some((id, log))
        };
        partition
            .replicas
            .iter()
            .filter(|id| is_available(image, partition, **id))
            .filter_map(report)
            .collect()
    }
}

fn is_available(image: &Image, partition: &PartitionImage, id: BrokerId) -> bool {
    image.broker(id).is_some_and(|broker| broker.is_active() && broker.is_online(partition.directory(id)))
}

/// True if more than half of the replicas that once had every committed record have reported.
fn has_majority(partition: &PartitionImage, reports: &[Report<'_>]) -> bool {
    let was_complete = |id: &&BrokerId| partition.last_known_elr.contains(id) || partition.elr.contains(id);
    2 * reports.iter().map(|(id, _)| id).filter(was_complete).count()
        > partition.replicas.iter().filter(was_complete).count()
}

/// The replica whose election loses the fewest committed records; the first of several equal ones.
pub(super) fn longest_log(partition: &PartitionImage, reports: &[Report<'_>]) -> Option<BrokerId> {
    fail_point!("recover-without-comparing", return reports.first().map(|(id, _)| *id));
    let best_among = |is_candidate: &dyn Fn(&Report<'_>) -> bool| {
        let candidates = reports.iter().filter(|report| is_candidate(report));
        candidates.reduce(|best, next| if next.1.is_ahead_of(best.1) { next } else { best })
    };
    let in_sync = best_among(&|(id, _)| partition.last_known_elr.contains(id));
    // A replica that was out of sync may end with uncommitted records of a newer epoch in place of committed
    // ones.
    best_among(&|(_, log)| in_sync.is_none_or(|(_, base)| log.contains(base))).map(|(id, _)| *id)
}
