//! The authentication state of one connection (Kafka's `SaslServerAuthenticator`; KIP-43, KIP-152, KIP-368).
//!
//! | State | Request | Next state |
//! |---|---|---|
//! | new | ApiVersions, once | new |
//! | new | SaslHandshake | exchanging |
//! | exchanging | SaslAuthenticate, or a bare token after SaslHandshake v0 | exchanging, open or failed |
//! | open, with a lifetime | SaslHandshake, also after the session has expired | exchanging |
//! | open, not expired | any other | open |
//!
//! Every other request fails the session. A session also counts as failed while its handshake or token is being
//! evaluated, so it can only continue through an explicit transition.

use super::{Mechanism, ServerExchange};

#[derive(Debug, Default)]
pub struct Session {
    state: State,
    /// The mechanism of the first successful exchange, which re-authentication must use again.
    established: Option<Mechanism>,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    New,
    /// ApiVersions has been answered.
    Negotiated,
    Exchanging {
        mechanism: Mechanism,
        framing: Framing,
        exchange: ServerExchange,
    },
    Open {
        /// Monotonic milliseconds; `None` if the session never expires.
        expires_at_ms: Option<u64>,
    },
    Failed,
}

/// How tokens are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Framing {
    /// After SaslHandshake v0, a frame is a token without a Kafka header.
    Bare,
    SaslAuthenticate,
}

/// The distinctions between requests that matter to a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    ApiVersions,
    /// ApiVersions in a version that the broker lacks, after which the client asks again (KIP-511).
    UnsupportedApiVersions,
    Handshake,
    Token,
    Other,
}

/// The action that the broker takes for a request.
#[derive(Debug)]
pub enum Verdict {
    /// The request is handled normally.
    Pass,
    /// The caller checks the mechanism, and accepts it with [`Session::expect_token`].
    Handshake,
    /// The caller evaluates the token, and calls [`Session::expect_token`] or [`Session::open`] unless it fails.
    Evaluate { mechanism: Mechanism, framing: Framing, exchange: ServerExchange },
    /// The request is not allowed in this state.
    Unexpected,
    /// The client did not re-authenticate in time.
    Expired,
}

impl Session {
    pub fn admit(&mut self, request: RequestKind, now_ms: u64) -> Verdict {
        use RequestKind::{ApiVersions, Handshake, Token, UnsupportedApiVersions};
        let (next, verdict) = match (std::mem::replace(&mut self.state, State::Failed), request) {
            (State::New, ApiVersions) => (State::Negotiated, Verdict::Pass),
            (State::New, UnsupportedApiVersions) => (State::New, Verdict::Pass),
            (State::New | State::Negotiated | State::Open { expires_at_ms: Some(_) }, Handshake) => {
                (State::Failed, Verdict::Handshake)
            }
            (State::Exchanging { mechanism, framing, exchange }, Token) => {
                (State::Failed, Verdict::Evaluate { mechanism, framing, exchange })
            }
            (State::Open { expires_at_ms: Some(end_ms) }, _) if now_ms >= end_ms => {
                (State::Failed, Verdict::Expired)
            }
            (open @ State::Open { .. }, _) => (open, Verdict::Pass),
            _ => (State::Failed, Verdict::Unexpected),
        };
        self.state = next;
        verdict
    }

    pub fn expect_token(&mut self, mechanism: Mechanism, framing: Framing, exchange: ServerExchange) {
        self.state = State::Exchanging { mechanism, framing, exchange };
    }

    /// Completes an exchange. `expires_at_ms` is in monotonic milliseconds.
    pub fn open(&mut self, mechanism: Mechanism, expires_at_ms: Option<u64>) {
        self.established = Some(mechanism);
        self.state = State::Open { expires_at_ms };
    }

    /// The mechanism with which the client has authenticated; `None` until it has.
    #[must_use]
    pub fn established(&self) -> Option<Mechanism> {
        self.established
    }

    /// True if requests may be pipelined. Otherwise each must be answered before the next is read.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(self.state, State::Open { .. })
    }

    /// True if the connection must be closed once its pending requests are answered.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        matches!(self.state, State::Failed)
    }

    #[must_use]
    pub fn expects_bare_token(&self) -> bool {
        matches!(self.state, State::Exchanging { framing: Framing::Bare, .. })
    }
}

#[cfg(test)]
mod tests {
    use super::RequestKind::*;
    use super::*;

    fn exchanging(framing: Framing) -> Session {
        let mut session = Session::default();
        assert!(matches!(session.admit(Handshake, 0), Verdict::Handshake));
        session.expect_token(Mechanism::Plain, framing, ServerExchange::new(Mechanism::Plain));
        session
    }

    fn open(expires_at_ms: Option<u64>) -> Session {
        let mut session = exchanging(Framing::SaslAuthenticate);
        assert!(matches!(session.admit(Token, 0), Verdict::Evaluate { .. }));
        session.open(Mechanism::Plain, expires_at_ms);
        session
    }

    #[test]
    fn api_versions_is_answered_once_before_the_handshake() {
        let mut session = Session::default();
        assert!(matches!(session.admit(UnsupportedApiVersions, 0), Verdict::Pass));
        assert!(matches!(session.admit(ApiVersions, 0), Verdict::Pass));
        assert!(matches!(session.admit(ApiVersions, 0), Verdict::Unexpected));
    }

    #[test]
    fn a_request_out_of_turn_fails_the_session_for_good() {
        let new = [Token, Other].map(|request| (Session::default(), request));
        let begun = [ApiVersions, Handshake, Other].map(|request| (exchanging(Framing::Bare), request));
        for (mut session, request) in new.into_iter().chain(begun) {
            for request in [request, Handshake, Token, Other] {
                assert!(matches!(session.admit(request, 0), Verdict::Unexpected), "{request:?}");
                assert!(session.has_failed());
            }
        }
    }

    #[test]
    fn nothing_passes_while_a_token_is_evaluated() {
        let mut session = exchanging(Framing::Bare);
        assert!(session.expects_bare_token());
        assert!(matches!(session.admit(Token, 0), Verdict::Evaluate { framing: Framing::Bare, .. }));
        assert!(matches!(session.admit(Other, 0), Verdict::Unexpected));
    }

    #[test]
    fn an_expired_session_can_only_re_authenticate() {
        let mut session = open(Some(10));
        assert!(matches!(session.admit(Other, 9), Verdict::Pass));
        assert!(matches!(session.admit(Other, 10), Verdict::Expired));
        let mut session = open(Some(10));
        assert!(matches!(session.admit(Handshake, 99), Verdict::Handshake));
        assert_eq!(session.established(), Some(Mechanism::Plain));
        assert!(!session.is_open());
    }

    #[test]
    fn a_session_without_a_lifetime_does_not_re_authenticate() {
        let mut session = open(None);
        assert!(matches!(session.admit(Handshake, u64::MAX), Verdict::Pass));
        assert!(session.is_open());
    }
}
