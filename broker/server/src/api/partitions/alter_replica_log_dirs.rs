//! AlterReplicaLogDirs (key 34, KIP-113): moves replicas between this broker's log directories.

use crate::api::Context;
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName};
use ottla_types::{ErrorCode, TopicPartition};
use std::collections::BTreeMap;
use std::path::Path;

/// Responds immediately; the replicas move in the background.
pub fn handle(context: &Context, request: &AlterReplicaLogDirsRequest) -> AlterReplicaLogDirsResponse {
    respond(request, |name, to| move_one(context, name, to))
}

/// Builds the response from the result that `handle` returns for each partition and its destination.
pub fn respond(
    request: &AlterReplicaLogDirsRequest,
    handle: impl Fn(&TopicPartition, &Path) -> ErrorCode,
) -> AlterReplicaLogDirsResponse {
    let mut topics: BTreeMap<TopicName, Vec<AlterReplicaLogDirPartitionResult>> = BTreeMap::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            let results = topics.entry(topic.name.clone()).or_default();
            for &index in &topic.partitions {
                let name = TopicPartition::new(topic.name.to_string(), index);
                let error = handle(&name, Path::new(&*dir.path));
                results.push(
                    AlterReplicaLogDirPartitionResult::default()
                        .with_partition_index(index)
                        .with_error_code(error.code()),
                );
            }
        }
    }
    let results = topics.into_iter().map(|(name, partitions)| {
        AlterReplicaLogDirTopicResult::default().with_topic_name(name).with_partitions(partitions)
    });
    AlterReplicaLogDirsResponse::default().with_results(results.collect())
}

fn move_one(context: &Context, name: &TopicPartition, to: &Path) -> ErrorCode {
    match context.replica(&name.topic, name.partition) {
        Ok(_) => match context.broker.dir_mover.begin(name, to) {
            Ok(()) => {
                context.audit_change("move replica", &format!("{name} to {}", to.display()));
                ErrorCode::None
            }
            Err(error) => {
                tracing::warn!(%name, to = %to.display(), %error, "cannot start the move to another log directory");
                error.code()
            }
        },
        Err(ErrorCode::NotLeaderOrFollower) => ErrorCode::ReplicaNotAvailable,
        Err(error) => error,
    }
}
