//! The replicas that a stream has looked up, so that a response takes no lock of the registry or of a topic.

use crate::replicas::{Partition, Replicas};
use foldhash::fast::FixedState;
use ottla_node::metrics::TopicMetrics;
use ottla_types::TopicIdPartition;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

struct KnownReplica {
    /// Is absent while a response has it.
    replica: Option<Arc<Partition>>,
    metrics: Arc<TopicMetrics>,
}

#[derive(Default)]
pub(super) struct KnownReplicas(HashMap<TopicIdPartition, KnownReplica, FixedState>);

impl KnownReplicas {
    /// A replica that is not [put back](Self::put_back) is looked up again.
    pub fn take(
        &mut self,
        id: TopicIdPartition,
        replicas: &Replicas,
    ) -> Option<(Arc<Partition>, &TopicMetrics)> {
        let mut entry = self.0.entry(id);
        if let Entry::Occupied(mut known) = entry {
            match known.get_mut().replica.take().filter(|replica| !replica.is_removed.load(Relaxed)) {
                Some(replica) => return Some((replica, &known.into_mut().metrics)),
                None => entry = Entry::Occupied(known),
            }
        }
        let topic = replicas.topic_by_id(id.topic_id)?;
        let replica = topic.partition(id.partition)?;
        let known = entry.insert_entry(KnownReplica { replica: None, metrics: topic.metrics.clone() });
        Some((replica, &known.into_mut().metrics))
    }

    pub fn put_back(&mut self, replica: Arc<Partition>) {
        if let Some(known) = self.0.get_mut(&replica.id) {
            known.replica = Some(replica);
        }
    }
}
