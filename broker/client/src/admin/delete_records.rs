//! Deletes the oldest records of partitions.

use super::{Admin, missing, text};
use crate::Connection;
use crate::error::{ApiError, ClientError};
use futures::future::join_all;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::{DeleteRecordsRequest, TopicName};
use ottla_types::ErrorCode;
use std::collections::BTreeMap;
use std::time::Duration;

/// The time that a leader may wait for its followers.
const TIMEOUT_MS: u16 = 30_000;

/// The new log start offset of each partition.
type LogStarts = BTreeMap<i32, Result<i64, ClientError>>;

impl Admin {
    /// Deletes the records below `before` (-1 for the high watermark) and returns the new log start offset.
    pub async fn delete_records(&self, topic: &str, partition: i32, before: i64) -> Result<i64, ClientError> {
        let call = async |is_retry: bool| {
            let (leader, _) = self.leader_of(topic, partition, is_retry).await?;
            let mut results = send(&leader, topic, &[(partition, before)]).await?;
            results.remove(&partition).ok_or_else(|| missing(&operation(topic, partition)))?
        };
        self.with_leader_retries(call).await
    }

    /// Like [`Admin::delete_records`], with an offset and a result for each partition, and one request to each leader.
    pub async fn delete_records_of(&self, topic: &str, offsets: BTreeMap<i32, i64>) -> LogStarts {
        let mut by_leader: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        for (&partition, &before) in &offsets {
            if let Ok(leader) = self.known_leader(topic, partition, false).await {
                by_leader.entry(leader.broker).or_default().push((partition, before));
            }
        }
        let requests = by_leader
            .iter()
            .map(async |(broker, led)| send(&self.client.broker(*broker).await?, topic, led).await);
        let mut results: LogStarts = join_all(requests).await.into_iter().flatten().flatten().collect();
        // The partitions without a final result are retried side by side, which also yields their errors.
        results.retain(|_, result| !result.as_ref().is_err_and(ClientError::is_retriable));
        let retries = offsets.into_iter().filter(|(partition, _)| !results.contains_key(partition)).map(
            async |(partition, before)| (partition, self.delete_records(topic, partition, before).await),
        );
        let retried = join_all(retries).await;
        results.extend(retried);
        results
    }
}

async fn send(leader: &Connection, topic: &str, partitions: &[(i32, i64)]) -> Result<LogStarts, ClientError> {
    let requested = |&(index, before): &(i32, i64)| {
        DeleteRecordsPartition::default().with_partition_index(index).with_offset(before)
    };
    let requested = DeleteRecordsTopic::default()
        .with_name(TopicName(text(topic)))
        .with_partitions(partitions.iter().map(requested).collect());
    let request =
        DeleteRecordsRequest::default().with_topics(vec![requested]).with_timeout_ms(TIMEOUT_MS.into());
    let response = leader.send_with(request, i16::MAX, Duration::from_millis(TIMEOUT_MS.into())).await?;
    let results = response.topics.into_iter().flat_map(|topic| topic.partitions).map(|result| {
        let is_forbidden = result.error_code == ErrorCode::PolicyViolation.code();
        let reason =
            is_forbidden.then_some("the topic is internal, mirrored, or lacks delete in its cleanup.policy");
        let checked = ApiError::check(result.error_code, reason)
            .map_err(|error| ClientError::refused(operation(topic, result.partition_index), error));
        (result.partition_index, checked.map(|()| result.low_watermark))
    });
    Ok(results.collect())
}

fn operation(topic: &str, partition: i32) -> String {
    format!("deleting records of {topic}-{partition}")
}
