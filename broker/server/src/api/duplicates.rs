//! Deduplicates read-only requests, so that a small request cannot demand a huge response.
//!
//! Mutating requests are unchanged, because Kafka reports their duplicates as errors.

use kafka_protocol::messages::{DescribeConfigsRequest, MetadataRequest, OffsetFetchRequest};
use ottla_protocol::newer_messages::DescribeShareGroupOffsetsRequest;
use std::collections::HashSet;
use std::hash::Hash;

pub(super) fn metadata(request: &mut MetadataRequest) {
    if let Some(topics) = &mut request.topics {
        keep_first(topics, |topic| (topic.topic_id, topic.name.clone().filter(|_| topic.topic_id.is_nil())));
    }
}

pub(super) fn describe_configs(request: &mut DescribeConfigsRequest) {
    keep_first(&mut request.resources, |resource| {
        (resource.resource_type, resource.resource_name.clone(), resource.configuration_keys.clone())
    });
}

pub(super) fn offset_fetch(request: &mut OffsetFetchRequest) {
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

pub(super) fn describe_share_group_offsets(request: &mut DescribeShareGroupOffsetsRequest) {
    keep_first(&mut request.groups, |group| group.group_id.clone());
    for group in &mut request.groups {
        merge(group.topics.as_mut(), |topic| topic.topic_name.clone(), |topic| &mut topic.partitions);
    }
}

/// Keeps the first mention of each item.
pub(super) fn unique<T: Hash + Eq + Clone>(items: &mut Vec<T>) {
    keep_first(items, Clone::clone);
}

fn keep_first<T, K: Hash + Eq>(items: &mut Vec<T>, key: impl Fn(&T) -> K) {
    if items.len() > 1 {
        let mut seen = HashSet::new();
        items.retain(|item| seen.insert(key(item)));
    }
}

/// Keeps the first mention of each partition, and drops the topic entries that only repeat others.
pub(super) fn merge<T, K: Hash + Eq>(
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
