//! Lets a topic follow this cluster's defaults once it has stopped.
//!
//! A copy has the source's effective settings as overrides, because it must keep what the source keeps.

use crate::Controller;
use crate::draft::Draft;
use ottla_metadata::record::{Config, MirrorTopic};
use ottla_metadata::{ConfigResourceKind, Image};

impl Controller {
    /// Removes the overrides that repeat a default. No effective value changes.
    pub(super) fn release_defaults(&self, draft: &mut Draft, mirror: &str) {
        let image = draft.image.clone();
        for (topic, copy) in image.topics_of_mirror(mirror) {
            if !copy.record.has_ended() || copy.record.same_defaults.is_empty() {
                continue;
            }
            let mut record = MirrorTopic::clone(&copy.record);
            for key in std::mem::take(&mut record.same_defaults) {
                if record.inherited.get(&key).is_some_and(|value| self.is_default(&image, &key, value)) {
                    record.inherited.remove(&key);
                    let resource_type = ConfigResourceKind::Topic.id();
                    draft.push(Config {
                        resource_type,
                        resource_name: topic.name.to_string(),
                        key,
                        value: None,
                    });
                }
            }
            draft.push(record);
        }
    }

    /// A dynamic default may have changed since a broker compared the value.
    fn is_default(&self, image: &Image, key: &str, value: &str) -> bool {
        image
            .data_brokers()
            .all(|broker| image.topic_default(key, broker.id, &self.config.file).as_deref() == Some(value))
    }
}
