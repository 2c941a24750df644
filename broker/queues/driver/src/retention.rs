//! Tells the replicas which records share groups still need: those of declared queues, and those of topics with
//! `ottla.retention.unfinished.bytes`.
//!
//! Every replica compacts its own log and can become the leader, so every broker asks the coordinators. No value rises
//! without their replies, and each is 0 after a start.

use super::Queues;
use super::backlogs::Backlogs;
use super::calls::{Call, Reply};
use futures::future::join_all;
use ottla_coordinator::StateTopic;
use ottla_metadata::Image;
use ottla_queues_core::holds::Hold;
use ottla_queues_core::{Kind, groups_with};
use ottla_replication::replicas::Topic;
use ottla_types::share::TOPICS;
use ottla_types::{BrokerId, ErrorCode, Offset, SHARE_STATE_TOPIC, TopicId, TopicIdPartition};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(5);

/// What one broker's coordinators know about the progress in some topics.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct StartOffsets {
    /// Its partitions of `__share_group_state`.
    shards: Vec<i32>,
    /// The start offsets of all groups in those.
    offsets: Vec<(TopicIdPartition, Offset)>,
    /// The progress of declared queues in their jobs and letters. A broker of 0.5.0 reports none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    holds: Vec<(TopicIdPartition, Hold, Offset)>,
    /// The broker's replicas whose volumes have no room for more of their backlog.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    crowded: Vec<TopicIdPartition>,
}

/// The replies of all brokers.
#[derive(Default)]
struct Progress {
    lowest_starts: BTreeMap<TopicIdPartition, Offset>,
    holds: BTreeMap<TopicIdPartition, Vec<(Hold, Offset)>>,
    crowded: BTreeSet<TopicIdPartition>,
    /// All share coordinators have replied.
    is_complete: bool,
}

impl Queues {
    pub(super) async fn hold_unfinished(self: &Arc<Self>) {
        loop {
            ottla_runtime::beat::sleep(INTERVAL).await;
            let mut topics = self.broker.replicas.topics();
            topics.retain(|topic| topic.settings.load().keeps_unfinished());
            if topics.is_empty() {
                *self.metrics.backlogs.lock() = Backlogs::default();
                continue;
            }
            self.update_holds(&topics).await;
            let max_entries = self.broker.config.metrics_groups_max;
            let measure = move || Backlogs::measure(&topics, max_entries);
            if let Ok(backlogs) = ottla_runtime::spawn_blocking(measure).await {
                *self.metrics.backlogs.lock() = backlogs;
            }
        }
    }

    async fn update_holds(self: &Arc<Self>, topics: &[Arc<Topic>]) {
        let replicas: Vec<_> = topics.iter().flat_map(|topic| topic.partitions()).collect();
        // A group that subscribes from now on may need the later records.
        let ends: Vec<_> =
            replicas.iter().map(|replica| Some(replica.lock_unless_hung()?.high_watermark())).collect();
        let progress = self.ask_for_progress(topics).await;
        for (replica, end) in replicas.iter().zip(ends) {
            let Some((mut state, end)) = replica.lock_unless_hung().zip(end) else { continue };
            state.holds.is_any_replica_crowded = progress.crowded.contains(&replica.id);
            for (hold, offset) in progress.holds.get(&replica.id).into_iter().flatten() {
                state.holds.offsets.report(hold, end.min(*offset));
            }
            let end = if progress.is_complete { end } else { end.min(state.first_unfinished) };
            state.first_unfinished =
                progress.lowest_starts.get(&replica.id).map_or(end, |start| end.min(*start));
        }
    }

    async fn ask_for_progress(self: &Arc<Self>, topics: &[Arc<Topic>]) -> Progress {
        let image = self.broker.metadata.image();
        let shards = image.topic_by_name(SHARE_STATE_TOPIC).into_iter().flat_map(|topic| &topic.partitions);
        let leaders: Vec<_> = shards.map(|shard| shard.leader).collect();
        let mut brokers: BTreeSet<_> = leaders.iter().copied().filter(|leader| !leader.is_none()).collect();
        brokers.extend(self.own_followers(&image, topics));
        drop(image);
        let ids: BTreeSet<_> = topics.iter().map(|topic| topic.id).collect();
        let calls: Vec<_> =
            brokers.into_iter().map(|to| self.ask(to, Call::StartOffsets(ids.clone()))).collect();
        let mut shards = BTreeSet::new();
        let mut progress = Progress::default();
        for reply in join_all(calls).await {
            let Ok(Reply::StartOffsets(found)) = reply else { continue };
            shards.extend(found.shards);
            progress.crowded.extend(found.crowded);
            for (id, offset) in found.offsets {
                let lowest = progress.lowest_starts.entry(id).or_insert(offset);
                *lowest = offset.min(*lowest);
            }
            for (id, hold, offset) in found.holds {
                progress.holds.entry(id).or_default().push((hold, offset));
            }
        }
        Progress { is_complete: shards.len() == leaders.len(), ..progress }
    }

    /// The brokers whose volumes the appends of this broker fill.
    fn own_followers(&self, image: &Image, topics: &[Arc<Topic>]) -> BTreeSet<BrokerId> {
        let partitions =
            topics.iter().filter_map(|topic| image.topic(topic.id)).flat_map(|topic| &topic.partitions);
        let led = partitions.filter(|partition| partition.leader == self.broker.config.node_id);
        led.flat_map(|partition| partition.replicas.iter().copied()).collect()
    }

    pub(super) fn start_offsets(&self, topics: &BTreeSet<TopicId>) -> Result<StartOffsets, ErrorCode> {
        let image = self.broker.metadata.image();
        self.shards.lease.check(&image)?;
        let queues: BTreeSet<&str> = groups_with(&image, TOPICS).collect();
        let mut found = StartOffsets::default();
        found
            .crowded
            .extend(self.metrics.backlogs.lock().crowded.iter().filter(|id| topics.contains(&id.topic_id)));
        for index in StateTopic::SHARES.assigned_to(self.broker.config.node_id, &image) {
            self.shards.at(index).ok_or(ErrorCode::NotCoordinator)?.inspect(|machine| {
                for (key, offset) in
                    machine.start_offsets().filter(|(key, _)| topics.contains(&key.id.topic_id))
                {
                    let hold = match key.kind {
                        Kind::Jobs => {
                            found.offsets.push((key.id, offset));
                            Hold::Jobs(key.group.clone())
                        }
                        Kind::Letters => Hold::Letters(key.group.clone()),
                    };
                    if queues.contains(&*key.group) {
                        found.holds.push((key.id, hold, offset));
                    }
                }
                machine.is_loaded().then_some(()).ok_or(ErrorCode::CoordinatorLoadInProgress)
            })?;
            found.shards.push(index);
        }
        Ok(found)
    }
}
