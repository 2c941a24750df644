//! The topic settings that matter here.

use super::replicas::config_of;
use super::{Context, Process, Role};
use ottla_core::metadata::{Image, StaticSettings};
use ottla_storage::LogConfig;
use ottla_types::BrokerId;
use std::sync::Arc;

/// A topic's settings.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicSettings {
    /// `min.insync.replicas`.
    pub min_insync_replicas: usize,
    /// `flush.messages` is 1.
    pub flush: bool,
    /// The log's part.
    pub log: Arc<LogConfig>,
}

impl TopicSettings {
    /// What `image` says about `topic`.
    #[must_use]
    pub fn of(image: &Image, topic: &str) -> Self {
        let value = |key: &str| {
            image.topic_value(topic, key, BrokerId::NONE, &StaticSettings::new())?.parse::<u64>().ok()
        };
        let flush = value("flush.messages") == Some(1);
        let log = LogConfig {
            segment_bytes: 16 << 10,
            index_interval_bytes: 256,
            flush_messages: if flush { 1 } else { u64::MAX },
            ..LogConfig::default()
        };
        let min = value("min.insync.replicas").unwrap_or(1);
        Self { min_insync_replicas: usize::try_from(min).unwrap_or(1), flush, log: Arc::new(log) }
    }
}

impl Process {
    /// Hands the settings of the current image to every log, leader and follower.
    pub(super) fn apply_settings(&mut self, cx: &mut Context<'_>) {
        for id in self.replicas.keys().copied().collect::<Vec<_>>() {
            let Some(replica) = self.replicas.get_mut(&id) else { continue };
            replica.settings = TopicSettings::of(&self.image, &replica.topic);
            replica.log.set_config(Arc::clone(&replica.settings.log));
            match &mut replica.role {
                Role::Leader(leader) => {
                    leader.handle_config_change(cx.now_ms, config_of(&replica.settings));
                    replica.wants_sync |= replica.settings.flush;
                    self.run_leader_effects(cx, id);
                }
                Role::Follower { leader, .. } => {
                    if let Some(run) = self.fetchers.get_mut(leader) {
                        run.fetcher.set_flush_first(&id, replica.settings.flush);
                    }
                }
            }
        }
    }
}
