//! DescribeLogDirs (key 35): the replicas and free space of each log directory (KIP-113, KIP-827).

use crate::api::Context;
use kafka_protocol::messages::DescribeLogDirsRequest;
use ottla_protocol::newer_messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResponse, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use ottla_storage::LogDirDescription;
use ottla_types::{ErrorCode, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

pub fn handle(context: &Context, request: &DescribeLogDirsRequest) -> DescribeLogDirsResponse {
    let wanted: Option<BTreeSet<TopicPartition>> = request.topics.as_ref().map(|topics| {
        let named = topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|&partition| TopicPartition::new(topic.topic.to_string(), partition))
        });
        named.collect()
    });
    let views = context.broker.dirs.describe();
    let results = views.iter().map(|view| result(view, wanted.as_ref())).collect();
    DescribeLogDirsResponse { results, ..Default::default() }
}

/// Versions before 3 can express a failure only as an empty list.
pub fn refuse(error: ErrorCode) -> DescribeLogDirsResponse {
    DescribeLogDirsResponse { error_code: error.code(), ..Default::default() }
}

fn result(view: &LogDirDescription, wanted: Option<&BTreeSet<TopicPartition>>) -> DescribeLogDirsResult {
    let result =
        DescribeLogDirsResult { log_dir: view.path.display().to_string().into(), ..Default::default() };
    if view.offline.is_some() {
        return DescribeLogDirsResult { error_code: ErrorCode::KafkaStorageError.code(), ..result };
    }
    let current = view.logs.iter().map(|(partition, bytes)| (partition, *bytes, None));
    let future = view.future.iter().map(|copy| (&copy.partition, copy.bytes, Some(copy.lag)));
    let mut topics: BTreeMap<&str, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for (partition, bytes, lag) in current.chain(future) {
        if wanted.is_none_or(|wanted| wanted.contains(partition)) {
            topics.entry(&partition.topic).or_default().push(DescribeLogDirsPartition {
                partition_index: partition.partition,
                partition_size: i64::try_from(bytes).unwrap_or(i64::MAX),
                offset_lag: lag.unwrap_or(0),
                is_future_key: lag.is_some(),
                ..Default::default()
            });
        }
    }
    let topics = topics.into_iter().map(|(name, partitions)| DescribeLogDirsTopic {
        name: name.to_owned().into(),
        partitions,
        ..Default::default()
    });
    DescribeLogDirsResult {
        topics: topics.collect(),
        total_bytes: view.total_bytes,
        usable_bytes: view.free_bytes,
        ..result
    }
}
