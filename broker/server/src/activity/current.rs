//! Reads the present sizes of the topics that this broker leads, and the lag of the groups that it coordinates.

use super::Monitor;
use crate::groups::lag::committed_offsets;
use crate::replicas::{Partition, Topic};
use ottla_protocol::cluster_admin::activity::{GroupActivity, TopicActivity};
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
            .filter(|it| name.is_some() || it.bytes > 0 || it.traffic.is_some())
            .collect()
    }

    pub(super) async fn count_offsets(&self) -> usize {
        let mut count = 0;
        for shard in self.groups.shards() {
            _ = shard.inspect(|machine| count += machine.stats().offsets).await;
        }
        count
    }

    pub async fn groups(&self) -> Vec<GroupActivity> {
        let (image, mut groups, mut offsets) = (self.lag.metadata.image(), BTreeMap::new(), Vec::new());
        for shard in self.groups.shards() {
            let inspected = shard.inspect(|machine| {
                for group in machine.observe() {
                    let (id, kind, state) = (
                        group.group_id.to_string(),
                        group.group_type.name().to_owned(),
                        group.state.to_owned(),
                    );
                    groups.insert(
                        group.group_id.clone(),
                        GroupActivity { id, kind, state, members: group.members, lags: Vec::new() },
                    );
                    offsets.extend(
                        committed_offsets(&image, &group)
                            .map(|(_, at, offset)| (group.group_id.clone(), at, offset)),
                    );
                }
            });
            // A shard that was just unloaded is reported by its new coordinator.
            _ = inspected.await;
        }
        let ends = self.lag.high_watermarks(offsets.iter().map(|(_, at, _)| *at).collect()).await;
        let of_logs = offsets.into_iter().map(|(group, at, offset)| {
            (group, at, ends.get(&at).map(|end| end.saturating_sub(offset.max(0))))
        });
        let of_queues = self.queues.lags().into_iter().map(|(key, lag)| (key.group, key.id, Some(lag)));
        for (group, at, lag) in of_logs.chain(of_queues) {
            let Some((group, topic)) = groups.get_mut(&group).zip(image.topic(at.topic_id)) else { continue };
            let lag = lag.map(|lag| lag.max(0).unsigned_abs());
            match group.lags.last_mut().filter(|(name, _)| **name == *topic.name) {
                Some((_, sum)) => *sum = sum.zip(lag).map(|(sum, lag)| sum.saturating_add(lag)),
                None => group.lags.push((topic.name.to_string(), lag)),
            }
        }
        groups.into_values().collect()
    }
}

/// The bytes and the readable offsets of a partition.
fn size_if_led(replica: &Partition) -> Option<(u64, u64)> {
    let state = replica.lock_unless_hung()?;
    let (end, log) = (state.leader().ok()?.high_watermark(), state.log().ok()?);
    Some((log.size_bytes(), (end - log.log_start_offset()).max(0).unsigned_abs()))
}
