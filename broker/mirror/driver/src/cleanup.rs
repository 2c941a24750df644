//! Lets this broker clean its replicas as far as the source has confirmed their settings.
//!
//! Records arrive before the settings under which they were written, and the former settings could delete them.

use super::link::Link;
use ottla_metadata::{ConfigResource, Image};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) async fn run(link: Arc<Link>) {
    let (metadata, replicas) = (&link.broker.metadata, &link.broker.replicas);
    loop {
        let (image, mut hosted) = (metadata.image(), Vec::new());
        for (_, copy) in image.topics_of_mirror(&link.name) {
            let topic = &copy.record;
            if !topic.has_ended() && (topic.tombstone_retention_ms.is_some() || topic.has_own_retention()) {
                hosted.extend(copy.partitions.values().filter_map(|partition| {
                    let replica = replicas.get(partition.id())?;
                    let offset = replica.lock_unless_hung()?.high_watermark();
                    Some((replica, offset))
                }));
            }
        }
        let mut names: Vec<_> = hosted.iter().map(|it| it.0.topic.to_string()).collect();
        names.dedup();
        let current = link.with_current_settings(&image, &names).await.unwrap_or_default();
        for (replica, offset) in hosted {
            if let Some(mut state) = replica.lock_unless_hung() {
                state.confirmed_offset = current.contains(&*replica.topic).then_some(offset);
            }
        }
        let interval = link.refresh_interval(&image);
        drop(image);
        _ = tokio::time::timeout(interval, metadata.wait_until(|it| link.refresh_interval(it) < interval))
            .await;
    }
}

impl Link {
    /// Those of `topics` whose copied settings are still the source's.
    async fn with_current_settings(&self, image: &Image, topics: &[String]) -> Option<BTreeSet<String>> {
        topics.first()?;
        let (source, _) = self.open(Some(&[])).await.ok()?;
        let mut settings = source.settings(&self.config, topics).await.ok()?;
        settings.retain(|name, theirs| {
            let (ours, copy) = (image.config(&ConfigResource::topic(name)), image.mirror_topic_by_name(name));
            let (Ok(theirs), Some(copy)) = (theirs, copy) else { return false };
            copy.record.settings.iter().all(|key| theirs.copied.get(key) == ours.and_then(|it| it.get(key)))
        });
        Some(settings.into_keys().collect())
    }
}
