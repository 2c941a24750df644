//! Groups an assignment by the leaders of its partitions.

use crate::client::{Client, address};
use crate::error::{ApiError, ClientError};
use ottla_types::{TopicId, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone)]
pub(super) struct Leader {
    pub(super) broker: i32,
    pub(super) address: String,
    /// The assigned partitions with the names of their topics.
    pub(super) partitions: BTreeMap<TopicIdPartition, String>,
}

/// Omits the partitions that have no live leader.
pub(super) async fn find(
    client: &Client,
    topics: &[String],
    assigned: &BTreeSet<TopicIdPartition>,
) -> Result<Vec<Leader>, ClientError> {
    let asked = client.any().await?;
    let metadata = client.unless_silent(asked.address(), client.refresh(Some(topics))).await?;
    let mut led: BTreeMap<i32, BTreeMap<_, _>> = BTreeMap::new();
    for topic in &metadata.topics {
        let name = topic.name.as_ref().map_or("", |name| name.as_str());
        ApiError::check_code(topic.error_code)
            .map_err(|error| ClientError::refused(format!("topic {name:?}"), error))?;
        for partition in &topic.partitions {
            let id =
                TopicIdPartition { topic_id: TopicId(topic.topic_id), partition: partition.partition_index };
            if assigned.contains(&id) {
                led.entry(*partition.leader_id).or_default().insert(id, name.to_owned());
            }
        }
    }
    let leaders = metadata.brokers.iter().filter_map(|node| {
        let broker = *node.node_id;
        Some(Leader { broker, address: address(&node.host, node.port), partitions: led.remove(&broker)? })
    });
    Ok(leaders.collect())
}
