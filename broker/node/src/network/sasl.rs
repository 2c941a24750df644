//! The restrictions on a connection of a SASL listener while it authenticates.
//!
//! The handler advances the [`Session`]. The connection only obeys it: it reads one request at a time until the
//! session is open, and closes once the session has failed.

use bytes::Bytes;
use ottla_protocol::{ApiKey, HeaderError, RequestHeader};
use ottla_security::sasl::Session;
use parking_lot::Mutex;
use std::time::Duration;

use super::login_state::LoginState;
use super::request::ConnectionInfo;

/// The limits that apply until a client has authenticated for the first time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SaslLimits {
    /// The largest frame (`sasl.server.max.receive.size`).
    pub max_frame_bytes: usize,
    /// The time allowed for the whole exchange, however much progress it makes.
    pub timeout: Duration,
}

#[derive(Debug)]
pub(super) struct SaslState {
    session: Mutex<Session>,
    login: Mutex<LoginState>,
    pub(super) max_frame_bytes: usize,
    /// In the registry's coarse time.
    pub(super) deadline_ms: u64,
}

impl ConnectionInfo {
    /// `None` unless the listener uses SASL.
    pub fn session(&self) -> Option<&Mutex<Session>> {
        self.sasl.get().map(|state| &state.session)
    }

    /// `None` unless the listener uses SASL.
    pub fn login(&self) -> Option<&Mutex<LoginState>> {
        self.sasl.get().map(|state| &state.login)
    }

    pub(super) fn require_sasl(&self, limits: SaslLimits, now_ms: u64) {
        let deadline_ms = now_ms.saturating_add(limits.timeout.as_millis() as u64);
        let state = SaslState {
            session: Mutex::default(),
            login: Mutex::default(),
            max_frame_bytes: limits.max_frame_bytes,
            deadline_ms,
        };
        self.sasl.get_or_init(|| Box::new(state));
    }

    /// The limits of a client that has yet to authenticate.
    pub(super) fn unauthenticated(&self) -> Option<&SaslState> {
        self.sasl.get().map(Box::as_ref).filter(|state| state.session.lock().established().is_none())
    }

    /// True on a SASL listener until the client has authenticated.
    pub fn awaits_login(&self) -> bool {
        self.unauthenticated().is_some()
    }

    /// True if the session lets the connection read another request. `is_idle` means that none is pending.
    pub(super) fn session_allows_request(&self, is_idle: bool) -> bool {
        self.session()
            .map(Mutex::lock)
            .is_none_or(|session| session.is_open() || is_idle && !session.has_failed())
    }

    pub(super) fn has_failed_authentication(&self) -> bool {
        self.session().is_some_and(|session| session.lock().has_failed())
    }

    /// Splits a frame into its header and body. A bare token is given the header of a SaslAuthenticate request.
    pub(super) fn decode_frame(&self, frame: Bytes) -> Result<(RequestHeader, Bytes), HeaderError> {
        if !self.session().is_some_and(|session| session.lock().expects_bare_token()) {
            return RequestHeader::decode(frame);
        }
        let api_key = ApiKey::SaslAuthenticate;
        Ok((RequestHeader { api_key, api_version: 0, correlation_id: 0, client_id: None }, frame))
    }
}
