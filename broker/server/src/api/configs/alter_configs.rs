//! AlterConfigs (key 33): the legacy API that replaces all settings of a resource.

use super::message_size;
use super::resources::{self, Alterations, BROKER_LOGGER};
use crate::api::Context;
use crate::api::errors::WithResult;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};
use ottla_controller::Request;
use ottla_types::acl::Operation;
use ottla_types::tier::ENABLE;
use ottla_types::{ApiError, ErrorCode};

/// Responds once this broker has applied the change.
pub async fn handle(context: &Context, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let mut alterations = Alterations::default();
    let mut compared = Vec::new();
    for item in &request.resources {
        let key = (item.resource_type, item.resource_name.clone());
        let values = item.configs.iter().map(|config| (&*config.name, config.value.as_deref()));
        if let Err(error) = resources::authorize(context, Operation::AlterConfigs, key.0, &key.1)
            .and_then(|()| resources::authorize_queue(context, &key, values.clone()))
            .and_then(|()| message_size::check(context, key.0.into(), &key.1, values))
        {
            alterations.complete(key, Err(error));
        } else if item.resource_type == BROKER_LOGGER {
            let message = "Use IncrementalAlterConfigs to change log levels.";
            alterations.complete(key, Err(ApiError::new(ErrorCode::InvalidRequest, message)));
        } else {
            let enable = item.configs.iter().rfind(|config| &*config.name == ENABLE);
            match resources::check_tiering(context, &key, enable.and_then(|config| config.value.as_deref()))
                .await
            {
                Ok(topic) => compared.extend(topic),
                Err(error) => {
                    alterations.complete(key, Err(error));
                    continue;
                }
            }
            let configs =
                item.configs.iter().map(|c| (c.name.to_string(), c.value.as_deref().map(String::from)));
            alterations.forward(key, configs.collect());
        }
    }
    let validate_only = request.validate_only;
    let results =
        alterations.submit(context, |resources| Request::AlterConfigs { resources, validate_only, compared });
    let responses = results.await.into_iter().map(|((kind, name), result)| {
        AlterConfigsResourceResponse::default()
            .with_resource_type(kind)
            .with_resource_name(name)
            .with_result(result)
    });
    AlterConfigsResponse::default().with_responses(responses.collect())
}
