//! Forwards the requests about move plans to the controller.

use super::{failed, refused};
use crate::api::Context;
use ottla_controller::{Reply, Request};
use ottla_metadata::feature::{METADATA_VERSION, MOVE_PLANS};
use ottla_protocol::cluster_admin::AdminResponse;
use ottla_types::ErrorCode;

pub(super) async fn forward(context: &Context, request: Request) -> AdminResponse {
    // Below the level, the controller may run a build that cannot decode the request.
    let level = context.image().feature(METADATA_VERSION);
    if (1..MOVE_PLANS).contains(&level) {
        let message = format!(
            "the cluster runs at {METADATA_VERSION} {level}; a move plan requires level {MOVE_PLANS}"
        );
        return failed(ErrorCode::UnsupportedVersion, message);
    }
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
