//! The transaction coordinator (KIP-98, KIP-360, KIP-588, KIP-890). [`Shard`] is the state machine for one
//! partition of `__transaction_state`.
//!
//! The module decides which producer owns a transactional id, which partitions its transaction covers, and
//! whether that transaction commits. There is no I/O: time and new producer ids are arguments, and records,
//! replies and markers are returned as data. [`Shard`] documents how to drive it.

mod config;
mod filter;
mod memory;
mod record;
mod request;
mod shard;
pub mod stalls;
mod state;
mod store;
#[cfg(test)]
mod tests;
mod transition;
mod waiting;

pub use config::Config;
pub use filter::ListFilter;
pub use ottla_coordinator_core::{Batch, EncodedRecord, Sequence};
pub use record::Record;
pub use request::{Marker, MarkerOutcome, Operation, PartitionsRequest, Reply, Request, Response};
pub use shard::{Counters, Shard, Stats};
pub use state::{State, Transaction};
