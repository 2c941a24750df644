//! CreatePartitions (key 37): increases the partition count of topics.

use crate::api::Context;
use crate::api::errors::WithResult;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse, TopicName};
use ottla_controller::{NewPartitions, Reply, Request};
use ottla_protocol::StrBytes;
use ottla_types::acl::Operation;
use ottla_types::{ApiError, BrokerId, ErrorCode};

const STRICT_QUOTA_FROM: i16 = 3;

/// Responds once the partitions are in this broker's metadata.
pub async fn handle(context: &Context, mut request: CreatePartitionsRequest) -> CreatePartitionsResponse {
    let denied =
        super::take_unauthorized(context, Operation::Alter, &mut request.topics, |topic| &topic.name);
    let names: Vec<String> = request.topics.iter().map(|topic| topic.name.to_string()).collect();
    let topics = request.topics.iter().map(grow_topic).collect();
    let command = Request::CreatePartitions { topics, validate_only: request.validate_only };
    let results = match context.submit_mutation(command, context.version >= STRICT_QUOTA_FROM).await {
        Ok(Reply::CreatePartitions(results)) => results,
        Ok(_) => failed(names, ErrorCode::UnknownServerError),
        Err(error) => failed(names, error),
    };
    let results = results.into_iter().chain(denied).map(|(name, result)| {
        let entry = CreatePartitionsTopicResult::default().with_name(TopicName(StrBytes::from_string(name)));
        entry.with_result(result)
    });
    CreatePartitionsResponse::default().with_results(results.collect())
}

fn failed(names: Vec<String>, error: ErrorCode) -> Vec<(String, Result<(), ApiError>)> {
    names.into_iter().map(|name| (name, Err(error.into()))).collect()
}

fn grow_topic(topic: &CreatePartitionsTopic) -> NewPartitions {
    let brokers =
        |ids: &Vec<kafka_protocol::messages::BrokerId>| ids.iter().map(|id| BrokerId(id.0)).collect();
    NewPartitions {
        name: topic.name.to_string(),
        count: topic.count,
        assignments: topic.assignments.as_ref().map(|assignments| {
            assignments.iter().map(|assignment| brokers(&assignment.broker_ids)).collect()
        }),
    }
}
