//! Handles AlterPartition, with which a leader changes its ISR (KIP-497, KIP-903).

use super::draft::Draft;
use super::{Controller, ControllerResult, Reply, sweep};
use ottla_metadata::record::PartitionChange;
use ottla_metadata::{Image, LeaderAndIsr, PartitionImage};
use ottla_types::{
    BrokerEpoch, BrokerId, DirectoryId, ErrorCode, LeaderEpoch, PartitionEpoch, TopicId, TopicIdPartition,
};

/// A proposed ISR, with the epochs of the state that it is based on.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct IsrChange {
    pub partition: i32,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// The members with their broker epochs. `BrokerEpoch::NONE` skips the epoch check.
    pub isr: Vec<(BrokerId, BrokerEpoch)>,
    /// The leader has not recovered from an unclean election yet (KIP-704).
    pub recovering: bool,
}

/// The result for each partition, in request order.
pub type AlteredPartitions = Vec<(TopicId, Vec<(i32, Result<LeaderAndIsr, ErrorCode>)>)>;

impl Controller {
    pub(super) fn alter_partition(
        &mut self,
        now_ms: u64,
        broker: BrokerId,
        epoch: BrokerEpoch,
        topics: &[(TopicId, Vec<IsrChange>)],
    ) -> ControllerResult {
        if let Err(error) = self.check_broker(broker, epoch) {
            return ControllerResult::reply(Reply::AlterPartition(Err(error)));
        }
        let mut draft = self.draft();
        let mut results = AlteredPartitions::with_capacity(topics.len());
        let mut has_shrunk = false;
        for (topic_id, changes) in topics {
            let altered = changes.iter().map(|change| {
                let result = self.alter_isr(&mut draft, broker, *topic_id, change);
                let key = TopicIdPartition { topic_id: *topic_id, partition: change.partition };
                has_shrunk |= result.is_ok()
                    && self.image.partition(key).is_some_and(|before| change.isr.len() < before.isr.len());
                (change.partition, result)
            });
            results.push((*topic_id, altered.collect()));
        }
        if has_shrunk {
            self.move_pace.slow_down(now_ms, &mut draft);
        }
        self.finish(draft, Reply::AlterPartition(Ok(results)))
    }

    /// The metadata does not tell a failed directory from one that was replaced, but its broker's heartbeats do.
    fn check_disks(&self, partition: &PartitionImage, change: &IsrChange) -> Result<(), ErrorCode> {
        let has_failed = |member: BrokerId| {
            let directory = partition.directory(member);
            let session = self.sessions.get(member);
            !directory.is_zero()
                && session.is_some_and(|session| session.offline_directories.contains(&directory))
        };
        let mut joining =
            change.isr.iter().map(|(member, _)| *member).filter(|id| !partition.isr.contains(id));
        if joining.any(has_failed) { Err(ErrorCode::IneligibleReplica) } else { Ok(()) }
    }

    fn alter_isr(
        &self,
        draft: &mut Draft,
        broker: BrokerId,
        topic_id: TopicId,
        change: &IsrChange,
    ) -> Result<LeaderAndIsr, ErrorCode> {
        let topic = draft.image.topic(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let key = TopicIdPartition { topic_id, partition: change.partition };
        let partition = topic.partition(change.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let checked = check(&draft.image, partition, broker, change);
        if let Err(code) = checked.and_then(|()| self.check_disks(partition, change)) {
            if code == ErrorCode::IneligibleReplica {
                // The leader treats this error as final, so a delayed copy of the request must not succeed
                // later.
                draft.change_partition(key, PartitionChange::epoch_bump(change.partition));
            }
            return Err(code);
        }
        let policy = self.config.topic_policy(&draft.image, &topic.name);
        let mut update = sweep::update(draft, partition, key, policy);
        update.isr = change.isr.iter().map(|(member, _)| *member).collect();
        update.recovering = change.recovering;
        update.is_confirmed = true;
        update.assigned = directories_of_new_members(&draft.image, partition, &update.isr);
        let built = update.build();
        sweep::apply(draft, key, built);

        let after = draft.image.partition(key).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if after.leader != broker {
            // The change completed a reassignment that removed the leader, or the leader is no longer active.
            return Err(ErrorCode::NewLeaderElected);
        }
        Ok(LeaderAndIsr {
            leader: after.leader,
            leader_epoch: after.leader_epoch,
            isr: after.isr.to_vec(),
            recovering: after.recovering,
            partition_epoch: after.partition_epoch,
        })
    }
}

fn check(
    image: &Image,
    partition: &PartitionImage,
    broker: BrokerId,
    change: &IsrChange,
) -> Result<(), ErrorCode> {
    if change.leader_epoch > partition.leader_epoch || change.partition_epoch > partition.partition_epoch {
        // The leader has newer metadata, so this controller must have been deposed.
        return Err(ErrorCode::NotController);
    }
    if change.leader_epoch < partition.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if broker != partition.leader {
        return Err(ErrorCode::InvalidRequest);
    }
    if change.partition_epoch < partition.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    let members: Vec<BrokerId> = change.isr.iter().map(|(member, _)| *member).collect();
    let is_repeated = members.iter().enumerate().any(|(index, member)| members[..index].contains(member));
    let is_subset = members.iter().all(|member| partition.replicas.contains(member));
    if !is_subset || is_repeated || !members.contains(&broker) {
        return Err(ErrorCode::InvalidRequest);
    }
    let grows_while_recovering = change.recovering && members.len() > 1;
    if grows_while_recovering || (change.recovering && !partition.recovering) {
        return Err(ErrorCode::InvalidRequest);
    }
    let ineligible = change.isr.iter().any(|(member, epoch)| {
        let known = image.broker(*member).filter(|known| known.is_active());
        known.is_none_or(|known| !epoch.is_none() && *epoch != known.epoch)
    });
    if ineligible { Err(ErrorCode::IneligibleReplica) } else { Ok(()) }
}

/// Updates the directories of replicas that rejoin the ISR after their disk was replaced.
fn directories_of_new_members(
    image: &Image,
    partition: &PartitionImage,
    isr: &[BrokerId],
) -> Vec<(BrokerId, DirectoryId)> {
    let new = isr.iter().filter(|member| !partition.isr.contains(member));
    new.filter_map(|&member| {
        let known = image.broker(member)?;
        if known.is_online(partition.directory(member)) {
            return None;
        }
        match &known.directories[..] {
            [only] => Some((member, *only)),
            _ => Some((member, DirectoryId::ZERO)),
        }
    })
    .collect()
}
