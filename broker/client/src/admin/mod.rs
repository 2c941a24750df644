//! The admin client: topics, configuration, groups, transactions, offsets and log directories.

mod access_keys;
mod acls;
mod activity;
mod backup;
mod balance;
mod batch;
mod cluster;
mod configs;
mod confirm;
mod control;
mod coordinator;
mod delete_records;
mod features;
pub(crate) mod groups;
mod handovers;
mod hanging;
mod jobs;
mod mirrors;
mod move_plans;
mod mutation_quota;
mod offsets;
mod placement;
mod producers;
mod quotas;
mod share_groups;
mod tier;
mod tolerance;
mod topics;
mod transactions;
mod users;

pub use batch::PartitionGrowth;
pub use cluster::{
    ClusterDescription, LogDir, NodeDescription, QuorumDescription, QuorumReplica, ReplicaSize,
};
pub use configs::{AlterOp, ConfigEntry, ConfigResource, ConfigSynonym, ResourceKind};
pub use features::Feature;
pub use groups::{CommittedOffset, GroupDescription, GroupListing, GroupMember};
pub use hanging::OpenTransaction;
pub use jobs::{JobPass, JobQuery};
pub use offsets::{OffsetSpec, ResolvedOffset};
pub use placement::Reassignment;
pub use producers::ProducerState;
pub use quotas::{ClientQuotas, QuotaChange};
pub use share_groups::ShareOffset;
pub use topics::{CreatedTopic, NewTopic, PartitionDescription, TopicDescription};
pub use transactions::{TransactionDescription, TransactionFilter, TransactionListing};
pub use users::{ScramChange, ScramCredentialInfo};

use crate::client::{Backoff, Client};
use crate::error::{ApiError, ClientError};
use kafka_protocol::protocol::Request;
use ottla_protocol::{RequestBody, StrBytes};
use ottla_types::ErrorCode;
use std::time::{Duration, Instant};

/// Inspects and changes a cluster.
///
/// Every method fails with a [`ClientError`] if the cluster is unreachable or rejects the whole request.
/// Methods that accept several resources also return a result for each.
#[derive(Debug, Clone)]
pub struct Admin {
    client: Client,
}

impl Admin {
    /// Creates an admin client that shares the connections of `client`.
    #[must_use]
    pub fn new(client: Client) -> Self {
        Self { client }
    }

    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Sends to the controller, retrying if it disconnects or hangs, or while `code_of` yields `NOT_CONTROLLER`.
    async fn send_to_controller<R>(
        &self,
        request: R,
        code_of: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ClientError>
    where
        R: Request + Into<RequestBody> + Clone,
    {
        let deadline = Instant::now() + self.client.options().retry_timeout;
        let mut backoff = Backoff::default();
        loop {
            let sent = match self.client.controller().await {
                Ok(controller) => {
                    let response = controller.send_with(request.clone(), i16::MAX, Duration::from_secs(30));
                    self.client.unless_hung(controller.address(), response).await
                }
                Err(error) => Err(error),
            };
            let moved = match &sent {
                Ok(response) => ErrorCode::from_code(code_of(response)) == ErrorCode::NotController,
                Err(ClientError::Closed { .. } | ClientError::TimedOut { .. }) => true,
                Err(_) => false,
            };
            if !moved || Instant::now() >= deadline {
                return sent;
            }
            if sent.is_ok() {
                // A broker that is cut off from the controller keeps naming itself.
                self.leave_stale_broker(deadline).await;
            }
            backoff.wait(&self.client, "the cluster has no active controller").await;
        }
    }
}

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub(crate) fn check_error(code: i16, message: Option<&StrBytes>) -> Result<(), ApiError> {
    ApiError::check(code, message.map(|text| text.as_str()))
}

fn missing(what: &str) -> ClientError {
    ClientError::Protocol {
        what: what.to_owned(),
        reason: "the response omits the requested resource".to_owned(),
    }
}
