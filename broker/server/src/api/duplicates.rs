//! Deduplicates read-only requests, so that a small request cannot demand a huge response.
//!
//! Mutating requests are unchanged, because Kafka reports their duplicates as errors.

use ottla_protocol::RequestBody;
use std::collections::HashSet;
use std::hash::Hash;

/// Keeps the first mention of each resource.
pub(super) fn remove(body: &mut RequestBody) {
    match body {
        RequestBody::Metadata(request) => {
            if let Some(topics) = &mut request.topics {
                keep_first(topics, |topic| {
                    (topic.topic_id, topic.name.clone().filter(|_| topic.topic_id.is_nil()))
                });
            }
        }
        RequestBody::DescribeConfigs(request) => keep_first(&mut request.resources, |resource| {
            (resource.resource_type, resource.resource_name.clone(), resource.configuration_keys.clone())
        }),
        RequestBody::DescribeGroups(request) => keep_first(&mut request.groups, Clone::clone),
        RequestBody::ConsumerGroupDescribe(request) => keep_first(&mut request.group_ids, Clone::clone),
        RequestBody::DescribeTransactions(request) => {
            keep_first(&mut request.transactional_ids, Clone::clone)
        }
        RequestBody::FindCoordinator(request) => keep_first(&mut request.coordinator_keys, Clone::clone),
        RequestBody::ListGroups(request) => {
            keep_first(&mut request.states_filter, Clone::clone);
            keep_first(&mut request.types_filter, Clone::clone);
        }
        RequestBody::ListConfigResources(request) => keep_first(&mut request.resource_types, Clone::clone),
        RequestBody::DescribeProducers(request) => {
            merge(Some(&mut request.topics), |topic| topic.name.clone(), |topic| &mut topic.partition_indexes)
        }
        RequestBody::ListPartitionReassignments(request) => {
            merge(request.topics.as_mut(), |topic| topic.name.clone(), |topic| &mut topic.partition_indexes)
        }
        RequestBody::OffsetFetch(request) => {
            merge(request.topics.as_mut(), |topic| topic.name.clone(), |topic| &mut topic.partition_indexes);
            keep_first(&mut request.groups, |group| group.group_id.clone());
            for group in &mut request.groups {
                merge(
                    group.topics.as_mut(),
                    |topic| (topic.topic_id, topic.name.clone()),
                    |topic| &mut topic.partition_indexes,
                );
            }
        }
        _ => {}
    }
}

fn keep_first<T, K: Hash + Eq>(items: &mut Vec<T>, key: impl Fn(&T) -> K) {
    if items.len() > 1 {
        let mut seen = HashSet::new();
        items.retain(|item| seen.insert(key(item)));
    }
}

/// Keeps the first mention of each partition, and drops the topic entries that only repeat others.
fn merge<T, K: Hash + Eq>(
    topics: Option<&mut Vec<T>>,
    key: impl Fn(&T) -> K,
    partitions: impl Fn(&mut T) -> &mut Vec<i32>,
) {
    let mut seen: std::collections::HashMap<K, HashSet<i32>> = std::collections::HashMap::new();
    let Some(topics) = topics else { return };
    topics.retain_mut(|topic| {
        let known = seen.entry(key(topic)).or_default();
        partitions(topic).retain(|partition| known.insert(*partition));
        known.is_empty() || !partitions(topic).is_empty()
    });
}
