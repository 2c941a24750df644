//! Request dispatch, with one handler file per Kafka API.
//!
//! Handlers only translate between wire types and the broker's types. Decisions belong in the pure crates and
//! persistence in `ottla_storage`.
//!
//! A connection's requests run in arrival order only up to their first suspension, so a handler must append
//! before it awaits anything, or pause the connection with `ConnectionInfo::in_order`.

mod acls;
mod admission;
mod api_versions;
mod authorize;
mod client;
pub mod cluster;
mod configs;
mod context;
mod denied;
mod duplicates;
mod errors;
pub mod groups;
pub mod inter_broker;
mod leader_hint;
mod listing;
pub mod partitions;
mod quotas;
pub mod records;
mod row;
pub mod services;
mod shares;
pub mod startup_gate;
mod table;
pub mod topics;
mod transactions;
mod users;

pub use admission::Admission;
pub use context::Context;

use self::client::Client;
use self::cluster::cluster_admin;
use self::records::fetch::{self, FetchRequest};
use self::records::produce;
use crate::api::services::Services;
use bytes::Bytes;
use ottla_node::config::ELEMENT_BYTES;
use ottla_node::network::{BoxFuture, HandlerState, Request, Response};
use ottla_protocol::{ApiKey, DecodeError, RequestBody, api, decode_request};
use ottla_types::ErrorCode;
use std::pin::Pin;
use std::sync::Arc;

/// Requests up to these sizes have too few partitions to need admission.
const SMALL_PRODUCE_BYTES: usize = 1_500;
const SMALL_FETCH_BYTES: usize = 8 << 10;
const SMALL_FOLLOWER_FETCH_BYTES: usize = 64 << 10;

/// Returns the future that handles a request of Kafka's protocol. The most frequent requests take a short path.
fn handle(broker: &Arc<Services>, request: Request, kept: &mut HandlerState) -> BoxFuture<Response> {
    if broker.tier.as_ref().is_some_and(|tier| tier.write_gate().may_be_closed())
        && is_clients_write(&request)
    {
        return boxed(|| handle_after_moment(broker.clone(), request));
    }
    let context = Context::new(Client::of(broker, &request, kept), &request);
    let is_broker = context.connection.is_broker();
    if !is_broker {
        ottla_runtime::watch_closely();
    }
    let is_small =
        |max_bytes| request.body.len() <= max_bytes && api::supported(context.key, context.version);
    match context.key {
        ApiKey::Fetch if is_small(if is_broker { SMALL_FOLLOWER_FETCH_BYTES } else { SMALL_FETCH_BYTES }) => {
            small_fetch(context, request.body)
        }
        ApiKey::Produce if is_small(SMALL_PRODUCE_BYTES) => small_produce(context, request.body),
        _ => boxed(|| dispatch(context, request)),
    }
}

/// Brokers' requests pass, so that the work that clients have begun comes to an end.
fn is_clients_write(request: &Request) -> bool {
    use ApiKey as Key;
    let is_write = matches!(
        request.header.api_key,
        Key::Produce
            | Key::OffsetCommit
            | Key::ShareFetch
            | Key::ShareAcknowledge
            | Key::InitProducerId
            | Key::AddPartitionsToTxn
            | Key::AddOffsetsToTxn
            | Key::TxnOffsetCommit
            | Key::EndTxn
    );
    is_write && !request.connection.is_broker()
}

/// Waits while the backup marks a moment.
async fn handle_after_moment(broker: Arc<Services>, request: Request) -> Response {
    if let Some(tier) = &broker.tier {
        request.connection.in_order(tier.write_gate().opened()).await;
    }
    let handling = handle(&broker, request, &mut None);
    handling.await
}

fn small_fetch(context: Context, body: Bytes) -> BoxFuture<Response> {
    let bytes = body.len() + context.client_id.len();
    match FetchRequest::decode(body, context.version) {
        Ok(mut request) => {
            context.retained.set(bytes + request.partition_count() * ELEMENT_BYTES);
            Box::pin(async move { fetch::handle(&context, &mut request).await })
        }
        Err(error) => {
            let malformed = DecodeError::Malformed {
                key: context.key,
                version: context.version,
                reason: error.to_string(),
            };
            refuse_undecodable(&context, &malformed)
        }
    }
}

fn small_produce(context: Context, body: Bytes) -> BoxFuture<Response> {
    let bytes = body.len();
    context.charge_produce(bytes);
    match decode_request(ApiKey::Produce, context.version, body) {
        Ok(RequestBody::Produce(request)) => {
            let elements: usize = request.topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
            context.retained.set(bytes + context.client_id.len() + elements * ELEMENT_BYTES);
            Box::pin(async move { produce::handle(&context, request).await })
        }
        Ok(other) => unreachable!("a Produce request was decoded as {}", other.key()),
        Err(error) => refuse_undecodable(&context, &error),
    }
}

fn refuse_undecodable(context: &Context, error: &DecodeError) -> BoxFuture<Response> {
    Box::pin(std::future::ready(context.refuse_by_closing(ErrorCode::InvalidRequest, error)))
}

async fn dispatch(context: Context, request: Request) -> Response {
    let key = context.key;
    if key == ApiKey::ApiVersions {
        return api_versions::negotiate(context, &request);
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
    if key != ApiKey::Produce && body.len() <= ottla_node::network::OWN_BUFFER_BYTES {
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

/// Keeps a large handler out of the future and the stack frame that other requests pay for.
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
        Ok(body) => table::handle(context, body).await,
        Err(error) => context.refuse_by_closing(ErrorCode::InvalidRequest, error),
    }
}
