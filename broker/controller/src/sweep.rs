//! Updates all partitions of a broker when it is fenced, unfenced or restarted.

use super::config::ControllerConfig;
use super::draft::Draft;
use super::partition::{Election, PartitionUpdate};
use ottla_metadata::record::PartitionChange;
use ottla_metadata::{Image, MIN_INSYNC_REPLICAS, PartitionImage};
use ottla_types::settings::{TopicKey, Value};
use ottla_types::{BrokerId, TopicId, TopicIdPartition, topic_key};

/// The settings of a topic that elections depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TopicPolicy {
    /// The effective `min.insync.replicas`, at least 1.
    pub min_insync_replicas: usize,
    /// The value of `unclean.leader.election.enable`.
    pub unclean_election: bool,
    /// True if `flush.messages` is 1.
    pub flushes_every_append: bool,
}

impl ControllerConfig {
    /// The effective value of a topic setting, ignoring per-broker overrides.
    pub(super) fn topic_value<T: Value>(&self, image: &Image, topic: &str, key: TopicKey<T>) -> T {
        image.topic_config(topic, key, BrokerId::NONE, &self.file)
    }

    pub(super) fn topic_policy(&self, image: &Image, topic: &str) -> TopicPolicy {
        let min_insync: usize = self.topic_value(image, topic, topic_key!(MIN_INSYNC_REPLICAS));
        let flush_messages: i64 = self.topic_value(image, topic, topic_key!("flush.messages"));
        TopicPolicy {
            min_insync_replicas: min_insync.max(1),
            unclean_election: self.topic_value(image, topic, topic_key!("unclean.leader.election.enable")),
            flushes_every_append: flush_messages == 1,
        }
    }
}

/// Caches the last topic's settings while iterating over partitions sorted by topic.
#[derive(Debug, Default)]
pub(super) struct TopicPolicyCache(Option<(TopicId, TopicPolicy)>);

impl TopicPolicyCache {
    pub fn get(&mut self, config: &ControllerConfig, image: &Image, id: TopicId) -> TopicPolicy {
        if let Some((known, found)) = self.0
            && known == id
        {
            return found;
        }
        let name = image.topic(id).map_or("", |topic| &*topic.name);
        let found = config.topic_policy(image, name);
        self.0 = Some((id, found));
        found
    }
}

/// The reason for removing a broker from its ISRs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RemovalCause {
    /// The broker is inactive, or one of its directories is offline.
    Unavailable,
    /// The broker hands over to leaders that must not pause for a confirmation.
    ControlledShutdown,
    /// The broker restarted after a kill. It stays in the ELRs, but its logs are compared before it leads.
    Killed,
    /// The broker restarted and may have lost unflushed records, so it also leaves the ELRs.
    UncleanShutdown,
}

/// Removes the broker's unavailable replicas from their ISRs and elects new leaders.
pub(super) fn remove_from_isrs(
    draft: &mut Draft,
    config: &ControllerConfig,
    broker: BrokerId,
    cause: RemovalCause,
) {
    let partitions: Vec<TopicIdPartition> = draft.image.partitions_of(broker).collect();
    let mut policies = TopicPolicyCache::default();
    for key in partitions {
        let Some(partition) = draft.image.partition(key) else { continue };
        let is_affected = partition.leader == broker
            || partition.isr.contains(&broker)
            || (matches!(cause, RemovalCause::Killed | RemovalCause::UncleanShutdown)
                && partition.elr.contains(&broker));
        if !is_affected {
            continue;
        }
        let policy = policies.get(config, &draft.image, key.topic_id);
        let mut update = update(draft, partition, key, policy);
        match cause {
            RemovalCause::Unavailable => {}
            RemovalCause::ControlledShutdown => update.is_confirmed = true,
            RemovalCause::Killed => update.killed = Some(broker),
            RemovalCause::UncleanShutdown => update.unclean_shutdown = Some(broker),
        }
        apply(draft, key, update.build());
    }
}

/// Like [`remove_from_isrs`] for brokers that were fenced together. It visits their partitions in order, so that the
/// loss of a zone takes one record for each topic.
pub(super) fn remove_fenced(draft: &mut Draft, config: &ControllerConfig, brokers: &[BrokerId]) {
    let mut partitions: Vec<_> =
        brokers.iter().flat_map(|broker| draft.image.partitions_of(*broker)).collect();
    partitions.sort();
    partitions.dedup();
    let mut policies = TopicPolicyCache::default();
    for key in partitions {
        let Some(partition) = draft.image.partition(key) else { continue };
        if partition.isr.iter().chain([&partition.leader]).any(|member| brokers.contains(member)) {
            let policy = policies.get(config, &draft.image, key.topic_id);
            let change = update(draft, partition, key, policy).build();
            apply(draft, key, change);
        }
    }
}

/// Holds elections for the leaderless partitions that have a replica on `broker`.
pub(super) fn elect_leaderless(draft: &mut Draft, config: &ControllerConfig, broker: BrokerId) {
    let mut policies = TopicPolicyCache::default();
    for key in draft.image.leaderless_of(broker) {
        let Some(partition) = draft.image.partition(key) else { continue };
        let policy = policies.get(config, &draft.image, key.topic_id);
        let change = update(draft, partition, key, policy).build();
        apply(draft, key, change);
    }
}

/// Starts an update with the election type that the topic's settings allow. A follower on a full disk is elected
/// only if no other replica can lead.
pub(super) fn update<'a>(
    draft: &'a Draft,
    partition: &'a PartitionImage,
    key: TopicIdPartition,
    policy: TopicPolicy,
) -> PartitionUpdate<'a> {
    let mut update = PartitionUpdate::new(&draft.image, partition, key.partition, policy.min_insync_replicas);
    let followers = partition.replicas.iter().copied().filter(|replica| *replica != partition.leader);
    let is_unfit = |follower: &BrokerId| {
        draft.full_disks.hold(*follower, partition) || draft.image.is_locked_out(*follower)
    };
    update.deprioritized = followers.filter(is_unfit).collect();
    if policy.unclean_election {
        update.election = Election::Unclean;
    }
    update
}

pub(super) fn apply(draft: &mut Draft, key: TopicIdPartition, change: Option<PartitionChange>) {
    if let Some(change) = change {
        draft.change_partition(key, change);
    }
}
