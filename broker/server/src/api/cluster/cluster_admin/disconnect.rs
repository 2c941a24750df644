//! Closes the connections of one principal.

use crate::api::Context;
use ottla_node::network::CloseReason;
use ottla_protocol::cluster_admin::{AdminResponse, Disconnected, MetadataState};
use ottla_types::ErrorCode;
use ottla_types::security::Principal;

/// The credentials are brought up to date first, because clients log in again at once.
pub(super) async fn close(context: &Context, principal: &str) -> AdminResponse {
    let principal = match principal.parse::<Principal>() {
        Ok(principal) => principal,
        Err(error) => return super::failed(ErrorCode::InvalidRequest, error.to_string()),
    };
    let broker = &context.broker;
    let (metadata, has_keys) =
        tokio::join!(broker.quorum_monitor.check(), broker.authenticator.refresh_trusted_keys());
    broker.console_sessions.end_all_of(&principal);
    let connections = broker.connections.close(CloseReason::Administrator, |other| {
        other.id != context.connection.id && *other.principal() == principal
    });
    context.audit_change("disconnect", &format!("{principal}: {connections} connections"));
    AdminResponse::Disconnected(Disconnected {
        connections,
        has_current_credentials: has_keys && metadata == MetadataState::Current,
    })
}
