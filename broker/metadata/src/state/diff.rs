//! Comparisons of two images that share structure, in time proportional to their difference.

use super::image::{Image, TopicImage};
use imbl::ordmap::DiffItem;
use std::sync::Arc;

impl Image {
    /// Returns the topics of `old` whose deletion this image records.
    #[must_use]
    pub fn topics_deleted_since(&self, old: &Self) -> Vec<Arc<TopicImage>> {
        let deleted = old.topics.diff(&self.topics).filter_map(|item| match item {
            DiffItem::Remove(id, topic) => self.was_deleted(*id).then(|| topic.clone()),
            DiffItem::Add(..) | DiffItem::Update { .. } => None,
        });
        deleted.collect()
    }

    /// True if no resource's settings changed.
    #[must_use]
    pub fn has_same_configs(&self, old: &Self) -> bool {
        self.configs.ptr_eq(&old.configs) || self.configs.diff(&old.configs).next().is_none()
    }
}
