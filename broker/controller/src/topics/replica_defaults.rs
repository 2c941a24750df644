//! Keeps the default replication factor and minimum ISR of each topic in step with the cluster.
//!
//! A topic can be created before all brokers have registered for the first time. It does not wait for them, because
//! the controller cannot know how many will come. When they do, its partitions get intended replicas on them, which
//! the repair of placement then fills.
//!
//! Invariants:
//! - Only a topic that was created without a replication factor grows, and it never shrinks.
//! - Each step of its growth is planned once, so an administrator can cancel or undo it.

use super::place;
use crate::capacity::ReplicaGrowth;
use crate::{Controller, Draft};
use ottla_metadata::placement::{self, Move};
use ottla_metadata::record::{Config, IntendedReplicas};
use ottla_metadata::{ConfigResource, DEFAULT_MIN_ISR, Image, LIMITED_FACTOR, TopicImage};
use ottla_types::move_plan::MAX_PLAN_MOVES;
use ottla_types::{BrokerId, TopicIdPartition};

/// A review visits every partition, so routine heartbeats cause at most one in this time.
const REVIEW_INTERVAL_MS: u64 = 500;

/// When the defaults were last reviewed.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LastReview {
    at_ms: u64,
    metadata_offset: Option<u64>,
}

impl Controller {
    /// Reviews all topics if the metadata has changed. `has_joined` is set if `draft` unfences a broker.
    pub(crate) fn review_replica_defaults(&mut self, now_ms: u64, draft: &mut Draft, has_joined: bool) {
        let review = LastReview { at_ms: now_ms, metadata_offset: Some(self.image.offset()) };
        let is_due = review.metadata_offset != self.last_review.metadata_offset
            && now_ms >= self.last_review.at_ms + REVIEW_INTERVAL_MS;
        if is_due || has_joined {
            self.last_review = review;
            self.adjust_default_min_isrs(draft);
            self.grow_limited_topics(draft);
            self.adjust_backups(draft);
        }
    }

    pub(crate) fn adjust_default_min_isrs(&self, draft: &mut Draft) {
        let image = draft.image.clone();
        for topic in image.topics().values() {
            let Some(stored) = image.topic_override(&topic.name, DEFAULT_MIN_ISR) else { continue };
            let wanted = image.default_min_isr(topic.replication_factor());
            if stored.parse() != Ok(wanted) {
                self.set_for_topic(draft, &topic.name, DEFAULT_MIN_ISR, Some(wanted));
            }
        }
    }

    fn grow_limited_topics(&self, draft: &mut Draft) {
        let image = draft.image.clone();
        // A planned move would replace the intentions with its own target.
        if image.unfinished_plans().next().is_some() {
            return;
        }
        let mut growth = ReplicaGrowth::default();
        for topic in image.topics().values() {
            let Some(limited) = image.topic_override(&topic.name, LIMITED_FACTOR) else { continue };
            let allowed = image.allowed_racks(&topic.name);
            let factor = image.default_factor(&allowed, &self.config.file);
            if limited.parse().is_ok_and(|limited: usize| limited >= factor.replicas)
                || draft.records.len() >= MAX_PLAN_MOVES
            {
                continue;
            }
            let Some(moves) = self.plan_growth(&draft.image, topic, &allowed, factor.replicas) else {
                continue;
            };
            let mut with_topic = growth.clone();
            for planned in &moves {
                with_topic.replace(&topic.partitions[planned.partition].replicas, &planned.replicas);
            }
            if self.check_moved_replicas(&image, &with_topic).is_err() {
                continue;
            }
            growth = with_topic;
            for Move { partition, replicas, .. } in moves {
                let key = TopicIdPartition { topic_id: topic.id, partition: partition as i32 };
                draft.push(IntendedReplicas::new(key, &replicas));
            }
            self.set_for_topic(
                draft,
                &topic.name,
                LIMITED_FACTOR,
                factor.is_limited.then_some(factor.replicas),
            );
        }
    }

    /// The new replicas of the partitions that have fewer than `factor`, or `None` if the topic has to wait.
    fn plan_growth(
        &self,
        image: &Image,
        topic: &TopicImage,
        allowed: &[String],
        factor: usize,
    ) -> Option<Vec<Move>> {
        if topic.partitions.iter().any(|partition| partition.is_reassigning()) {
            return None;
        }
        let (indexes, sets): (Vec<usize>, Vec<Vec<BrokerId>>) =
            place::settled_sets(image, topic).enumerate().filter(|(_, set)| set.len() < factor).unzip();
        let racks = sets.iter().map(|_| allowed).collect();
        let brokers = place::brokers(image, None);
        let mut moves =
            placement::change_replication_factor(&brokers, &sets, &racks, factor, self.config.seed).ok()?;
        for planned in &mut moves {
            planned.partition = indexes[planned.partition];
            // The new brokers get their share of the preferred leaders.
            planned.replicas.rotate_left(planned.partition % factor);
        }
        Some(moves)
    }

    /// Stores or removes a setting of a topic, together with the changes of partitions that it requires.
    pub(super) fn set_for_topic(&self, draft: &mut Draft, topic: &str, key: &str, value: Option<usize>) {
        let (before, resource) = (draft.image.clone(), ConfigResource::topic(topic));
        draft.push(Config {
            resource_type: resource.kind.id(),
            resource_name: resource.name.clone(),
            key: key.to_owned(),
            value: value.map(|value| value.to_string()),
        });
        self.reconfigure_partitions(draft, &before, &resource);
    }
}
