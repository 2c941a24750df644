//! ShareFetch (key 78): applies acknowledgements, and then acquires records.

use super::acquisition::Acquisition;
use super::session::{self, Acknowledgements, Session, acknowledgements, response};
use crate::api::Context;
use ottla_protocol::newer_messages::ShareFetchRequest;
use ottla_protocol::newer_messages::share_fetch_response::{
    NodeEndpoint, PartitionData, ShareFetchResponse, ShareFetchableTopicResponse,
};
use ottla_queues::sessions::{CLOSE_EPOCH, Changes, OPEN_EPOCH};
use ottla_queues_core::Limits;
use ottla_types::{ApiError, ErrorCode, TopicId, TopicIdPartition};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const BATCH_OPTIMIZED: i8 = 0;
const RECORD_LIMIT: i8 = 1;
/// The records of a response are in memory, so it is smaller than that of a Fetch.
const MAX_BYTES: u64 = 1 << 20;

pub async fn handle(context: &Context, request: &ShareFetchRequest) -> Result<ShareFetchResponse, ApiError> {
    let key = session::authorize(context, &request.group_id, &request.member_id)?;
    let deadline = Instant::now() + Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    let acknowledgements = acknowledgements!(request);
    validate(request, &acknowledgements)
        .map_err(|message| ApiError::new(ErrorCode::InvalidRequest, message))?;
    let session =
        Session::advance(context, key, request.share_session_epoch, &changes(request, &acknowledgements));
    if let Err(ApiError { code: code @ ErrorCode::ShareSessionLimitReached, .. }) = session {
        context.log_refusal(
            code,
            "share sessions have reached group.share.max.share.sessions or their memory limit",
        );
        // The client asks again at once.
        tokio::time::sleep_until(deadline).await;
    }
    let (session, mut partitions) = (session?, BTreeMap::<_, PartitionData>::new());
    for (id, result) in session.acknowledge(&acknowledgements, request.is_renew_ack).await {
        let entry = partitions.entry(id).or_default();
        if let Err(ApiError { code, message }) = result {
            (entry.acknowledge_error_code, entry.acknowledge_error_message) =
                (code.code(), message.map(Into::into));
        }
    }
    if request.max_records > 0 && session.epoch != CLOSE_EPOCH {
        let acquisition = Acquisition::new(&session, limits(context, request), &mut partitions);
        acquisition.run(u64::try_from(request.min_bytes).unwrap_or(0), deadline).await?;
    }
    Ok(response!(
        session,
        partitions,
        ShareFetchResponse,
        ShareFetchableTopicResponse,
        [error_code, acknowledge_error_code]
    ))
}

fn validate(
    request: &ShareFetchRequest,
    acknowledgements: &Acknowledgements<'_>,
) -> Result<(), &'static str> {
    if request.share_session_epoch == OPEN_EPOCH
        && acknowledgements.values().any(|batches| !batches.is_empty())
    {
        Err("The request that opens a session cannot acknowledge records.")
    } else if request.is_renew_ack
        && [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms] != [0; 4]
    {
        Err("With IsRenewAck, MaxBytes, MinBytes, MaxRecords and MaxWaitMs must be 0.")
    } else if !matches!(request.share_acquire_mode, BATCH_OPTIMIZED | RECORD_LIMIT) {
        Err("ShareAcquireMode must be 0 or 1.")
    } else {
        Ok(())
    }
}

fn changes(request: &ShareFetchRequest, acknowledgements: &Acknowledgements<'_>) -> Changes {
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|&partition| TopicIdPartition { topic_id: TopicId(topic.topic_id), partition })
    });
    Changes { added: acknowledgements.keys().copied().collect(), forgotten: forgotten.collect() }
}

fn limits(context: &Context, request: &ShareFetchRequest) -> Limits {
    let broker_max = MAX_BYTES.min(context.broker.config.fetch_max_bytes).min(context.max_fetch_bytes());
    Limits {
        max_records: request.max_records.into(),
        hard_max_records: if request.share_acquire_mode == RECORD_LIMIT {
            request.max_records.into()
        } else {
            i64::MAX
        },
        is_isolated: false,
        idle_members: 0,
        max_bytes: u64::try_from(request.max_bytes).unwrap_or(0).min(broker_max) as usize,
        batch_size: request.batch_size.into(),
        is_first: true,
        members: 1,
    }
}
