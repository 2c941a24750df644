//! Every decision of a broker as pure state machines.
//!
//! Nothing here reads a clock, a file, a socket or a random number: time and seeds are arguments, effects are
//! returned as data. The same machines run in the server and in the simulation.

pub mod authorizer;
pub mod balance;
pub mod controller;
pub mod coordinator;
pub mod diagnostics;
pub mod fetch_session;
pub mod group;
pub mod memory;
pub mod metadata;
pub mod mirror;
pub mod permit;
pub mod placement;
pub mod quorum;
pub mod quota;
pub mod recovery;
pub mod replication;
pub mod restore;
pub mod share;
pub mod tolerance;
pub mod transaction;

pub use ottla_types::fail_point;
