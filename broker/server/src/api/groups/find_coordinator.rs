//! FindCoordinator (key 10): locates the coordinator of a group or transactional id.

use crate::api::Context;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{BrokerId as WireBrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use ottla_coordinator::StateTopic;
use ottla_protocol::StrBytes;
use ottla_types::ErrorCode;
use ottla_types::acl::{Operation, Resource};

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const MESSAGES_FROM: i16 = 1;
const BATCHED_FROM: i16 = 4;

struct CoordinatorEndpoint {
    node_id: i32,
    host: String,
    port: i32,
}

pub async fn handle(context: &Context, request: &FindCoordinatorRequest) -> FindCoordinatorResponse {
    if context.version < BATCHED_FROM {
        return single(context, find(context, request.key_type, &request.key).await);
    }
    let mut response = FindCoordinatorResponse::default();
    for key in &request.coordinator_keys {
        let entry = Coordinator::default().with_key(key.clone());
        response.coordinators.push(match find(context, request.key_type, key).await {
            Ok(found) => entry
                .with_node_id(WireBrokerId(found.node_id))
                .with_host(StrBytes::from_string(found.host))
                .with_port(found.port),
            Err((error, text)) => entry
                .with_node_id(WireBrokerId(-1))
                .with_port(-1)
                .with_error_code(error.code())
                .with_error_message(Some(StrBytes::from_static_str(text))),
        });
    }
    response
}

fn single(
    context: &Context,
    found: Result<CoordinatorEndpoint, (ErrorCode, &'static str)>,
) -> FindCoordinatorResponse {
    let response = FindCoordinatorResponse::default();
    match found {
        Ok(found) => response
            .with_node_id(WireBrokerId(found.node_id))
            .with_host(StrBytes::from_string(found.host))
            .with_port(found.port),
        Err((error, text)) => {
            let response =
                response.with_error_code(error.code()).with_node_id(WireBrokerId(-1)).with_port(-1);
            if context.version >= MESSAGES_FROM {
                response.with_error_message(Some(StrBytes::from_static_str(text)))
            } else {
                response
            }
        }
    }
}

async fn find(
    context: &Context,
    key_type: i8,
    key: &str,
) -> Result<CoordinatorEndpoint, (ErrorCode, &'static str)> {
    let (topic, resource, denial) = match key_type {
        GROUP => (StateTopic::GROUPS, Resource::group(key), "Group authorization failed."),
        TRANSACTION => (
            StateTopic::TRANSACTIONS,
            Resource::transactional_id(key),
            "Transactional Id authorization failed.",
        ),
        _ => return Err((ErrorCode::InvalidRequest, "unknown coordinator key type")),
    };
    context.authorize(Operation::Describe, resource).map_err(|error| (error, denial))?;
    let leader = topic.find_coordinator(&context.broker.metadata, key).await;
    let leader = leader.map_err(|error| (error, "the coordinator's partition has no leader yet"))?;
    let image = context.image();
    // Another broker checks its own lease, so it may be named even by stale metadata.
    if leader == context.broker.id() && context.broker.registration.lease.check(&image).is_err() {
        return Err((ErrorCode::CoordinatorNotAvailable, "this broker has lost contact with the controller"));
    }
    let endpoint = image.broker(leader).and_then(|broker| broker.endpoint(&context.listener));
    let endpoint = endpoint
        .ok_or((ErrorCode::CoordinatorNotAvailable, "the coordinator has no endpoint on this listener"))?;
    Ok(CoordinatorEndpoint {
        node_id: leader.0,
        host: endpoint.host.clone(),
        port: i32::try_from(endpoint.port).unwrap_or_default(),
    })
}
