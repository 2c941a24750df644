//! AddRaftVoter (key 80, KIP-853): makes a broker a voter of the metadata quorum.
//!
//! The number of voters follows from the number of brokers, so this only records a preference for which
//! brokers vote. The response is sent once the broker is a voter.

use crate::api::Context;
use crate::api::errors::WithResult;
use kafka_protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse};
use ottla_controller::{Reply, Request};
use ottla_metadata::NodeId;
use ottla_metadata::record::Preference;
use ottla_protocol::StrBytes;
use ottla_types::{ApiError, BrokerId, DirectoryId, ErrorCode};
use std::time::Duration;

/// Caps the timeout given in the request.
const MAX_TIMEOUT: Duration = Duration::from_secs(60);

/// A request to add or remove a voter.
pub(super) struct VoterChange {
    /// The expected cluster id; `None` skips the check.
    pub cluster_id: Option<StrBytes>,
    pub broker: BrokerId,
    pub directory: DirectoryId,
    pub preference: Preference,
    pub timeout: Duration,
}

pub async fn handle(context: &Context, request: AddRaftVoterRequest) -> AddRaftVoterResponse {
    let change = VoterChange {
        cluster_id: request.cluster_id,
        broker: BrokerId(request.voter_id),
        directory: DirectoryId(request.voter_directory_id),
        preference: Preference::Wanted,
        timeout: Duration::from_millis(request.timeout_ms.max(0).unsigned_abs().into()),
    };
    AddRaftVoterResponse::default().with_result(change_voters(context, change).await)
}

/// Records the preference and waits until the voter set reflects it.
pub(super) async fn change_voters(context: &Context, change: VoterChange) -> Result<(), ApiError> {
    let metadata = &context.broker.metadata;
    if let Some(named) = change.cluster_id.filter(|named| named.as_str() != metadata.image().cluster_id()) {
        let message = format!("This is cluster {}, not {named}.", metadata.image().cluster_id());
        return Err(ApiError::new(ErrorCode::InconsistentClusterId, message));
    }
    let (broker, directory, preference) = (change.broker, change.directory, change.preference);
    match context.submit(Request::PreferVoter { broker, directory, preference }).await? {
        Reply::PreferVoter(result) => result?,
        _ => return Err(ErrorCode::UnknownServerError.into()),
    }
    let node = NodeId::new(broker, directory);
    let should_vote = preference == Preference::Wanted;
    let applied = metadata.wait_until(|image| image.membership().voters.contains(&node) == should_vote);
    tokio::time::timeout(change.timeout.min(MAX_TIMEOUT), applied).await.map_err(|_| {
        let what = if should_vote { "is not a voter yet: it has to catch up" } else { "is still a voter" };
        ApiError::new(
            ErrorCode::RequestTimedOut,
            format!("Broker {broker} {what}; the change remains pending."),
        )
    })
}
