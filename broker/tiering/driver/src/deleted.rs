//! Lists, undeletes and erases the deleted topics that the bucket keeps.

use super::Tier;
use ottla_backup::undeletion::extended_retention_ms;
use ottla_bucket::TierError;
use ottla_controller::TierCommand;
use ottla_types::backup::DeletedTopic;
use ottla_types::{TopicId, broker_key};
use std::time::Duration;
use tokio::time::timeout;

/// Beyond this number, the topics that were deleted first are erased early.
const MAX_DELETED: usize = 10_000;

/// This is below the timeout of the client.
const PURGE_PATIENCE: Duration = Duration::from_secs(20);

fn parse_id(id: &str) -> Result<TopicId, TierError> {
    id.parse().map_err(TierError::unavailable)
}

impl Tier {
    fn deleted_retention_ms(&self) -> i64 {
        let (key, config) = (broker_key!("ottla.backup.deleted.retention.ms"), &self.broker.config);
        self.broker.metadata.image().broker_config(key, config.node_id, &config.static_settings)
    }

    /// The latest deletion is last.
    pub fn deleted_topics(&self) -> Vec<DeletedTopic> {
        let (image, config) = (self.broker.metadata.image(), &self.broker.config);
        let (retention_ms, now) = (self.deleted_retention_ms(), self.broker.clock.wall_ms());
        let [default_policy, default_limit] = ["cleanup.policy", "retention.ms"].map(|key| {
            image.topic_value("", key, config.node_id, &config.static_settings).unwrap_or_default()
        });
        let described = image.deleted_tiers().map(|(id, _, layout)| {
            let deleted_at = if layout.time == 0 { now } else { layout.time };
            let policy = layout.settings.get("cleanup.policy").map_or(&*default_policy, String::as_str);
            let limit = layout.settings.get("retention.ms").map_or(&*default_limit, String::as_str);
            let limit_ms = limit.trim().parse().ok().filter(|_| policy.contains("delete"));
            DeletedTopic {
                extended_retention_ms: limit_ms.and_then(|ms| extended_retention_ms(ms, now - deleted_at)),
                name: layout.name.clone(),
                id: id.to_string(),
                partitions: layout.partitions,
                deleted_at,
                expires_at: deleted_at.saturating_add(retention_ms),
            }
        });
        let mut topics: Vec<DeletedTopic> = described.collect();
        topics.sort_by_key(|topic| topic.deleted_at);
        topics
    }

    pub async fn undelete(&self, id: &str, name: String) -> Result<(), TierError> {
        let topic = self.deleted_topics().into_iter().find(|topic| topic.id == id);
        let retention_ms = topic.and_then(|topic| topic.extended_retention_ms);
        self.submit(TierCommand::Undelete { topic_id: parse_id(id)?, name, retention_ms }).await
    }

    /// Returns when the objects are gone. After an error, the purge of retired folders continues.
    pub async fn erase(&self, id: &str) -> Result<(), TierError> {
        let (topic_id, image) = (parse_id(id)?, self.broker.metadata.image());
        if image.bucket_claim().is_some() {
            self.check_purger()?;
        }
        let found = image.deleted_tiers().find(|(id, ..)| *id == topic_id);
        let Some(folder) = found.map(|(_, tier, _)| tier.folder()) else { return Ok(()) };
        self.submit(TierCommand::Erase { topic_id }).await?;
        // An undeletion may have come first.
        if !self.broker.metadata.image().retired_tiers().contains(&folder) {
            return Err(TierError::unavailable("the topic was undeleted meanwhile"));
        }
        let emptied = timeout(PURGE_PATIENCE, self.empty_folder(folder)).await;
        let emptied = emptied.unwrap_or_else(|_| Err(TierError::unavailable("the bucket is slow")));
        emptied.map(drop).map_err(|error| {
            TierError::unavailable(format!(
                "not all objects are erased yet, but the brokers continue: {error}"
            ))
        })
    }

    /// Precedes a deletion, so that two topics of one name are dated in the order of their deletions.
    pub(super) async fn date_deletions(&self) -> Result<(), TierError> {
        if self.broker.metadata.image().deleted_tiers().any(|(_, _, layout)| layout.time == 0) {
            self.submit(TierCommand::DateDeletions { now: self.broker.clock.wall_ms() }).await?;
        }
        Ok(())
    }

    pub(super) async fn expire_deleted(&self) -> Result<(), TierError> {
        if !self.is_first_broker() {
            return Ok(());
        }
        self.date_deletions().await?;
        if self.rights().owner().is_none() || self.is_cleanup_paused() {
            return Ok(());
        }
        let image = self.broker.metadata.image();
        let dated = image.deleted_tiers().filter(|(_, _, layout)| layout.time != 0);
        let mut topics: Vec<_> = dated.map(|(id, _, layout)| (layout.time, id, &layout.name)).collect();
        topics.sort_unstable();
        let cutoff = self.broker.clock.wall_ms().saturating_sub(self.deleted_retention_ms());
        let expired = topics.partition_point(|(time, ..)| *time <= cutoff);
        topics.truncate(expired.max(topics.len().saturating_sub(MAX_DELETED)));
        for (_, topic_id, name) in topics {
            tracing::info!(topic = name, "erasing a deleted topic from the bucket");
            self.submit(TierCommand::Erase { topic_id }).await?;
        }
        Ok(())
    }
}
