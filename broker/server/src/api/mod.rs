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

use self::cluster::cluster_admin;
use crate::api::services::Services;
use crate::network::{self, Acceptance, BoxFuture, Request, Response};
use bytes::Bytes;
use ottla_protocol::{ApiKey, api, decode_request};
use ottla_types::ErrorCode;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;

impl network::Handler for Services {
    fn handle(self: Arc<Self>, request: Request) -> BoxFuture<Response> {
        Box::pin(dispatch(self, request))
    }

    fn connection_closed(&self, connection: &network::ConnectionInfo) {
        self.queues.connection_closed(connection);
        self.stall_watch.end_wait(connection);
    }

    fn accept(&self, listener: &str, address: IpAddr) -> Acceptance {
        self.usage.accept(listener, address)
    }
}

async fn dispatch(broker: Arc<Services>, request: Request) -> Response {
    let key = request.header.api_key;
    let context = Context::new(broker, key, &request);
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
        Ok(body) => table::handle(context, body).await,
        Err(error) => context.refuse_by_closing(ErrorCode::InvalidRequest, error),
    }
}
