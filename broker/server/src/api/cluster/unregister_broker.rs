//! UnregisterBroker (key 64): removes the registration of a decommissioned broker.

use crate::api::Context;
use crate::api::errors::WithResult;
use kafka_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use ottla_controller::{Reply, Request};
use ottla_types::{BrokerId, ErrorCode};

pub async fn handle(context: &Context, request: &UnregisterBrokerRequest) -> UnregisterBrokerResponse {
    let command = Request::UnregisterBroker { broker: BrokerId(request.broker_id.0), only_if_unused: false };
    let response = UnregisterBrokerResponse::default();
    match context.submit(command).await {
        Ok(Reply::UnregisterBroker(result)) => response.with_result(result),
        Ok(_) => response.with_error_code(ErrorCode::UnknownServerError.code()),
        Err(error) => response.with_error_code(error.code()),
    }
}
