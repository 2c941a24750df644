//! Gives the groups that this broker coordinates their state without any member: in the topics that their settings
//! declare, and in the partitions that are added to their topics.

use super::Queues;
use ottla_coordinator::StateTopic;
use ottla_metadata::Image;
use ottla_queues_core::{dead_letter, declared_topics, group_value, groups_with, is_paused};
use ottla_types::ErrorCode;
use ottla_types::share::{DEAD_LETTER_TOPIC, QueueStatus, TOPICS};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const INTERVAL: Duration = Duration::from_secs(5);
const MIN_INTERVAL: Duration = Duration::from_millis(200);

pub(super) fn declared_names(image: &Image, group: &str) -> Vec<Arc<str>> {
    declared_topics(image, group).map(Arc::from).collect()
}

impl Queues {
    pub(super) async fn follow_declarations(self: &Arc<Self>) {
        loop {
            sleep(MIN_INTERVAL).await;
            let seen = self.broker.metadata.image();
            let is_loading = self.initialize_missing().await;
            if !is_loading {
                let has_changed = |image: &Image| {
                    !image.has_same_configs(&seen) || image.topic_ids().len() != seen.topic_ids().len()
                };
                _ = timeout(INTERVAL, self.broker.metadata.wait_until(has_changed)).await;
            }
        }
    }

    /// Returns true if the shard of a declared queue is still loading.
    async fn initialize_missing(self: &Arc<Self>) -> bool {
        let image = self.broker.metadata.image();
        let mut incomplete = Vec::new();
        let mut is_loading = false;
        let declared: Vec<Arc<str>> = groups_with(&image, TOPICS).map(Arc::from).collect();
        if !declared.is_empty() {
            StateTopic::GROUPS.create_if_missing(&self.broker.metadata).await;
        }
        for id in declared {
            let Ok(shard) = self.broker.groups.shard_of(&image, &id) else {
                is_loading |=
                    StateTopic::GROUPS.coordinator_of(&image, &id) == Ok(self.broker.config.node_id);
                continue;
            };
            let is_subscribed = shard.inspect(|machine| {
                let subscriptions =
                    &machine.share_group(&id).map_err(|refusal| refusal.code())?.state.subscriptions;
                Ok(declared_topics(&image, &id).all(|name| subscriptions.contains_key(name)))
            });
            match is_subscribed.await.flatten() {
                Ok(true) => {}
                Ok(false) | Err(ErrorCode::GroupIdNotFound) => incomplete.push(id),
                Err(_) => is_loading = true,
            }
        }
        for shard in self.broker.groups.leased_shards() {
            let inspected = shard.inspect(|machine| {
                for (id, group) in machine.share_groups() {
                    if !group.missing(&declared_names(&image, id), &*image).is_empty() {
                        incomplete.push(id.clone());
                    }
                }
            });
            _ = inspected.await;
        }
        for id in incomplete {
            self.initialize(&id, Vec::new());
        }
        is_loading
    }

    pub fn status(&self, group: &str) -> QueueStatus {
        let image = self.broker.metadata.image();
        let file = &self.broker.config.static_settings;
        let letters =
            Some(group_value(&image, file, group, DEAD_LETTER_TOPIC)).filter(|name| !name.is_empty());
        let problem = letters.as_ref().and_then(|name| dead_letter::check_topic(&image, file, name).err());
        let mut status = QueueStatus::default();
        status.topics = declared_topics(&image, group).map(str::to_owned).collect();
        status.missing_topics =
            status.topics.iter().filter(|name| image.topic_id(name).is_none()).cloned().collect();
        status.is_paused = is_paused(&image, group);
        status.max_in_flight = self.rules_of(group).max_in_flight;
        status.dead_letter_topic = letters;
        status.dead_letter_problem = problem.map(|reason| reason.to_string());
        status
    }
}
