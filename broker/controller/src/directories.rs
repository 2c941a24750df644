//! Handles AssignReplicasToDirs, which records the log directory of each replica (KIP-858).

use super::draft::Draft;
use super::{Controller, ControllerResult, Reply, sweep};
use ottla_metadata::{BrokerImage, LOST_DIRECTORY};
use ottla_types::{BrokerEpoch, BrokerId, DirectoryId, ErrorCode, TopicIdPartition};
use std::collections::BTreeSet;

/// A broker's report of where its replicas are stored.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct AssignReplicas {
    pub broker: BrokerId,
    pub epoch: BrokerEpoch,
    /// The directory of each replica; [`LOST_DIRECTORY`] if its log is missing or corrupt.
    pub replicas: Vec<(TopicIdPartition, DirectoryId)>,
    /// The replicas that were reported lost, but whose logs have reappeared intact.
    #[serde(default)]
    pub found: BTreeSet<TopicIdPartition>,
    /// Those of `found` that an administrator has moved out of a directory that the broker no longer has.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub moved_in: BTreeSet<TopicIdPartition>,
    /// The lost replicas whose logs only could not be created. The last one of a partition keeps its place.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub uncreated: BTreeSet<TopicIdPartition>,
    /// The followers that have no space for records that their leader has. Their directories are unchanged.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub stalled: BTreeSet<TopicIdPartition>,
}

/// The result for each replica, in request order.
pub type AssignedReplicas = Vec<(TopicIdPartition, Result<(), ErrorCode>)>;

impl Controller {
    pub(super) fn assign_replicas(&mut self, request: &AssignReplicas) -> ControllerResult {
        let known = match self.check_broker(request.broker, request.epoch) {
            Ok(known) => known.clone(),
            Err(error) => return ControllerResult::reply(Reply::AssignReplicas(Err(error))),
        };
        let mut draft = self.draft();
        let assigned = request.replicas.iter();
        let results = assigned.map(|(key, directory)| {
            let result = self.assign_replica(&mut draft, &known, request, *key, *directory);
            (*key, result)
        });
        let results = results.collect();
        self.finish(draft, Reply::AssignReplicas(Ok(results)))
    }

    fn assign_replica(
        &self,
        draft: &mut Draft,
        broker: &BrokerImage,
        request: &AssignReplicas,
        key: TopicIdPartition,
        directory: DirectoryId,
    ) -> Result<(), ErrorCode> {
        let topic = draft.image.topic(key.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let partition = topic.partition(key.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if !partition.replicas.contains(&broker.id) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if request.stalled.contains(&key) {
            self.drop_stalled_follower(draft, broker.id, key);
            return Ok(());
        }
        if directory == LOST_DIRECTORY {
            self.lose_replica(draft, broker.id, key, request.uncreated.contains(&key));
            return Ok(());
        }
        if directory.is_zero() || !broker.is_online(directory) {
            return Err(ErrorCode::LogDirNotFound);
        }
        let place = partition.directory(broker.id);
        let is_restored = request.found.contains(&key) && place == LOST_DIRECTORY;
        let is_replaced = !is_restored && !broker.is_online(place);
        let is_moved_in = is_replaced && partition.leader.is_none() && request.moved_in.contains(&key);
        if is_replaced && partition.leader.is_none() && !is_moved_in {
            // The offline directory may hold the last copy, so its assignment must be kept.
            return Err(ErrorCode::KafkaStorageError);
        }
        let policy = self.config.topic_policy(&draft.image, &topic.name);
        let mut update = sweep::update(draft, partition, key, policy);
        update.assigned = vec![(broker.id, directory)];
        if is_moved_in {
            // The move may have been incomplete, so the log is compared with the others before it leads.
            update.unclean_shutdown = Some(broker.id);
        } else if is_replaced && partition.leader != broker.id {
            // A leader without its disk results from a deliberate unclean election, and remains leader.
            update.lost = Some(broker.id);
        }
        let change = update.build();
        sweep::apply(draft, key, change);
        Ok(())
    }

    /// Handles a missing log. If another replica can lead, this one is rebuilt from it. Otherwise the
    /// partition stays offline, and the replica remains in the ELR in case its log is restored.
    fn lose_replica(&self, draft: &mut Draft, broker: BrokerId, key: TopicIdPartition, is_uncreated: bool) {
        let (Some(topic), Some(partition)) = (draft.image.topic(key.topic_id), draft.image.partition(key))
        else {
            return;
        };
        let policy = self.config.topic_policy(&draft.image, &topic.name);
        let lose = |lost: Option<BrokerId>| {
            let mut update = sweep::update(draft, partition, key, policy);
            update.assigned = vec![(broker, LOST_DIRECTORY)];
            update.lost = lost;
            update.build()
        };
        let forgotten = lose(Some(broker));
        let is_leaderless = match forgotten.as_ref().and_then(|change| change.leader) {
            Some(leader) => BrokerId(leader).is_none(),
            None => partition.leader.is_none(),
        };
        if is_leaderless && is_uncreated {
            // The broker tries again, which it could not do for a lost log without a leader.
            return;
        }
        let change = if is_leaderless { lose(None) } else { forgotten };
        sweep::apply(draft, key, change);
    }
}
