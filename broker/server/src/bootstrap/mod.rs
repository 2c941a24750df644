//! Startup steps that precede registration: finding or founding a cluster and joining its quorum.

pub mod discovery;
pub mod error;
pub mod founding_state;
pub mod founding_vote;
pub mod quorum;
pub mod rack;
pub mod seed_probes;
mod stored_log;
