//! RemoveRaftVoter (key 81, KIP-853): excludes a broker from the metadata quorum's voters.

use super::add_raft_voter::{VoterChange, change_voters};
use crate::api::Context;
use crate::api::errors::WithResult;
use kafka_protocol::messages::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use ottla_metadata::record::Preference;
use ottla_types::{BrokerId, DirectoryId};
use std::time::Duration;

/// Time allowed to promote a replacement and demote the voter; the request has no timeout field.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Responds once the broker is no longer a voter.
pub async fn handle(context: &Context, request: RemoveRaftVoterRequest) -> RemoveRaftVoterResponse {
    let change = VoterChange {
        cluster_id: request.cluster_id,
        broker: BrokerId(request.voter_id),
        directory: DirectoryId(request.voter_directory_id),
        preference: Preference::Barred,
        timeout: TIMEOUT,
    };
    RemoveRaftVoterResponse::default().with_result(change_voters(context, change).await)
}
