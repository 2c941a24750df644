//! Request dispatch, with one handler file per Kafka API.
//!
//! Handlers only translate between wire types and the broker's types. Decisions belong in `ottla_core` and
//! persistence in `ottla_storage`.
//!
//! A connection's requests run in arrival order only up to their first suspension, so a handler must append
//! before it awaits anything, or pause the connection with `ConnectionInfo::in_order`.

mod acls;
mod admission;
mod api_versions;
mod authorize;
pub mod cluster;
mod configs;
mod context;
mod denied;
mod duplicates;
mod errors;
pub mod groups;
pub mod inter_broker;
pub mod partitions;
mod quotas;
pub mod records;
mod requirements;
pub mod services;
pub mod startup_gate;
pub mod topics;
mod transactions;
mod users;

pub use admission::Admission;
pub use context::Context;

use self::acls::{create_acls, delete_acls, describe_acls};
use self::cluster::{
    add_raft_voter, cluster_admin, describe_cluster, describe_quorum, remove_raft_voter, unregister_broker,
    update_features,
};
use self::configs::{alter_configs, describe_configs, incremental_alter_configs, list_config_resources};
use self::groups::{
    consumer_group_describe, consumer_group_heartbeat, delete_groups, describe_groups, find_coordinator,
    heartbeat, join_group, leave_group, list_groups, offset_commit, offset_delete, offset_fetch, sync_group,
    txn_offset_commit,
};
use self::partitions::{
    alter_partition_reassignments, alter_replica_log_dirs, describe_log_dirs, elect_leaders,
    list_partition_reassignments,
};
use self::quotas::{alter_client_quotas, describe_client_quotas};
use self::records::{
    delete_records, describe_producers, fetch, list_offsets, offset_for_leader_epoch, produce,
};
use self::topics::{create_partitions, create_topics, delete_topics, describe_topic_partitions, metadata};
use self::transactions::{
    add_offsets_to_txn, add_partitions_to_txn, describe_transactions, end_txn, init_producer_id,
    list_transactions,
};
use self::users::{alter_user_scram_credentials, describe_user_scram_credentials, sasl};
use crate::api::services::Services;
use crate::network::{self, Acceptance, BoxFuture, Request, Response};
use bytes::Bytes;
use ottla_protocol::{ApiKey, RequestBody, api, decode_request};
use ottla_types::ErrorCode;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Acquire;

impl network::Handler for Services {
    fn handle(self: Arc<Self>, request: Request) -> BoxFuture<Response> {
        Box::pin(dispatch(self, request))
    }

    fn accept(&self, listener: &str, address: IpAddr) -> Acceptance {
        self.usage.accept(listener, address)
    }
}

async fn dispatch(broker: Arc<Services>, request: Request) -> Response {
    let key = request.header.api_key;
    let context = Context::new(broker, key, &request);
    if key == ApiKey::ApiVersions {
        return api_versions::handle(context, &request);
    }
    if key == ApiKey::ClusterAdmin {
        return boxed(|| cluster_admin::handle(&context, &request.body)).await;
    }
    if !api::supported(key, context.version) {
        return context.refuse_by_closing(ErrorCode::UnsupportedVersion, unsupported(key, context.version));
    }
    let mut body = request.into_body();
    if key == ApiKey::Produce {
        context.charge_produce(body.len());
    }
    if key != ApiKey::Produce && body.len() <= crate::network::OWN_BUFFER_BYTES {
        // A request that waits would otherwise keep the whole buffer allocated.
        body = Bytes::copy_from_slice(&body);
    }
    let admission = &context.broker.admission;
    let elements = match admission.measure(&context, &body) {
        Ok(elements) => elements,
        Err(error) => return context.refuse_by_closing(ErrorCode::InvalidRequest, error),
    };
    admission.run(&context, body.len(), elements, std::pin::pin!(decode_and_handle(&context, body))).await
}

/// Keeps a large handler out of the future and the stack frame that every Produce and Fetch pays for.
#[inline(never)]
fn boxed<'a, F: Future<Output = Response> + Send + 'a>(
    handler: impl FnOnce() -> F,
) -> Pin<Box<dyn Future<Output = Response> + Send + 'a>> {
    Box::pin(handler())
}

fn unsupported(key: ApiKey, version: i16) -> String {
    let Some(api) = api::served().find(|api| api.key == key) else {
        return "this broker does not implement the API".to_owned();
    };
    let advice = if version < api.min {
        "upgrade the client, or raise the protocol version in its settings"
    } else {
        "the client must negotiate its version with ApiVersions"
    };
    format!("the supported versions are {} to {}; {advice}", api.min, api.max)
}

async fn decode_and_handle(context: &Context, body: Bytes) -> Response {
    match decode_request(context.key, context.version, body) {
        Ok(mut body) => {
            duplicates::remove(&mut body);
            match requirements::refusal(context, &body) {
                Some(refusal) => refusal,
                None => match body {
                    RequestBody::Produce(request) => produce::handle(context, request).await,
                    RequestBody::Fetch(request) => fetch::handle(context, request).await,
                    body => boxed(|| handle_body(context, body)).await,
                },
            }
        }
        Err(error) => context.refuse_by_closing(ErrorCode::InvalidRequest, error),
    }
}

#[expect(clippy::too_many_lines, reason = "the dispatch has one arm for each API")]
async fn handle_body(context: &Context, body: RequestBody) -> Response {
    match body {
        RequestBody::ListOffsets(request) => context.reply(&list_offsets::handle(context, &request)),
        RequestBody::Metadata(_) if context.broker.registration.is_hung.load(Acquire) => context
            .refuse_by_closing(ErrorCode::KafkaStorageError, "a log directory hangs; ask another broker"),
        RequestBody::Metadata(request) => context.reply(&metadata::handle(context, request).await),
        RequestBody::FindCoordinator(request) => {
            context.reply(&find_coordinator::handle(context, &request).await)
        }
        RequestBody::OffsetCommit(request) => context.reply(&offset_commit::handle(context, request).await),
        RequestBody::TxnOffsetCommit(request) => {
            context.reply(&txn_offset_commit::handle(context, request).await)
        }
        RequestBody::OffsetFetch(request) => context.reply(&offset_fetch::handle(context, request).await),
        RequestBody::JoinGroup(request) => context.reply(&join_group::handle(context, request).await),
        RequestBody::Heartbeat(request) => context.reply(&heartbeat::handle(context, request).await),
        RequestBody::LeaveGroup(request) => context.reply(&leave_group::handle(context, request).await),
        RequestBody::SyncGroup(request) => context.reply(&sync_group::handle(context, request).await),
        RequestBody::DescribeGroups(request) => {
            context.reply(&describe_groups::handle(context, &request).await)
        }
        RequestBody::ListGroups(request) => context.reply(&list_groups::handle(context, &request).await),
        RequestBody::DeleteGroups(request) => context.reply(&delete_groups::handle(context, request).await),
        RequestBody::OffsetDelete(request) => context.reply(&offset_delete::handle(context, request).await),
        RequestBody::ConsumerGroupHeartbeat(request) => {
            context.reply(&consumer_group_heartbeat::handle(context, request).await)
        }
        RequestBody::ConsumerGroupDescribe(request) => {
            context.reply(&consumer_group_describe::handle(context, &request).await)
        }
        RequestBody::CreateTopics(request) => context.reply(&create_topics::handle(context, request).await),
        RequestBody::DeleteTopics(request) => context.reply(&delete_topics::handle(context, request).await),
        RequestBody::DeleteRecords(request) => context.reply(&delete_records::handle(context, request).await),
        RequestBody::InitProducerId(request) => {
            context.reply(&init_producer_id::handle(context, &request).await)
        }
        RequestBody::OffsetForLeaderEpoch(request) => {
            context.reply(&offset_for_leader_epoch::handle(context, &request))
        }
        RequestBody::DescribeConfigs(request) => context.reply(&describe_configs::handle(context, &request)),
        RequestBody::ListConfigResources(request) => {
            context.reply(&list_config_resources::handle(context, &request))
        }
        RequestBody::AlterReplicaLogDirs(request) => {
            context.reply(&alter_replica_log_dirs::handle(context, &request))
        }
        RequestBody::DescribeLogDirs(request) => describe_log_dirs::handle(context, &request),
        RequestBody::DescribeCluster(request) => context.reply(&describe_cluster::handle(context, &request)),
        RequestBody::CreatePartitions(request) => {
            context.reply(&create_partitions::handle(context, request).await)
        }
        RequestBody::AlterConfigs(request) => context.reply(&alter_configs::handle(context, request).await),
        RequestBody::IncrementalAlterConfigs(request) => {
            context.reply(&incremental_alter_configs::handle(context, request).await)
        }
        RequestBody::DescribeQuorum(request) => {
            context.reply(&describe_quorum::handle(context, &request).await)
        }
        RequestBody::UpdateFeatures(request) => {
            context.reply(&update_features::handle(context, request).await)
        }
        RequestBody::ElectLeaders(request) => context.reply(&elect_leaders::handle(context, request).await),
        RequestBody::AlterPartitionReassignments(request) => {
            context.reply(&alter_partition_reassignments::handle(context, request).await)
        }
        RequestBody::ListPartitionReassignments(request) => {
            context.reply(&list_partition_reassignments::handle(context, &request))
        }
        RequestBody::UnregisterBroker(request) => {
            context.reply(&unregister_broker::handle(context, &request).await)
        }
        RequestBody::AddRaftVoter(request) => context.reply(&add_raft_voter::handle(context, request).await),
        RequestBody::RemoveRaftVoter(request) => {
            context.reply(&remove_raft_voter::handle(context, request).await)
        }
        RequestBody::DescribeProducers(request) => {
            context.reply(&describe_producers::handle(context, &request))
        }
        RequestBody::WriteTxnMarkers(request) => {
            context.reply(&transactions::write_txn_markers::handle(context, &request).await)
        }
        RequestBody::DescribeTopicPartitions(request) => {
            context.reply(&describe_topic_partitions::handle(context, &request))
        }
        RequestBody::DescribeAcls(request) => context.reply(&describe_acls::handle(context, &request)),
        RequestBody::CreateAcls(request) => context.reply(&create_acls::handle(context, request).await),
        RequestBody::DeleteAcls(request) => context.reply(&delete_acls::handle(context, request).await),
        RequestBody::DescribeClientQuotas(request) => {
            context.reply(&describe_client_quotas::handle(context, &request))
        }
        RequestBody::AlterClientQuotas(request) => {
            context.reply(&alter_client_quotas::handle(context, request).await)
        }
        RequestBody::DescribeUserScramCredentials(request) => {
            context.reply(&describe_user_scram_credentials::handle(context, &request))
        }
        RequestBody::AlterUserScramCredentials(request) => {
            context.reply(&alter_user_scram_credentials::handle(context, &request).await)
        }
        RequestBody::SaslHandshake(_) => context.reply(&sasl::handshake()),
        RequestBody::SaslAuthenticate(_) => context.reply(&sasl::authenticate()),
        RequestBody::AddPartitionsToTxn(request) => {
            context.reply(&add_partitions_to_txn::handle(context, &request).await)
        }
        RequestBody::AddOffsetsToTxn(request) => {
            context.reply(&add_offsets_to_txn::handle(context, &request).await)
        }
        RequestBody::EndTxn(request) => context.reply(&end_txn::handle(context, &request).await),
        RequestBody::ListTransactions(request) => list_transactions::handle(context, &request).await,
        RequestBody::DescribeTransactions(request) => {
            context.reply(&describe_transactions::handle(context, request))
        }
        other => {
            tracing::error!(
                api = other.key().name(),
                "an advertised API has no handler; closing the connection"
            );
            Response::Close
        }
    }
}
