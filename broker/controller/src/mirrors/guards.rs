//! Keeps clients from changing what a mirror copies.

use super::refuse;
use crate::Controller;
use ottla_metadata::record::MirrorTopic;
use ottla_metadata::{ConfigResource, ConfigResourceKind};
use ottla_types::ApiError;
use std::collections::BTreeMap;

impl Controller {
    /// Fails if the topic is being mirrored, and `changed` names something that follows the source.
    pub(in super::super) fn check_not_mirrored(
        &self,
        topic: &str,
        changed: impl FnOnce(&MirrorTopic) -> Option<&str>,
    ) -> Result<(), ApiError> {
        let mirrored = self.image.topic_id(topic).and_then(|id| self.image.mirror_topic(id));
        let Some(record) = mirrored.map(|it| &it.record).filter(|it| !it.has_ended()) else { return Ok(()) };
        changed(record).map_or(Ok(()), |what| {
            refuse(format!(
                "The {what} of {topic} follows the source of mirror {}; change it there.",
                record.mirror
            ))
        })
    }

    pub(in super::super) fn check_copied_settings(
        &self,
        resource: &ConfigResource,
        after: &BTreeMap<String, String>,
    ) -> Result<(), ApiError> {
        if resource.kind != ConfigResourceKind::Topic {
            return Ok(());
        }
        let before = self.image.config(resource);
        let is_changed = |key: &&String| before.and_then(|it| it.get(*key)) != after.get(*key);
        self.check_not_mirrored(&resource.name, |topic| {
            topic.settings.iter().find(is_changed).map(String::as_str)
        })
    }
}
