//! The replicas that a stream has looked up, so that a response takes no lock of the registry or of a topic.

use crate::metrics::TopicMetrics;
use crate::replicas::{Partition, Replicas};
use foldhash::fast::FixedState;
use ottla_types::TopicIdPartition;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

pub(super) struct KnownReplica {
    pub replica: Arc<Partition>,
    pub metrics: Arc<TopicMetrics>,
}

#[derive(Default)]
pub(super) struct KnownReplicas(HashMap<TopicIdPartition, KnownReplica, FixedState>);

impl KnownReplicas {
    pub fn get(&mut self, id: TopicIdPartition, replicas: &Replicas) -> Option<&KnownReplica> {
        match self.0.entry(id) {
            Entry::Occupied(known) if !known.get().replica.is_removed.load(Relaxed) => Some(known.into_mut()),
            entry => {
                let topic = replicas.topic_by_id(id.topic_id)?;
                let found =
                    KnownReplica { replica: topic.partition(id.partition)?, metrics: topic.metrics.clone() };
                Some(entry.insert_entry(found).into_mut())
            }
        }
    }
}
