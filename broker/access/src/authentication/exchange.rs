//! Answers SaslHandshake (key 17), SaslAuthenticate (key 36) and bare tokens during an authentication.
//!
//! The session has failed unless a method here advances it, and the connection then closes after the response.

use super::Authenticator;
use super::STARTUP_WAIT;
use super::listener::{ListenerCredentials, SaslListener};
use super::outcomes::{Attempt, AttemptResult, USER_BYTES};
use bytes::Bytes;
use kafka_protocol::messages::{SaslAuthenticateResponse, SaslHandshakeResponse};
use ottla_metadata::diagnostics::quote;
use ottla_node::network::login_state::LoginState;
use ottla_node::network::{Request, Response, Retained};
use ottla_protocol::{ApiKey, RequestBody, StrBytes, decode_request, encode_response};
use ottla_security::sasl::{
    Authenticated, Failure, FailureReason, Framing, Mechanism, ServerExchange, Session, Step,
};
use ottla_types::ErrorCode;
use ottla_types::security::Principal;
use parking_lot::MutexGuard;
use std::sync::Arc;
use std::time::Duration;

/// The longest lifetime of a session that was verified against metadata that may have been stale.
const PROVISIONAL_LIFETIME: Duration = Duration::from_secs(60);

/// One request of a connection that is not, or no longer, authenticated.
pub(super) struct SaslRequest {
    authenticator: Arc<Authenticator>,
    listener: Arc<SaslListener>,
    request: Request,
    /// The mechanism of the earlier authentication, if this is a re-authentication.
    established: Option<Mechanism>,
    _retained: Retained,
}

/// The credentials against which one token is verified.
struct Verification<'a> {
    credentials: ListenerCredentials<'a>,
    /// The broker is still starting.
    is_provisional: bool,
    may_be_stale: bool,
}

impl SaslRequest {
    pub fn new(authenticator: Arc<Authenticator>, listener: Arc<SaslListener>, request: Request) -> Self {
        Self {
            established: request.connection.session().and_then(|session| session.lock().established()),
            _retained: Retained::of(&request),
            authenticator,
            listener,
            request,
        }
    }

    pub async fn handshake(self) -> Response {
        let Some(RequestBody::SaslHandshake(body)) = self.decode() else { return self.refuse_malformed() };
        let offered = self.listener.config.mechanisms.keys().copied();
        let offered: Vec<_> =
            offered.filter(|ours| self.established.is_none_or(|used| used == *ours)).collect();
        let names = offered.iter().map(|mechanism| StrBytes::from_static_str(mechanism.name()));
        let response = SaslHandshakeResponse::default().with_mechanisms(names.collect());
        let Some(&mechanism) = offered.iter().find(|ours| ours.name() == body.mechanism.as_str()) else {
            let cause = if self.established.is_some() {
                "differs from that of the first login"
            } else {
                "is not offered"
            };
            let reason = format!("the mechanism {} {cause}", quote(&body.mechanism));
            self.record_failure(self.established, None, &reason);
            return self
                .delayed(self.reply(&response.with_error_code(ErrorCode::UnsupportedSaslMechanism.code())))
                .await;
        };
        let framing =
            if self.request.header.api_version == 0 { Framing::Bare } else { Framing::SaslAuthenticate };
        self.session().expect_token(mechanism, framing, ServerExchange::new(mechanism));
        self.login().mechanism = Some(mechanism);
        self.reply(&response)
    }

    pub async fn evaluate(
        self,
        mechanism: Mechanism,
        framing: Framing,
        exchange: ServerExchange,
    ) -> Response {
        let token = match (framing, self.decode()) {
            (Framing::Bare, _) => self.request.body.clone(),
            (_, Some(RequestBody::SaslAuthenticate(body))) => body.auth_bytes,
            _ => return self.refuse_malformed(),
        };
        let user = exchange.claimed_user(&token);
        self.login().user = user.as_ref().map(|user| user[..user.floor_char_boundary(USER_BYTES)].to_owned());
        let verification =
            match self.prepare(mechanism, user.as_deref(), exchange.signing_key_id(&token)).await {
                Ok(verification) => verification,
                Err(reason) => return self.fail(mechanism, &reason.into(), true).await,
            };
        let mut step = exchange.step(&token, &verification.credentials, self.authenticator.clock.wall_ms());
        loop {
            step = match step {
                Step::Expensive(check) => match self.authenticator.run_off_thread(check).await {
                    Some(step) => step,
                    None => return Response::Close,
                },
                Step::Challenge(token, next) => {
                    if let Some(failure) = next.rejection() {
                        self.record_failure(Some(mechanism), None, &failure.reason.to_string());
                    }
                    self.session().expect_token(mechanism, framing, next);
                    return self.send_token(framing, token, None);
                }
                Step::Authenticated(done) => match self.admit(mechanism, &done.principal, &verification) {
                    Ok(()) => return self.open(mechanism, framing, done, verification.is_provisional),
                    Err(reason) => Step::Failed(reason.of(done.principal.name())),
                },
                Step::Failed(failure) => {
                    let closes = framing == Framing::Bare
                        || verification.is_provisional
                        || failure.reason.is_transient();
                    return self.fail(mechanism, &failure, closes).await;
                }
            };
        }
    }

    /// Waits until the credentials are current enough for this login.
    async fn prepare(
        &self,
        mechanism: Mechanism,
        user: Option<&str>,
        key_id: Option<String>,
    ) -> Result<Verification<'_>, FailureReason> {
        let Self { authenticator, listener, .. } = self;
        if !user.is_some_and(|user| listener.admits_early(user, mechanism)) {
            let caught_up = tokio::time::timeout(STARTUP_WAIT, authenticator.is_current.wait());
            caught_up.await.map_err(|_| FailureReason::StaleMetadata)?;
        }
        if let Some((jwks, key_id)) = listener.jwks.as_ref().zip(key_id) {
            jwks.fetch_if_unknown(key_id).await?;
        }
        // These are read before the image, which can only be newer than they imply.
        let (is_provisional, may_be_stale) =
            (!authenticator.is_current.initialized(), authenticator.may_be_stale());
        let distrusts_image = is_provisional || (may_be_stale && authenticator.requires_current_metadata);
        let image = match user.filter(|user| distrusts_image && !listener.is_broker(user)) {
            None => authenticator.image(),
            Some(user) if listener.is_configured(user, mechanism) => None,
            Some(_) => return Err(FailureReason::StaleMetadata),
        };
        Ok(Verification {
            credentials: ListenerCredentials::new(listener, image),
            is_provisional,
            may_be_stale,
        })
    }

    /// Gives the connection its principal before the last check, so that a revocation either fails that check or
    /// finds the connection.
    fn admit(
        &self,
        mechanism: Mechanism,
        principal: &Principal,
        verification: &Verification<'_>,
    ) -> Result<(), FailureReason> {
        let user = principal.name();
        let is_broker = mechanism != Mechanism::OAuthBearer && self.listener.is_broker(user);
        if principal.is_reserved() && !is_broker {
            return Err(FailureReason::ReservedName);
        }
        if !self.request.connection.authenticate_as(principal) {
            return Err(FailureReason::PrincipalChanged);
        }
        let current = ListenerCredentials::new(&self.listener, self.authenticator.image());
        if !verification.credentials.agree_with(&current, user, mechanism) {
            return Err(FailureReason::CredentialChanged);
        }
        let stored = verification.credentials.stored(user, mechanism);
        let unconfirmed = (verification.may_be_stale && (stored.exist() || is_broker)).then_some(stored);
        *self.login() = LoginState { unconfirmed, ..LoginState::default() };
        Ok(())
    }

    pub async fn refuse_unexpected(self) -> Response {
        let key = self.request.header.api_key;
        let reason = format!("unexpected {key} request; check security.protocol in the client");
        self.record_failure(self.established, None, &reason);
        if key != ApiKey::SaslHandshake {
            return Response::Close;
        }
        let response = SaslHandshakeResponse::default().with_error_code(ErrorCode::IllegalSaslState.code());
        self.delayed(self.reply(&response)).await
    }

    pub fn refuse_expired(self) -> Response {
        let user = self.request.connection.principal().name();
        self.attempt(self.established).failed_with(
            AttemptResult::Expired,
            Some(user),
            "the session has expired",
        );
        Response::Close
    }

    fn refuse_malformed(&self) -> Response {
        self.record_failure(
            self.established,
            None,
            &format!("malformed {} request", self.request.header.api_key),
        );
        Response::Close
    }

    /// The session lasts until the credential expires, or for `connections.max.reauth.ms` if that is shorter.
    fn open(
        &self,
        mechanism: Mechanism,
        framing: Framing,
        done: Authenticated,
        is_provisional: bool,
    ) -> Response {
        let now = self.authenticator.clock.now();
        let remaining = |end_ms: i64| Duration::from_millis((end_ms - now.wall_ms).try_into().unwrap_or(0));
        let limits = [
            self.listener.config.mechanisms[&mechanism],
            done.expires_at_ms.map(remaining),
            is_provisional.then_some(PROVISIONAL_LIFETIME),
        ];
        let lifetime_ms = limits.into_iter().flatten().min().map(|lifetime| lifetime.as_millis() as u64);
        self.session().open(mechanism, lifetime_ms.map(|lifetime_ms| now.now_ms.saturating_add(lifetime_ms)));
        let outcome = if self.established.is_some() {
            AttemptResult::Reauthenticated
        } else {
            AttemptResult::Authenticated
        };
        self.attempt(Some(mechanism)).succeeded(outcome);
        self.send_token(framing, done.token, lifetime_ms)
    }

    /// Clients give up after an error, but try again or elsewhere if the broker only `closes` the connection.
    async fn fail(&self, mechanism: Mechanism, failure: &Failure, closes: bool) -> Response {
        self.record_failure(Some(mechanism), failure.user.as_deref(), &failure.reason.to_string());
        if closes {
            return self.delayed(Response::Close).await;
        }
        let response = SaslAuthenticateResponse::default()
            .with_error_code(ErrorCode::SaslAuthenticationFailed.code())
            .with_error_message(Some(StrBytes::from_string(failure.client_message(mechanism))));
        self.delayed(self.reply(&response)).await
    }

    /// Slows down password guessing (KIP-306).
    async fn delayed(&self, response: Response) -> Response {
        tokio::time::sleep(self.authenticator.failure_delay).await;
        response
    }

    fn send_token(&self, framing: Framing, token: Vec<u8>, lifetime_ms: Option<u64>) -> Response {
        if framing == Framing::Bare {
            return Response::bytes(Bytes::from([&(token.len() as u32).to_be_bytes(), &token[..]].concat()));
        }
        let response = SaslAuthenticateResponse::default()
            .with_error_message(None)
            .with_auth_bytes(token.into())
            .with_session_lifetime_ms(lifetime_ms.unwrap_or(0).try_into().unwrap_or(i64::MAX));
        self.reply(&response)
    }

    fn decode(&self) -> Option<RequestBody> {
        let Request { header, body, .. } = &self.request;
        decode_request(header.api_key, header.api_version, body.clone()).ok()
    }

    fn reply(&self, body: &impl ottla_protocol::ResponseBody) -> Response {
        let header = &self.request.header;
        encode_response(header.api_key, header.api_version, header.correlation_id, body)
            .map_or(Response::Close, Response::bytes)
    }

    fn session(&self) -> MutexGuard<'_, Session> {
        self.request
            .connection
            .session()
            .expect("SASL requests are screened only on connections with a session")
            .lock()
    }

    fn login(&self) -> MutexGuard<'_, LoginState> {
        self.request.connection.login().expect("a connection with a session has a login state").lock()
    }

    fn attempt(&self, mechanism: Option<Mechanism>) -> Attempt<'_> {
        self.authenticator.attempt(&self.request.connection, mechanism)
    }

    fn record_failure(&self, mechanism: Option<Mechanism>, user: Option<&str>, reason: &str) {
        self.attempt(mechanism).failed(user, reason);
    }
}
