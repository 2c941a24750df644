//! Keeps the replication invariants when the settings that they rest on change.
//!
//! A change reaches the controller, the leader and each follower at different times. The batch that changes a
//! setting therefore also changes the partitions, so that no broker can combine the old setting with a newer
//! partition state.

use super::draft::Draft;
use super::{Controller, sweep};
use ottla_metadata::record::{Config, PartitionChange};
use ottla_metadata::{ConfigResource, ConfigResourceKind, Image, MIN_INSYNC_REPLICAS, TopicImage};
use ottla_types::{TopicIdPartition, fail_point};

impl Controller {
    /// Updates the partitions whose effective settings differ between `before` and the draft.
    pub(super) fn reconfigure_partitions(&self, draft: &mut Draft, before: &Image, changed: &ConfigResource) {
        match changed.kind {
            ConfigResourceKind::Topic => {
                if let Some(topic) = before.topic_by_name(&changed.name) {
                    self.reconfigure_topic(draft, before, topic);
                }
            }
            ConfigResourceKind::Broker => {
                for topic in before.topics().values() {
                    self.reconfigure_topic(draft, before, topic);
                }
            }
            ConfigResourceKind::ClientMetrics | ConfigResourceKind::Group => {}
        }
    }

    fn reconfigure_topic(&self, draft: &mut Draft, before: &Image, topic: &TopicImage) {
        let [old, new] = [before, &draft.image].map(|image| self.config.topic_policy(image, &topic.name));
        fail_point!("controller-ignores-config-change", return);
        if old == new {
            return;
        }
        for (index, partition) in (0..).zip(&topic.partitions) {
            let key = TopicIdPartition { topic_id: topic.id, partition: index };
            // This clears the ELR where a lower minimum lets the high watermark advance, and holds unclean
            // elections.
            let mut update = sweep::update(draft, partition, key, new);
            update.is_confirmed = true;
            let mut change = update.build();
            let is_replicating = partition.replicas.len() > 1 && !partition.leader.is_none();
            if is_replicating && new.min_insync_replicas > old.min_insync_replicas {
                // A leader with the old minimum would commit records that a new ELR lacks. The new partition
                // epoch keeps it from shrinking the ISR until it has applied this batch.
                change.get_or_insert(PartitionChange::epoch_bump(index));
            }
            if is_replicating && new.flushes_every_append && !old.flushes_every_append {
                // A follower with the old setting reports offsets that it has not flushed. The new leader
                // epoch fences its fetches until it has applied this batch.
                change
                    .get_or_insert(PartitionChange::epoch_bump(index))
                    .leader
                    .get_or_insert(partition.leader.0);
            }
            sweep::apply(draft, key, change);
        }
    }

    /// Records the `min.insync.replicas` of the configuration files: at first the controller's own, and
    /// afterwards a `reported` value that every registered broker has reported, as at the end of a rolling
    /// restart. A dedicated controller that does not set it follows the brokers.
    pub(super) fn adopt_static_min_insync_replicas(&self, draft: &mut Draft, reported: usize) {
        let is_dedicated = |id| self.image.broker(id).is_some_and(|node| node.is_controller_only());
        let is_unanimous = || {
            self.sessions.iter().all(|(id, session)| {
                session.static_min_insync_replicas.map_or_else(|| is_dedicated(id), |own| own == reported)
            })
        };
        let value = match draft.image.static_min_insync_replicas() {
            None => {
                let unset = if self.image.brokers().keys().copied().any(is_dedicated) { reported } else { 1 };
                self.config
                    .file
                    .get(MIN_INSYNC_REPLICAS)
                    .and_then(|own| own.trim().parse().ok())
                    .unwrap_or(unset)
            }
            Some(recorded) if recorded != reported && is_unanimous() => reported,
            Some(_) => return,
        };
        let (before, resource) = (draft.image.clone(), ConfigResource::static_defaults());
        draft.push(Config {
            resource_type: resource.kind.id(),
            resource_name: resource.name.clone(),
            key: MIN_INSYNC_REPLICAS.to_owned(),
            value: Some(value.to_string()),
        });
        self.reconfigure_partitions(draft, &before, &resource);
    }
}
