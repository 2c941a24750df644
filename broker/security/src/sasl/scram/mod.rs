//! SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677, KIP-84).
//!
//! As in Kafka, passwords are hashed as UTF-8 without SASLprep, and channel binding is not offered.

mod client;
mod keys;
mod message;
mod server;
#[cfg(test)]
mod tests;

pub(super) use client::{AwaitingChallenge, AwaitingSignature};
pub(super) use keys::decoy;
pub use keys::{SaltedPassword, credential, matches};
pub(super) use server::{AwaitingProof, challenge, claimed_user};
