//! Has the metadata quorum confirm a broker's metadata before anything is decided from it.
//!
//! Apache Kafka cannot be checked, and neither can Ottla without the permission Describe on the cluster. Their
//! metadata is taken as it is.

use super::Admin;
use crate::client::{Backoff, Client};
use crate::connection::Connection;
use crate::error::{ApiError, ClientError};
use ottla_protocol::ApiKey;
use ottla_protocol::cluster_admin::{self, AdminRequest, AdminResponse, MetadataState};
use ottla_types::ErrorCode;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// A broker concludes its check within five seconds.
const CHECK_TIMEOUT: Duration = Duration::from_secs(8);

impl Admin {
    /// Like [`Admin::new`], for changes and repairs. If the metadata of the client's broker cannot be confirmed
    /// as current, the client continues with another broker. Apache Kafka is not checked, and the check needs
    /// the permission Describe on the cluster.
    ///
    /// # Errors
    /// Fails with `NOT_CONTROLLER` if no broker has current metadata. An election is awaited, but a lost quorum
    /// is not.
    pub async fn confirmed(client: Client) -> Result<Self, ClientError> {
        let admin = Self::new(client);
        admin.confirm_metadata().await?;
        Ok(admin)
    }

    pub(super) async fn confirm_metadata(&self) -> Result<(), ClientError> {
        let deadline = Instant::now() + self.client.options().retry_timeout;
        let mut backoff = Backoff::default();
        loop {
            let connection = self.client.any().await?;
            let state = check(&connection, &self.client).await;
            if state == Ok(MetadataState::Current) {
                return Ok(());
            }
            match self.check_others(&connection).await.map_or(state, Ok)? {
                MetadataState::Unconfirmed(reason) if Instant::now() < deadline => {
                    backoff.wait(&self.client, reason).await
                }
                state => return require_current(state),
            }
        }
    }

    /// Moves the client to a broker with current metadata, if one is found before `deadline`.
    pub(super) async fn leave_stale_broker(&self, deadline: Instant) {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let _ = tokio::time::timeout(remaining, Box::pin(self.confirm_metadata())).await;
    }

    /// Fails unless the metadata of this broker is current.
    pub(super) async fn confirm_broker(&self, id: i32) -> Result<(), ClientError> {
        require_current(check(&self.client.broker(id).await?, &self.client).await?)
    }

    /// Moves the client to the first broker with current metadata. Returns `None` if none reaches a quorum.
    async fn check_others(&self, stale: &Connection) -> Option<MetadataState> {
        // Even stale metadata names brokers that are worth asking.
        let _ = self.client.broker_ids().await;
        let (mut checks, mut best) = (JoinSet::new(), None);
        for address in self.client.addresses().await {
            let client = self.client.clone();
            if address != stale.address() {
                checks.spawn(tokio::time::timeout(CHECK_TIMEOUT, async move {
                    let connection = client.open(&address).await.ok()?;
                    Some((check(&connection, &client).await.ok()?, connection))
                }));
            }
        }
        while let Some(checked) = checks.join_next().await {
            match checked.ok().and_then(Result::ok).flatten() {
                Some((MetadataState::Current, connection)) => {
                    self.client.prefer(connection).await;
                    return Some(MetadataState::Current);
                }
                Some((state @ MetadataState::Unconfirmed(_), _)) => best = Some(state),
                Some((MetadataState::NoQuorum(_), _)) | None => {}
            }
        }
        best
    }
}

fn require_current(state: MetadataState) -> Result<(), ClientError> {
    let (MetadataState::NoQuorum(reason) | MetadataState::Unconfirmed(reason)) = state else { return Ok(()) };
    let message =
        format!("the metadata may be stale: {reason}; start the missing brokers or repair the network");
    let error = ApiError { code: ErrorCode::NotController, message: Some(message) };
    Err(ClientError::refused("the cluster has no active controller", error))
}

async fn check(connection: &Connection, client: &Client) -> Result<MetadataState, ClientError> {
    let first = ask(connection).await;
    if !matches!(first, Err(ClientError::Closed { .. })) {
        return first;
    }
    // Apache Kafka closes the connection at every unknown request, whereas a broker that fails does so once.
    match ask(&client.open(connection.address()).await?).await {
        Err(ClientError::Closed { .. }) => Ok(MetadataState::Current),
        second => second,
    }
}

async fn ask(connection: &Connection) -> Result<MetadataState, ClientError> {
    let body = cluster_admin::to_bytes(&AdminRequest::CheckMetadata {});
    let bytes =
        connection.exchange_raw(ApiKey::ClusterAdmin, cluster_admin::VERSION, &body, CHECK_TIMEOUT).await?;
    let is_unchecked =
        |code| matches!(code, ErrorCode::ClusterAuthorizationFailed | ErrorCode::InvalidRequest);
    match cluster_admin::from_bytes(&bytes) {
        Ok(AdminResponse::Metadata(state)) => Ok(state),
        Ok(AdminResponse::Failed { code, .. }) if is_unchecked(ErrorCode::from_code(code)) => {
            Ok(MetadataState::Current)
        }
        Ok(AdminResponse::Failed { message, .. }) => Ok(MetadataState::Unconfirmed(message)),
        other => Err(ClientError::Protocol {
            what: "the state of the metadata".to_owned(),
            reason: format!("unexpected response: {other:?}"),
        }),
    }
}
