//! The SASL mechanisms PLAIN, SCRAM and OAUTHBEARER, and the authentication state of a connection.
//!
//! [`ServerExchange`] and [`ClientExchange`] turn the peer's token into the next one. [`Session`] decides which
//! requests a connection may send.
//!
//! Invariants:
//! - A client cannot distinguish an unknown user from a wrong password.
//! - No error or `Debug` output contains a password, a key or a bearer token.

mod client;
pub mod jaas;
mod mechanism;
pub mod oauth;
mod password;
mod plain;
pub mod scram;
mod server;
mod session;
#[cfg(test)]
mod tests;

pub use client::{ClientExchange, ClientStep, ExchangeError, Login};
pub use mechanism::{Mechanism, UnsupportedMechanism};
pub use password::Password;
pub use server::{Authenticated, Credentials, Failure, FailureReason, ServerExchange, Step};
pub use session::{Framing, RequestKind, Session, Verdict};
