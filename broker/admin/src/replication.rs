//! Judges the partitions of a Metadata response, which does not tell the replicas that a move is adding.

use ottla_client::{Admin, PartitionDescription, TopicDescription};
use std::collections::BTreeMap;
use std::time::Duration;

pub use ottla_metadata::diagnostics::{PartitionHealth, Replication};

/// Listing topics must not wait for a controller.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The replicas that reassignments are adding, by topic and partition.
#[derive(Debug, Default)]
pub struct AddingReplicas(BTreeMap<String, BTreeMap<i32, Vec<i32>>>);

impl AddingReplicas {
    /// Asks only if a replica of `topics` is out of sync. If the reassignments cannot be listed, as without the
    /// permission Describe on the cluster, every such replica counts as missing, as in Kafka's tools.
    pub async fn read(admin: &Admin, topics: &[TopicDescription]) -> Self {
        let mut adding = Self::default();
        if topics.iter().all(|topic| adding.count_under_replicated(topic) == 0) {
            return adding;
        }
        let Ok(Ok(moves)) = tokio::time::timeout(TIMEOUT, admin.reassignments()).await else { return adding };
        for one in moves {
            adding.0.entry(one.partition.topic).or_default().insert(one.partition.partition, one.adding);
        }
        adding
    }

    pub fn replication<'a>(
        &'a self,
        topic: &str,
        partition: &'a PartitionDescription,
    ) -> Replication<'a, i32> {
        let adding = self.0.get(topic).and_then(|partitions| partitions.get(&partition.index));
        Replication {
            has_leader: partition.leader >= 0,
            replicas: &partition.replicas,
            adding: adding.map_or(&[], Vec::as_slice),
            isr: &partition.isr,
        }
    }

    pub fn count_under_replicated(&self, topic: &TopicDescription) -> usize {
        let partitions = topic.partitions.iter().map(|partition| self.replication(&topic.name, partition));
        partitions.filter(Replication::is_under_replicated).count()
    }
}
