//! Forwards the requests about move plans to the controller.

use super::{failed, refused};
use crate::api::Context;
use ottla_controller::{Reply, Request};
use ottla_protocol::cluster_admin::AdminResponse;
use ottla_types::ErrorCode;

pub(super) async fn forward(context: &Context, request: Request) -> AdminResponse {
    let audit = context.begin_audit(&request);
    let submitted = context.broker.metadata.submit(request).await;
    audit.finish(&submitted);
    match submitted {
        Ok(Reply::MovePlan(result)) => result.map_or_else(refused, AdminResponse::MovePlan),
        Ok(Reply::MovePlans(result)) => {
            result.map_or_else(refused, |plans| AdminResponse::MovePlans { plans })
        }
        Ok(_) => failed(ErrorCode::UnknownServerError, "unexpected response from the controller".to_owned()),
        Err(code) => failed(code, "no active controller has answered".to_owned()),
    }
}
