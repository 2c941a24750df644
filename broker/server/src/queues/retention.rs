//! Tells the replicas of topics with `ottla.retention.unfinished.bytes` which records share groups still need.
//!
//! Every replica applies retention itself, so every broker asks all share coordinators. Unless all of them reply, a
//! replica's value does not rise. It is 0 after a start.

use super::Queues;
use super::calls::{Call, Reply};
use crate::metrics::Exposition;
use crate::replicas::Partition;
use futures::future::join_all;
use ottla_core::share::{declared_topics, groups_with};
use ottla_types::share::TOPICS;
use ottla_types::{ErrorCode, Offset, SHARE_STATE_TOPIC, TopicId, TopicIdPartition};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(5);

/// The start offsets of all groups in some partitions of `__share_group_state`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct StartOffsets {
    shards: Vec<i32>,
    offsets: Vec<(TopicIdPartition, Offset)>,
}

impl Queues {
    pub(super) async fn hold_unfinished(self: &Arc<Self>) {
        loop {
            ottla_runtime::beat::sleep(INTERVAL).await;
            let mut topics = self.broker.replicas.topics();
            topics.retain(|topic| topic.settings.load().log.unfinished_bytes > 0);
            let replicas: Vec<_> = topics.iter().flat_map(|topic| topic.partitions()).collect();
            if !replicas.is_empty() && self.has_job_queues() {
                self.update_holds(&replicas).await;
            }
            let mut ratios = Vec::new();
            for topic in topics {
                let limit = topic.settings.load().log.unfinished_bytes.max(1);
                let led = topic
                    .partitions()
                    .into_iter()
                    .filter_map(|replica| Some((held_bytes(&replica)?, replica.topic.clone())));
                ratios.extend(led.max().map(|(bytes, name)| (name, bytes as f64 / limit as f64)));
            }
            ratios.sort_by(|a, b| b.1.total_cmp(&a.1));
            ratios.truncate(self.broker.config.metrics_groups_max);
            *self.metrics.retained_ratios.lock() = ratios;
        }
    }

    async fn update_holds(self: &Arc<Self>, replicas: &[Arc<Partition>]) {
        // A group that subscribes from now on may need the later records.
        let ends: Vec<_> =
            replicas.iter().map(|replica| Some(replica.lock_unless_hung()?.high_watermark())).collect();
        let topics = replicas.iter().map(|replica| replica.id.topic_id).collect();
        let (starts, is_complete) = self.all_start_offsets(topics).await;
        let image = self.broker.metadata.image();
        let mut declared = BTreeMap::<&str, usize>::new();
        for topic in
            groups_with(&image, TOPICS).flat_map(|group| BTreeSet::from_iter(declared_topics(&image, group)))
        {
            *declared.entry(topic).or_default() += 1;
        }
        for (replica, end) in replicas.iter().zip(ends) {
            let starts = starts.get(&replica.id).map_or(&[][..], Vec::as_slice);
            let lacks_state = declared.get(&*replica.topic).is_some_and(|groups| *groups > starts.len());
            if let Some((mut state, end)) = replica.lock_unless_hung().zip(end) {
                let end = if is_complete { end } else { end.min(state.first_unfinished) };
                state.first_unfinished = if lacks_state && is_complete {
                    0
                } else {
                    starts.iter().copied().fold(end, Offset::min)
                };
            }
        }
    }

    /// Also returns whether all shards have replied.
    async fn all_start_offsets(
        self: &Arc<Self>,
        topics: BTreeSet<TopicId>,
    ) -> (BTreeMap<TopicIdPartition, Vec<Offset>>, bool) {
        let state_topic = self.broker.metadata.image().topic_by_name(SHARE_STATE_TOPIC).cloned();
        let leaders: Vec<_> =
            state_topic.iter().flat_map(|topic| &topic.partitions).map(|shard| shard.leader).collect();
        let brokers: BTreeSet<_> = leaders.iter().copied().filter(|leader| !leader.is_none()).collect();
        let calls: Vec<_> =
            brokers.into_iter().map(|to| self.ask(to, Call::StartOffsets(topics.clone()))).collect();
        let mut shards = BTreeSet::new();
        let mut starts = BTreeMap::<_, Vec<_>>::new();
        for reply in join_all(calls).await {
            let Ok(Reply::StartOffsets(found)) = reply else { continue };
            shards.extend(found.shards);
            for (id, offset) in found.offsets {
                starts.entry(id).or_default().push(offset);
            }
        }
        (starts, shards.len() == leaders.len())
    }

    pub(super) fn start_offsets(&self, topics: &BTreeSet<TopicId>) -> Result<StartOffsets, ErrorCode> {
        let image = self.broker.metadata.image();
        self.shards.lease.check(&image)?;
        let mut found = StartOffsets::default();
        for index in crate::coordinator::StateTopic::SHARES.assigned_to(self.broker.config.node_id, &image) {
            self.shards.at(index).ok_or(ErrorCode::NotCoordinator)?.inspect(|machine| {
                found.offsets.extend(machine.start_offsets().filter(|(id, _)| topics.contains(&id.topic_id)));
                machine.is_loaded().then_some(()).ok_or(ErrorCode::CoordinatorLoadInProgress)
            })?;
            found.shards.push(index);
        }
        Ok(found)
    }

    pub(super) fn write_retention_metrics(&self, out: &mut Exposition) {
        let name = "ottla_share_retained_ratio";
        out.family(
            name,
            "gauge",
            "Unfinished bytes of a topic's fullest partition here, relative to their limit.",
        );
        for (topic, ratio) in self.metrics.retained_ratios.lock().iter() {
            out.sample(name, &[("topic", topic)], ratio);
        }
    }
}

/// Returns `None` unless this broker leads the partition.
fn held_bytes(replica: &Partition) -> Option<u64> {
    let state = replica.lock_unless_hung()?;
    state.leader().ok()?;
    Some(state.log().ok()?.estimated_bytes_from(state.first_unfinished))
}
