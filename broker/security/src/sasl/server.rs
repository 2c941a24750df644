//! The broker's side of a SASL exchange, for any mechanism.

use super::oauth::{self, JwtError, JwtValidator};
use super::{Mechanism, Password, plain, scram};
use ottla_types::TimestampMs;
use ottla_types::scram::{ScramCredential, ScramMechanism};
use ottla_types::security::Principal;

/// The sources against which a listener verifies clients.
pub trait Credentials {
    /// The password of a user that the configuration lists for PLAIN.
    fn plain_password(&self, user: &str) -> Option<&Password>;

    fn scram_credential(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramCredential>;

    /// The SCRAM credentials that PLAIN accepts. A password must match all of them that its user has.
    fn mechanisms_for_plain(&self) -> &[ScramMechanism] {
        &ScramMechanism::ALL
    }

    /// Seeds the salts of unknown users. The value must be the same on all brokers and across restarts, as real
    /// salts are, and unknown to unauthenticated clients.
    fn decoy_seed(&self) -> &[u8];

    /// `None` until the listener has a key set.
    fn jwt_validator(&self) -> Option<JwtValidator>;
}

/// An exchange that awaits the client's next token.
#[derive(Debug)]
pub struct ServerExchange(pub(super) State);

#[derive(Debug)]
pub(super) enum State {
    Start(Mechanism),
    ScramFinal(Box<scram::AwaitingProof>),
    /// The client has to acknowledge the error before the exchange fails (RFC 7628, section 3.2.3).
    OAuthRejected(Box<Failure>),
}

/// The result of evaluating one token.
pub enum Step {
    /// The client must answer the token.
    Challenge(Vec<u8>, ServerExchange),
    Authenticated(Authenticated),
    Failed(Failure),
    /// The result needs a password hash or a signature check, which must not run on a network thread.
    Expensive(Box<dyn FnOnce() -> Step + Send>),
}

#[derive(Debug, PartialEq, Eq)]
pub struct Authenticated {
    pub principal: Principal,
    /// When the credential expires, if it does.
    pub expires_at_ms: Option<TimestampMs>,
    /// The last token for the client, possibly empty.
    pub token: Vec<u8>,
}

/// A failed exchange. The details are for the audit log; clients get [`Failure::client_message`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The name that the client claimed, unverified.
    pub user: Option<String>,
    pub reason: FailureReason,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FailureReason {
    #[error("malformed SASL message")]
    Malformed,
    #[error("unknown user")]
    UnknownUser,
    #[error("wrong password")]
    WrongPassword,
    #[error("the user's SCRAM credentials have different passwords; PLAIN needs the same for all")]
    DifferentPasswords,
    #[error("the credential was changed or withdrawn during the login")]
    CredentialChanged,
    #[error("the name is reserved for Ottla")]
    ReservedName,
    #[error("the signing keys have not been fetched yet")]
    NoKeySet,
    #[error("the broker's metadata is not current, and the user is not in ottla.sasl.inter.broker.users")]
    StaleMetadata,
    #[error("the authorization id differs from the user name")]
    AuthorizationId,
    #[error("the nonce or channel binding belongs to another exchange")]
    Replayed,
    #[error("delegation tokens are not supported")]
    DelegationToken,
    #[error("invalid token: {0}")]
    Token(#[from] JwtError),
    #[error("the principal cannot change during re-authentication")]
    PrincipalChanged,
}

impl FailureReason {
    /// True if the same credential may succeed in another attempt, or on another broker.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::CredentialChanged | Self::NoKeySet | Self::StaleMetadata)
    }

    /// Attributes the failure to the name that the client claimed.
    #[must_use]
    pub fn of(self, user: &str) -> Failure {
        Failure { user: Some(user.to_owned()), reason: self }
    }
}

impl From<FailureReason> for Failure {
    fn from(reason: FailureReason) -> Self {
        Self { user: None, reason }
    }
}

impl Failure {
    /// The error message of the response. Applications match on Kafka's wording, so it is kept.
    #[must_use]
    pub fn client_message(&self, mechanism: Mechanism) -> String {
        match (&self.reason, mechanism) {
            (FailureReason::Token(_), _) => oauth::INVALID_TOKEN.to_owned(),
            (
                FailureReason::AuthorizationId
                | FailureReason::DelegationToken
                | FailureReason::PrincipalChanged,
                _,
            ) => format!("Authentication failed: {}", self.reason),
            (_, Mechanism::Plain) => "Authentication failed: Invalid username or password".to_owned(),
            _ => format!(
                "Authentication failed during authentication due to invalid credentials with SASL mechanism \
                 {mechanism}"
            ),
        }
    }
}

impl ServerExchange {
    #[must_use]
    pub fn new(mechanism: Mechanism) -> Self {
        Self(State::Start(mechanism))
    }

    /// The id of the signing key that `token` names, so that the caller can fetch a missing key first.
    #[must_use]
    pub fn signing_key_id(&self, token: &[u8]) -> Option<String> {
        matches!(self.0, State::Start(Mechanism::OAuthBearer)).then(|| oauth::signing_key_id(token))?
    }

    /// The name with which a client of PLAIN or SCRAM logs in, given its next token.
    #[must_use]
    pub fn claimed_user(&self, token: &[u8]) -> Option<String> {
        match &self.0 {
            State::Start(Mechanism::Plain) => {
                Some(str::from_utf8(token).ok()?.split_once('\0')?.1.split_once('\0')?.0.to_owned())
            }
            State::Start(Mechanism::Scram(_)) => scram::claimed_user(str::from_utf8(token).ok()?),
            State::ScramFinal(awaiting) => Some(awaiting.user.clone()),
            State::Start(Mechanism::OAuthBearer) | State::OAuthRejected(_) => None,
        }
    }

    /// The failure of an exchange that only awaits the client's acknowledgement, which some clients never send.
    #[must_use]
    pub fn rejection(&self) -> Option<&Failure> {
        if let State::OAuthRejected(failure) = &self.0 { Some(failure) } else { None }
    }

    #[must_use]
    pub fn step(self, token: &[u8], credentials: &dyn Credentials, now_ms: TimestampMs) -> Step {
        let step = match (self.0, str::from_utf8(token)) {
            (State::OAuthRejected(failure), _) => Err(*failure),
            (_, Err(_)) => Err(FailureReason::Malformed.into()),
            (State::Start(Mechanism::Plain), Ok(message)) => plain::verify(message, credentials),
            (State::Start(Mechanism::Scram(mechanism)), Ok(message)) => {
                scram::challenge(mechanism, message, credentials, &super::password::random_text())
            }
            (State::ScramFinal(awaiting), Ok(message)) => awaiting.verify(message, credentials),
            (State::Start(Mechanism::OAuthBearer), Ok(message)) => {
                oauth::verify(message, credentials, now_ms)
            }
        };
        step.unwrap_or_else(Step::Failed)
    }
}

impl Step {
    pub(super) fn authenticated(user: &str, token: Vec<u8>) -> Self {
        Self::Authenticated(Authenticated { principal: Principal::user(user), expires_at_ms: None, token })
    }
}
