//! The client's side of a SASL exchange, for any mechanism.

use super::jaas::JaasConfig;
use super::password::random_text;
use super::{Mechanism, Password, oauth, plain, scram};

/// The identity with which a client authenticates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Login {
    pub mechanism: Mechanism,
    /// Unused by OAUTHBEARER, whose token names the user.
    pub user: String,
    /// The password, or the bearer token of OAUTHBEARER.
    pub password: Password,
}

impl Login {
    /// Reads the options `username` and `password`; `None` if either is missing.
    #[must_use]
    pub fn from_jaas(mechanism: Mechanism, jaas: &JaasConfig) -> Option<Self> {
        let (user, password) = (jaas.option("username")?, jaas.option("password")?);
        Some(Self { mechanism, user: user.to_owned(), password: Password::new(password) })
    }

    /// The value of `sasl.jaas.config` for PLAIN and SCRAM. It contains the password.
    #[must_use]
    pub fn jaas_config(&self) -> String {
        super::jaas::format(self.mechanism, &self.user, &self.password)
    }
}

/// An exchange that awaits the broker's next token.
pub struct ClientExchange(State);

enum State {
    Plain,
    ScramChallenge(scram::AwaitingChallenge),
    ScramSignature(scram::AwaitingSignature),
    OAuth,
    OAuthRejected,
}

pub enum ClientStep {
    /// The client sends the token, and passes the broker's answer to the exchange.
    Send(Vec<u8>, ClientExchange),
    Done,
}

/// The broker's side of the exchange was invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExchangeError {
    #[error("the broker sent a malformed SASL message")]
    Malformed,
    #[error("the broker asked for {0} SCRAM iterations, which is outside the range that Kafka allows")]
    Iterations(u32),
    #[error("the broker could not prove that it holds the user's SCRAM credential")]
    ServerSignature,
}

impl ClientExchange {
    #[must_use]
    pub fn start(login: &Login) -> ClientStep {
        let Login { mechanism, user, password } = login;
        let (token, state) = match *mechanism {
            Mechanism::Plain => (plain::message(user, password), State::Plain),
            Mechanism::Scram(mechanism) => {
                let (first, next) =
                    scram::AwaitingChallenge::start(mechanism, user, password.clone(), random_text());
                (first.into_bytes(), State::ScramChallenge(next))
            }
            Mechanism::OAuthBearer => (oauth::message(password), State::OAuth),
        };
        ClientStep::Send(token, Self(state))
    }

    /// Evaluates the broker's token. With SCRAM, this takes milliseconds.
    pub fn step(self, token: &[u8]) -> Result<ClientStep, ExchangeError> {
        let message = str::from_utf8(token).map_err(|_| ExchangeError::Malformed)?;
        match self.0 {
            State::Plain | State::OAuth if message.is_empty() => Ok(ClientStep::Done),
            State::ScramChallenge(awaiting) => {
                let (last, next) = awaiting.prove(message)?;
                Ok(ClientStep::Send(last.into_bytes(), Self(State::ScramSignature(next))))
            }
            State::ScramSignature(awaiting) => awaiting.verify(message).map(|()| ClientStep::Done),
            State::OAuth => Ok(ClientStep::Send(oauth::SEPARATOR.into(), Self(State::OAuthRejected))),
            State::Plain | State::OAuthRejected => Err(ExchangeError::Malformed),
        }
    }
}
