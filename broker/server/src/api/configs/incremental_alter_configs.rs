//! IncrementalAlterConfigs (key 44, KIP-339): changes individual settings.

use super::message_size;
use super::resources::{self, Alterations, BROKER_LOGGER, ResourceKey};
use crate::api::Context;
use crate::api::errors::WithResult;
use kafka_protocol::messages::incremental_alter_configs_request::AlterableConfig;
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use ottla_controller::{AlterConfig, AlterOp, ComparedTopic, Request};
use ottla_types::acl::Operation;
use ottla_types::tier::ENABLE;
use ottla_types::{ApiError, ErrorCode};

/// Responds once this broker has applied the change.
pub async fn handle(
    context: &Context,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let validate_only = request.validate_only;
    let mut alterations = Alterations::default();
    let mut compared = Vec::new();
    for item in &request.resources {
        let key = (item.resource_type, item.resource_name.clone());
        let values = item.configs.iter().map(|config| (&*config.name, config.value.as_deref()));
        let authorized = resources::authorize(context, Operation::AlterConfigs, key.0, &key.1)
            .and_then(|()| resources::authorize_queue(context, &key, values.clone()))
            .and_then(|()| message_size::check(context, key.0.into(), &key.1, values));
        match authorized.and_then(|()| item.configs.iter().map(change).collect::<Result<Vec<_>, _>>()) {
            Err(error) => alterations.complete(key, Err(error)),
            Ok(changes) if item.resource_type == BROKER_LOGGER => {
                let result = resources::alter_loggers(context, &item.resource_name, &changes, validate_only);
                alterations.complete(key, result);
            }
            Ok(changes) => match check_tiering(context, &key, &changes).await {
                Ok(topic) => {
                    compared.extend(topic);
                    alterations.forward(key, changes);
                }
                Err(error) => alterations.complete(key, Err(error)),
            },
        }
    }
    let results = alterations.submit(context, |resources| Request::IncrementalAlterConfigs {
        resources,
        validate_only,
        compared,
    });
    let responses = results.await.into_iter().map(|((kind, name), result)| {
        AlterConfigsResourceResponse::default()
            .with_resource_type(kind)
            .with_resource_name(name)
            .with_result(result)
    });
    IncrementalAlterConfigsResponse::default().with_responses(responses.collect())
}

async fn check_tiering(
    context: &Context,
    key: &ResourceKey,
    changes: &[AlterConfig],
) -> Result<Option<ComparedTopic>, ApiError> {
    let Some(change) = changes.iter().rfind(|change| change.key == ENABLE) else { return Ok(None) };
    let enable = change.value.as_deref().filter(|_| change.op == AlterOp::Set);
    resources::check_tiering(context, key, enable).await
}

fn change(config: &AlterableConfig) -> Result<AlterConfig, ApiError> {
    let op = match config.config_operation {
        0 => AlterOp::Set,
        1 => AlterOp::Delete,
        2 => AlterOp::Append,
        3 => AlterOp::Subtract,
        other => {
            let message = format!("Unknown operation type {other}.");
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
    };
    let value = config.value.as_ref().map(ToString::to_string);
    Ok(AlterConfig { key: config.name.to_string(), op, value })
}
