//! Internal topics: their layout follows the broker settings, not the request or the moment that created
//! them.
//!
//! Kafka refuses to create them until enough brokers are registered (KIP-115), so small clusters need extra
//! settings. Here the default replication factor is limited to the size of the cluster, and grows with it.
//! The default minimum ISR of the transaction and share logs applies only while they can spare a replica.

use super::{CreateTopic, place};
use crate::Controller;
use crate::draft::Draft;
use ottla_metadata::placement::{self, AllowedRacks, Availability};
use ottla_metadata::{MIN_INSYNC_REPLICAS, PartitionImage, TopicImage};
use ottla_types::{
    ApiError, BrokerId, ErrorCode, INTERNAL_TOPICS, OFFSETS_TOPIC, TRANSACTIONS_TOPIC, TopicPartition,
    is_internal_topic,
};
use std::sync::Arc;

/// How long a new controller waits for the configured brokers before it creates an internal topic without
/// them.
const REGISTRATION_WAIT_MS: u64 = 5_000;
/// The only setting of an internal topic that cannot be changed.
pub(crate) const CLEANUP_POLICY: &str = "cleanup.policy";

/// Refuses an `operation` on an internal topic.
pub(super) fn check_not_internal(topic: &str, operation: &str) -> Result<(), ApiError> {
    if is_internal_topic(topic) {
        let message = format!(
            "Cannot {operation} internal topic {topic}: its coordinators would lose their state, such as committed offsets."
        );
        return Err(ApiError::new(ErrorCode::InvalidTopicException, message));
    }
    Ok(())
}

/// Refuses a cleanup policy under which retention would delete a coordinator's state.
pub(crate) fn check_cleanup_policy(topic: &str, policy: Option<&str>) -> Result<(), ApiError> {
    if is_internal_topic(topic) && policy.map(str::trim) != Some("compact") {
        let message = format!("The {CLEANUP_POLICY} of internal topic {topic} must be compact.");
        return Err(ApiError::new(ErrorCode::InvalidConfig, message));
    }
    Ok(())
}

impl Controller {
    fn internal_setting<T: std::str::FromStr>(&self, prefix: &str, key: &str) -> Option<T> {
        let key = format!("{prefix}.{key}");
        debug_assert!(ottla_types::settings::broker::lookup(&key).is_some(), "no setting has the key {key}");
        self.image.broker_value(&key, BrokerId::NONE, &self.config.file)?.trim().parse().ok()
    }

    /// Fills in what a request to create an internal topic leaves open. Other topics are left as they are.
    pub(super) fn apply_internal_defaults(
        &self,
        now_ms: u64,
        topic: &mut CreateTopic,
    ) -> Result<(), ApiError> {
        let Some((_, prefix)) = INTERNAL_TOPICS.iter().find(|(name, _)| *name == topic.name) else {
            return Ok(());
        };
        for (_, policy) in topic.configs.iter().filter(|(key, _)| key == CLEANUP_POLICY) {
            check_cleanup_policy(&topic.name, policy.as_deref())?;
        }
        if topic.assignments.is_empty() && topic.partitions == -1 {
            topic.partitions = self.internal_setting(prefix, "num.partitions").unwrap_or(-1);
        }
        if topic.assignments.is_empty() && topic.replication_factor == -1 {
            topic.replication_factor = self.initial_replication_factor(now_ms, prefix);
        }
        for (key, value) in self.internal_configs(topic, prefix) {
            if value.is_some() && topic.configs.iter().all(|(given, _)| given != key) {
                topic.configs.push((key.to_owned(), value));
            }
        }
        Ok(())
    }

    fn internal_configs(&self, topic: &CreateTopic, prefix: &str) -> Vec<(&'static str, Option<String>)> {
        let is_transactions = topic.name == TRANSACTIONS_TOPIC;
        let mut configs = vec![
            (CLEANUP_POLICY, Some("compact".to_owned())),
            ("compression.type", Some(if is_transactions { "uncompressed" } else { "producer" }.to_owned())),
            ("segment.bytes", self.internal_setting(prefix, "segment.bytes")),
        ];
        if topic.name != OFFSETS_TOPIC {
            // The default of 2 would stop the coordinators whenever one of two replicas restarts.
            let has_min_isr =
                topic.replication_factor > 2 || self.config.file.contains_key(&format!("{prefix}.min.isr"));
            configs.push((
                "min.insync.replicas",
                self.internal_setting(prefix, "min.isr").filter(|_| has_min_isr),
            ));
            configs.push(("unclean.leader.election.enable", Some("false".to_owned())));
        }
        configs
    }

    /// Creation fails, and is retried by the client, while fewer brokers than this are registered.
    fn initial_replication_factor(&self, now_ms: u64, prefix: &str) -> i16 {
        let configured = self.internal_setting(prefix, "replication.factor").unwrap_or(1);
        if self.config.file.contains_key(&format!("{prefix}.replication.factor")) {
            return configured;
        }
        let registered = self.image.data_brokers().filter(|broker| !broker.cordoned).count();
        let expected =
            if now_ms < self.since_ms + REGISTRATION_WAIT_MS { self.config.configured_brokers } else { 1 };
        configured.min(i16::try_from(registered.max(expected).max(1)).unwrap_or(i16::MAX))
    }

    /// Starts reassignments for the partitions of internal topics that have fewer replicas than they could
    /// have.
    pub(crate) fn replicate_internal_topics(&self, draft: &mut Draft) {
        for (name, prefix) in INTERNAL_TOPICS {
            if let Some(topic) = draft.image.topic_by_name(name).cloned() {
                self.add_replicas(
                    draft,
                    &topic,
                    self.internal_setting(prefix, "replication.factor").unwrap_or(1),
                );
            }
        }
    }

    /// Removes the default minimum ISR from a state log once no partition can spare a replica, and
    /// restores it once all of them can. Any other value was chosen by an administrator, and is kept.
    pub(crate) fn adjust_internal_min_isr(&self, draft: &mut Draft) {
        for (name, prefix) in INTERNAL_TOPICS {
            if name != OFFSETS_TOPIC && !self.config.file.contains_key(&format!("{prefix}.min.isr")) {
                self.adjust_min_isr(draft, name, self.internal_setting(prefix, "min.isr").unwrap_or(1));
            }
        }
    }

    fn adjust_min_isr(&self, draft: &mut Draft, name: &str, default: usize) {
        let Some(topic) = draft.image.topic_by_name(name) else { return };
        let has_spare =
            |partition: &Arc<PartitionImage>| partition.replicas.len() - partition.adding.len() > default;
        let value = match draft.image.topic_override(name, MIN_INSYNC_REPLICAS) {
            None if topic.partitions.iter().all(has_spare) => Some(default),
            Some(stored) if stored.parse() == Ok(default) && !topic.partitions.iter().any(has_spare) => None,
            _ => return,
        };
        self.set_for_topic(draft, name, MIN_INSYNC_REPLICAS, value);
    }

    fn add_replicas(&self, draft: &mut Draft, topic: &TopicImage, configured: usize) {
        if topic.partitions.iter().all(|partition| partition.replicas.len() >= configured) {
            return;
        }
        let allowed = draft.image.allowed_racks(&topic.name);
        let mut brokers = place::brokers(&draft.image, None);
        brokers.retain(|broker| placement::is_allowed(&allowed, broker.rack.as_deref()));
        let wanted = configured
            .min(brokers.iter().filter(|broker| broker.availability == Availability::Active).count());
        let (indexes, sets): (Vec<i32>, Vec<Vec<BrokerId>>) = (0..)
            .zip(&topic.partitions)
            .filter(|(_, partition)| {
                partition.replicas.len() < wanted
                    && !partition.is_reassigning()
                    && !partition.leader.is_none()
            })
            .map(|(index, partition)| (index, partition.replicas.to_vec()))
            .unzip();
        let moves = placement::change_replication_factor(
            &brokers,
            &sets,
            &AllowedRacks::default(),
            wanted,
            self.config.seed,
        );
        for mut planned in moves.unwrap_or_default() {
            // The new brokers get their share of the preferred leaders, and with them of the coordinators.
            planned.replicas.rotate_left(planned.partition % wanted);
            let partition = TopicPartition::new(&*topic.name, indexes[planned.partition]);
            // A partition with a replica on an unregistered broker is refused, and is left to an
            // administrator.
            let _ = self.reassign_one(draft, &partition, Some(planned.replicas), true);
        }
    }
}
