//! Sends requests to the coordinator of a group or a transactional id, and retries while it moves or loads.

use super::{Admin, check_error, text};
use crate::client::Backoff;
use crate::connection::Connection;
use crate::error::ClientError;
use kafka_protocol::messages::FindCoordinatorRequest;
use ottla_types::ErrorCode;
use std::fmt;
use std::time::Instant;

#[derive(Debug, Clone, Copy)]
pub(super) enum CoordinatorKey<'a> {
    Group(&'a str),
    Transaction(&'a str),
}

impl fmt::Display for CoordinatorKey<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Group(id) => write!(f, "group {id:?}"),
            Self::Transaction(id) => write!(f, "transactional id {id:?}"),
        }
    }
}

impl Admin {
    /// Runs `call` with a connection to the coordinator and its broker id.
    pub(super) async fn with_coordinator<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        key: CoordinatorKey<'_>,
        call: impl Fn(Connection, i32) -> F,
    ) -> Result<T, ClientError> {
        self.with_retries(async || {
            let broker = self.coordinator(key).await?;
            call(self.client.broker(broker).await?, broker).await
        })
        .await
    }

    /// Repeats `call` after retriable errors, until the retry timeout. With `AsyncFn`, the compiler could not prove
    /// that the future is `Send`.
    pub(super) async fn with_retries<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        call: impl Fn() -> F,
    ) -> Result<T, ClientError> {
        let deadline = Instant::now() + self.client.options().retry_timeout;
        let mut backoff = Backoff::default();
        loop {
            match call().await {
                Err(error) if error.is_retriable() && Instant::now() < deadline => {
                    self.prepare_retry(error, &mut backoff, deadline).await;
                }
                done => return done,
            }
        }
    }

    pub(crate) async fn prepare_retry(&self, error: ClientError, backoff: &mut Backoff, deadline: Instant) {
        if matches!(error.code(), Some(ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator)) {
            // The broker that named the coordinator may have stale metadata.
            self.leave_stale_broker(deadline).await;
        }
        backoff.wait(&self.client, error).await;
    }

    pub(crate) async fn group_coordinator_id(&self, group: &str) -> Result<i32, ClientError> {
        self.coordinator(CoordinatorKey::Group(group)).await
    }

    /// Does not wait for a broker that hangs while others respond.
    pub(crate) async fn connect_to_coordinator(&self, group: &str) -> Result<Connection, ClientError> {
        let asked = self.client.any().await?;
        let id = self.client.unless_silent(asked.address(), self.group_coordinator_id(group)).await?;
        self.client.broker_unless_silent(id).await
    }

    async fn coordinator(&self, key: CoordinatorKey<'_>) -> Result<i32, ClientError> {
        let (key_type, id) = match key {
            CoordinatorKey::Group(id) => (0, id),
            CoordinatorKey::Transaction(id) => (1, id),
        };
        // Kafka 3.0 replaced the key by a list in version 4.
        let request = FindCoordinatorRequest::default().with_key_type(key_type).with_key(text(id));
        let found = self.client.any().await?.send_with(request, 3, std::time::Duration::ZERO).await?;
        check_error(found.error_code, found.error_message.as_ref())
            .map_err(|error| ClientError::refused(format!("the coordinator of {key}"), error))?;
        Ok(*found.node_id)
    }
}
