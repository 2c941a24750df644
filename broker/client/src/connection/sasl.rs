//! Authenticates a connection with SASL, and again before its session expires (KIP-368).
//!
//! The exchange uses fixed versions, which Kafka has supported since 2.2. A broker that is still forming its
//! quorum answers them, but not yet ApiVersions.

use super::Connection;
use crate::error::{ApiError, ClientError};
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::Request;
use ottla_protocol::{RequestBody, StrBytes};
use ottla_security::sasl::{ClientExchange, ClientStep, Login};
use ottla_types::ErrorCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::Instant;

const VERSION: i16 = 1;

/// The share of a session's lifetime after which it is renewed. The rest lets queued requests arrive in time.
const RENEW_AFTER: f64 = 0.8;

/// A session that expires.
#[derive(Debug)]
pub(super) struct Session {
    login: Login,
    /// `None` if the latest authentication does not expire.
    renew_at: Option<Instant>,
}

impl Connection {
    /// Ends re-authentication, for a connection that its broker has handed over to another principal.
    #[must_use]
    pub fn without_reauthentication(self) -> Self {
        Self { session: None, ..self }
    }

    pub(super) async fn log_in(mut self, login: &Login) -> Result<Self, ClientError> {
        let renew_at = self.authenticate(login).await?;
        self.session = renew_at.map(|_| Arc::new(Mutex::new(Session { login: login.clone(), renew_at })));
        Ok(self)
    }

    /// Re-authenticates if that is due. The caller holds the guard while it queues its request, so that the
    /// request cannot land in the middle of an exchange.
    pub(super) async fn current_session(&self) -> Result<Option<OwnedMutexGuard<Session>>, ClientError> {
        let Some(session) = &self.session else { return Ok(None) };
        let session = session.clone().lock_owned().await;
        if session.renew_at.is_none_or(|due| Instant::now() < due) {
            return Ok(Some(session));
        }
        self.spawn_renewal(session).await.unwrap_or_else(|_| Err(self.in_flight.closed_error(None))).map(Some)
    }

    /// The exchange runs in a task, so that a cancelled request does not abandon it halfway.
    fn spawn_renewal(
        &self,
        mut session: OwnedMutexGuard<Session>,
    ) -> tokio::task::JoinHandle<Result<OwnedMutexGuard<Session>, ClientError>> {
        let unguarded = self.clone().without_reauthentication();
        tokio::spawn(async move {
            let renewed = unguarded.authenticate(&session.login).await;
            session.renew_at = renewed.inspect_err(|error| unguarded.in_flight.close(error))?;
            Ok(session)
        })
    }

    /// Performs one exchange, and returns when to repeat it.
    async fn authenticate(&self, login: &Login) -> Result<Option<Instant>, ClientError> {
        self.select_mechanism(login).await?;
        let (mut step, mut renew_at) = (ClientExchange::start(login), None);
        while let ClientStep::Send(token, exchange) = step {
            let sent_at = Instant::now();
            let response =
                self.call(SaslAuthenticateRequest::default().with_auth_bytes(token.into())).await?;
            ApiError::check(response.error_code, response.error_message.as_deref())
                .map_err(|error| self.authentication_error(error))?;
            let lifetime = u64::try_from(response.session_lifetime_ms).ok().filter(|ms| *ms > 0);
            renew_at =
                lifetime.and_then(|ms| sent_at.checked_add(Duration::from_millis(ms).mul_f64(RENEW_AFTER)));
            step = ottla_runtime::spawn_blocking(move || exchange.step(&response.auth_bytes))
                .await
                .map_err(|error| self.authentication_error(error))?
                .map_err(|error| self.authentication_error(error))?;
        }
        Ok(renew_at)
    }

    async fn select_mechanism(&self, login: &Login) -> Result<(), ClientError> {
        let name = login.mechanism.name();
        let response = self
            .call(SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(name)))
            .await?;
        let offered: Vec<&str> = response.mechanisms.iter().map(StrBytes::as_str).collect();
        Err(self.authentication_error(match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => return Ok(()),
            ErrorCode::UnsupportedSaslMechanism => {
                format!("{name} is not enabled; set sasl.mechanism to one of {}", offered.join(", "))
            }
            code => format!("the listener does not expect SASL; check security.protocol ({code})"),
        }))
    }

    async fn call<R: Request + Into<RequestBody>>(&self, request: R) -> Result<R::Response, ClientError> {
        let body: RequestBody = request.into();
        let response = self.exchange(&body, VERSION, self.request_timeout).await?;
        self.decode(body.key(), VERSION, response)
            .map_err(|error| self.in_flight.malformed(body.key(), error))
    }

    fn authentication_error(&self, reason: impl ToString) -> ClientError {
        ClientError::Authentication { address: self.address().to_owned(), reason: reason.to_string() }
    }
}
