//! Reads the present sizes of the topics that this broker leads, and the progress of a group that it coordinates.

use super::Monitor;
use ottla_groups::positions::positions;
use ottla_protocol::cluster_admin::activity::{GroupProgress, TopicActivity};
use ottla_replication::replicas::{Partition, Topic};
use ottla_storage::Retention;
use ottla_types::{ErrorCode, Offset};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Monitor {
    /// Reports one topic with its partitions, or all topics.
    pub fn topics(&self, name: Option<&str>) -> Vec<TopicActivity> {
        let (replicas, rates) = (&self.lag.replicas, self.state.lock().rates.clone());
        let describe = |topic: Arc<Topic>| {
            let traffic = rates.get(&*topic.name).copied();
            let mut found =
                TopicActivity { name: topic.name.to_string(), traffic, ..TopicActivity::default() };
            if name.is_some() {
                let settings = topic.settings.load();
                (found.is_read_only, found.refuses_deletion) = (settings.is_read_only, !settings.log.delete);
                let is_copy = |replica: &Arc<Partition>| {
                    replica.lock_unless_hung().is_some_and(|state| state.mirrored.is_some())
                };
                found.is_mirrored = topic.partitions().iter().any(is_copy);
            }
            for replica in topic.partitions() {
                if let Some((bytes, offsets)) = size_if_led(&replica) {
                    (found.bytes, found.offsets) =
                        (found.bytes + bytes, found.offsets.saturating_add(offsets));
                    found.partition_bytes.extend(name.map(|_| (replica.id.partition, bytes)));
                }
            }
            found
        };
        let topics = name.map_or_else(|| replicas.topics(), |name| Vec::from_iter(replicas.topic(name)));
        topics
            .into_iter()
            .map(describe)
            .filter(|it| name.is_some() || it.bytes > 0 || it.offsets > 0 || it.traffic.is_some())
            .collect()
    }

    /// Leaves out the partitions of which this broker cannot tell it.
    pub async fn retained_from(&self, topic: &str, retention: Retention) -> BTreeMap<i32, Offset> {
        let (topic, now) = (self.lag.replicas.topic(topic), self.lag.clock.now());
        let read = move || {
            let replicas = topic.into_iter().flat_map(|topic| topic.partitions());
            replicas.filter_map(|it| Some((it.id.partition, it.start_under(retention, now)?))).collect()
        };
        ottla_runtime::spawn_blocking(read).await.unwrap_or_default()
    }

    pub(super) async fn count_offsets(&self) -> usize {
        let mut count = 0;
        for shard in self.groups.shards() {
            _ = shard.inspect(|machine| count += machine.stats().offsets).await;
        }
        count
    }

    /// The progress of one group in the visible topics. A group that does not exist has an empty one.
    ///
    /// # Errors
    /// If this broker does not coordinate the group, or is still loading it.
    pub async fn group_progress(
        &self,
        group_id: &str,
        is_visible: impl Fn(&str) -> bool,
    ) -> Result<GroupProgress, ErrorCode> {
        let image = self.lag.metadata.image();
        let mut progress = GroupProgress::default();
        let shard = self.groups.shard_of(&image, group_id)?;
        match self.queues.group(group_id).await {
            Ok(queue) => {
                let mut topics = queue.state.initialized.keys().filter_map(|id| image.topic(*id));
                progress.has_hidden_topics = topics.any(|topic| !is_visible(&topic.name));
                return Ok(progress);
            }
            // The shard is loaded, and has no share group of this name.
            Err(error) if error.code == ErrorCode::GroupIdNotFound => {}
            Err(error) => return Err(error.code),
        }
        let inspected = shard.inspect(|machine| {
            machine
                .observe_from(group_id)
                .next()
                .filter(|group| **group.group_id == *group_id)
                .map(|group| positions(&image, &group))
        });
        let Some(mut positions) = inspected.await? else { return Ok(progress) };
        progress.has_hidden_topics =
            positions.iter().any(|position| !position.is_left && !is_visible(&position.topic));
        positions.retain(|position| is_visible(&position.topic));
        for (position, (lag, high_watermark)) in positions.iter().zip(self.lag.measure(&positions).await) {
            let topic = position.topic.to_string();
            if let Some(high_watermark) = high_watermark.filter(|_| lag.records() == Some(0)) {
                progress.finished.push((topic.clone(), position.at.partition, high_watermark));
            }
            if position.committed.is_none() {
                progress.uncommitted.push((topic, position.at.partition));
            } else if position.is_left && progress.left_topics.last() != Some(&topic) {
                progress.left_topics.push(topic);
            }
        }
        Ok(progress)
    }
}

/// The bytes and the readable offsets of a partition.
fn size_if_led(replica: &Partition) -> Option<(u64, u64)> {
    let state = replica.lock_unless_hung()?;
    let (end, log) = (state.leader().ok()?.high_watermark(), state.log().ok()?);
    Some((log.size_bytes(), (end - log.log_start_offset()).max(0).unsigned_abs()))
}
