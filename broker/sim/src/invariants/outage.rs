//! If `ottla_metadata::tolerance` finds that the loss of a rack stops nothing, a calm cluster that loses the rack has a
//! controller and accepts `acks=all` for every partition within the session timeout and five seconds.
//! A single broker that cannot serve does not hold up its partitions either.

use crate::coverage::Path;
use crate::history::{History, topic_setting};
use crate::scenario::{Cause, Rack, SESSION_TIMEOUT_MS};
use crate::system::now_ms;
use crate::workload::MAIN_TOPIC;
use ottla_metadata::tolerance::{self, Layout};
use ottla_metadata::{Image, MIN_INSYNC_REPLICAS, StaticSettings};
use ottla_types::tolerance::Domain;
use ottla_types::{Offset, TopicIdPartition, is_internal_topic};
use std::collections::BTreeMap;

pub const MAX_FAILOVER_MS: u64 = SESSION_TIMEOUT_MS + 5_000;

/// Whether the product promises that the cluster works without the rack.
pub fn is_tolerated(image: &Image, rack: Rack) -> bool {
    let layout = Layout::of(image, &StaticSettings::new(), |_| true);
    let zone = Domain::Zone { rack: Some(rack.to_owned()) };
    tolerance::assess(&layout).risks.iter().all(|risk| risk.domain != zone)
}

/// Call this at the end of a lasting fault of one broker, while the producers still run.
pub fn writes_have_resumed(history: &mut History, cause: Cause) {
    const RECENT_MS: u64 = 3_000;
    let topic = history.image.topic_by_name(MAIN_TOPIC).expect("the main topic is never deleted");
    for (partition, state) in (0..).zip(&topic.partitions) {
        let id = TopicIdPartition { topic_id: topic.id, partition };
        let last_ack = history.partitions.get(&id).and_then(|past| past.last_ack);
        assert!(
            last_ack.is_some_and(|ack| ack.sent_ms + RECENT_MS >= now_ms()),
            "one broker suffers from {cause:?}, and {} has accepted nothing since {last_ack:?}: {state:?}",
            history.name(id)
        );
    }
    history.coverage.count(Path::HealthyReplicasTookOver);
}

/// The loss of the nodes in [`History::lost_nodes`].
pub struct Outage {
    pub began_ms: u64,
    /// The partitions at that time, each with the end of its committed records.
    committed_ends: BTreeMap<TopicIdPartition, Offset>,
}

impl Outage {
    pub fn begin(history: &History) -> Self {
        let ids = history.image.brokers().keys().flat_map(|broker| history.image.partitions_of(*broker));
        let committed_end = |id| history.partitions.get(&id).map_or(0, |past| past.committed_end());
        Self { began_ms: now_ms(), committed_ends: ids.map(|id| (id, committed_end(id))).collect() }
    }

    /// Checks that the remaining nodes have taken over.
    ///
    /// # Errors
    /// Describes the first thing that does not work yet.
    pub fn check_failover(&self, history: &History) -> Result<(), String> {
        let controller = history.controllers.values().last();
        if controller.is_none_or(|controller| history.lost_nodes.contains(controller)) {
            return Err("there is no controller".to_owned());
        }
        // Only a controller with a majority can commit the fencing.
        if let Some(node) = history.lost_nodes.iter().find(|node| history.image.is_active(**node)) {
            return Err(format!("no controller has fenced node {node}"));
        }
        for (&id, &committed_end) in &self.committed_ends {
            if !self.accepts_writes(history, id, committed_end) {
                let state = history.image.partition(id);
                return Err(format!("{} has not accepted acks=all: {state:?}", history.name(id)));
            }
        }
        Ok(())
    }

    fn accepts_writes(&self, history: &History, id: TopicIdPartition, committed_end: Offset) -> bool {
        let Some(topic) = history.image.topic(id.topic_id) else { return true };
        let Some(past) = history.partitions.get(&id) else { return false };
        if !is_internal_topic(&topic.name) {
            // The retry of a record that was committed before the outage proves nothing.
            return past
                .last_ack
                .is_some_and(|ack| ack.sent_ms > self.began_ms && ack.offset >= committed_end);
        }
        // Some partitions of the coordinators have no client, so their state must stand for a write.
        let partition = &topic.partitions[id.partition as usize];
        let has_leader = past.leaders.contains_key(&partition.leader_epoch);
        has_leader && partition.isr.len() >= topic_setting(&history.image, &topic.name, MIN_INSYNC_REPLICAS)
    }
}
