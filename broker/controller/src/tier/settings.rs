//! Turns tiering on and off for a topic, with the rules of KIP-405 and KIP-950.

use super::ComparedTopic;
use crate::Controller;
use crate::validate_configs::invalid;
use ottla_metadata::record::FolderKind;
use ottla_metadata::{ConfigResource, ConfigResourceKind, Image};
use ottla_types::settings::{TopicKey, Value};
use ottla_types::tier::ENABLE;
use ottla_types::{ApiError, BrokerId, fail_point, is_internal_topic, topic_key};
use std::collections::BTreeMap;

/// The value of a local retention that stands for the topic's whole retention.
const INHERITED: i64 = -2;

type Overrides = BTreeMap<String, String>;

impl Controller {
    /// Validates a topic's new overrides, and returns whether the topic is tiered with them.
    pub(crate) fn check_tiering(
        &self,
        image: &Image,
        topic: &str,
        after: &Overrides,
    ) -> Result<bool, ApiError> {
        let is_tiered = image.is_tiered(topic);
        if !self.effective::<bool>(image, after, topic_key!(ENABLE)) {
            if is_tiered && !self.effective::<bool>(image, after, topic_key!("remote.log.delete.on.disable"))
            {
                return Err(invalid(
                    "Turning remote.storage.enable off deletes the records in the bucket, and needs \
                     remote.log.delete.on.disable=true. To keep them and stop uploading, set remote.log.copy.disable=true.",
                ));
            }
            let was_restored = image.folder_kind(topic) == Some(FolderKind::RestoredCopy);
            if was_restored && self.is_compacted(image, after) {
                return Err(invalid(format!(
                    "Topic {topic} cannot be compacted, because only the bucket has the records that were restored."
                )));
            }
            return Ok(false);
        }
        let checked = self.require_bucket().and_then(|()| self.check_tiered_settings(image, topic, after));
        // Earlier builds stored the setting without effect. It must not block other changes of such a topic.
        let stored = image.config(&ConfigResource::topic(topic)).and_then(|before| before.get(ENABLE));
        if !is_tiered && stored == after.get(ENABLE) {
            return Ok(checked.is_ok());
        }
        checked.map(|()| true)
    }

    /// Refuses to end a topic's tiering unless its present replicas are among those that were `compared`.
    pub(crate) fn check_comparison(
        &self,
        image: &Image,
        resource: &ConfigResource,
        after: &Overrides,
        compared: &[ComparedTopic],
    ) -> Result<(), ApiError> {
        if resource.kind != ConfigResourceKind::Topic || self.effective(image, after, topic_key!(ENABLE)) {
            return Ok(());
        }
        fail_point!("tier-ends-with-other-replicas", return Ok(()));
        match ComparedTopic::of(image, &resource.name) {
            Some(present) if !compared.contains(&present) => Err(invalid(format!(
                "Cannot turn {ENABLE} off: the replicas of {} have changed while they were compared. Try again.",
                resource.name
            ))),
            _ => Ok(()),
        }
    }

    fn check_tiered_settings(&self, image: &Image, topic: &str, after: &Overrides) -> Result<(), ApiError> {
        if is_internal_topic(topic) || self.is_compacted(image, after) {
            return Err(invalid("Tiered storage is not available for compacted topics."));
        }
        let is_copy_disabled: bool = self.effective(image, after, topic_key!("remote.log.copy.disable"));
        let limits: [(TopicKey<i64>, TopicKey<i64>); 2] = [
            (topic_key!("local.retention.ms"), topic_key!("retention.ms")),
            (topic_key!("local.retention.bytes"), topic_key!("retention.bytes")),
        ];
        for (local_key, total_key) in limits {
            let name = local_key.name();
            let total_name = total_key.name();
            let local = self.effective(image, after, local_key);
            let total = self.effective(image, after, total_key);
            if local != INHERITED && total >= 0 && (local < 0 || local > total) {
                return Err(invalid(format!("{name} ({local}) must not exceed {total_name} ({total}).")));
            }
            if is_copy_disabled && local != INHERITED && local != total {
                return Err(invalid(format!(
                    "With remote.log.copy.disable=true, {name} must be -2 or equal to {total_name}."
                )));
            }
        }
        let local_ms: i64 = self.effective(image, after, topic_key!("local.retention.ms"));
        let max_delay_ms: i64 = self.effective(image, after, topic_key!("ottla.delivery.max.delay.ms"));
        if (0..max_delay_ms).contains(&local_ms) {
            return Err(invalid(format!(
                "local.retention.ms ({local_ms}) must be at least ottla.delivery.max.delay.ms ({max_delay_ms}), so that \
                 delayed records do not depend on the bucket."
            )));
        }
        Ok(())
    }

    pub(super) fn is_compacted(&self, image: &Image, overrides: &Overrides) -> bool {
        let policies: Vec<String> = self.effective(image, overrides, topic_key!("cleanup.policy"));
        policies.iter().any(|policy| policy == "compact")
    }

    fn effective<T: Value>(&self, image: &Image, overrides: &Overrides, key: TopicKey<T>) -> T {
        let inherited = || image.topic_default(key.name(), BrokerId::NONE, &self.config.file);
        key.parse(overrides.get(key.name()).cloned().or_else(inherited).as_deref())
    }

    /// Refuses a default that would make a tiered topic a compacted one.
    pub(crate) fn check_default_policy(image: &Image, key: &str, value: &str) -> Result<(), ApiError> {
        if key != "log.cleanup.policy" || !value.contains("compact") {
            return Ok(());
        }
        let topics = image.tiered_topics().filter_map(|id| image.topic(id));
        for topic in topics.filter(|topic| image.relies_on_bucket(&topic.name)) {
            if image
                .config(&ConfigResource::topic(&*topic.name))
                .is_none_or(|own| !own.contains_key("cleanup.policy"))
            {
                return Err(invalid(format!(
                    "Tiered topic {} cannot be compacted. Give it cleanup.policy=delete first.",
                    topic.name
                )));
            }
        }
        Ok(())
    }
}
