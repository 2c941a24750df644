//! ShareAcknowledge (key 79): accepts, releases, rejects or renews records without fetching others.

use super::session::{self, Session, acknowledgements, response};
use crate::api::Context;
use crate::api::errors::WithResult;
use ottla_protocol::newer_messages::ShareAcknowledgeRequest;
use ottla_protocol::newer_messages::share_acknowledge_response::{
    NodeEndpoint, PartitionData, ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse,
};
use ottla_queues::sessions::{Changes, OPEN_EPOCH};
use ottla_types::{ApiError, ErrorCode};

pub async fn handle(
    context: &Context,
    request: &ShareAcknowledgeRequest,
) -> Result<ShareAcknowledgeResponse, ApiError> {
    let key = session::authorize(context, &request.group_id, &request.member_id)?;
    if request.share_session_epoch == OPEN_EPOCH {
        return Err(ErrorCode::InvalidShareSessionEpoch.into());
    }
    let session = Session::advance(context, key, request.share_session_epoch, &Changes::default())?;
    let results = session.acknowledge(&acknowledgements!(request), request.is_renew_ack).await;
    let partitions =
        results.into_iter().map(|(id, result)| (id, PartitionData::default().with_result(result)));
    Ok(response!(session, partitions, ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse, [error_code]))
}
