//! The bucket of tiered storage (see `docs/decisions/0072-tiered-storage.md`).
//!
//! [`store`] reaches real buckets. All other modules work on the [`Bucket`] trait and read no clock, so the
//! simulation runs them unchanged.

pub mod backup;
mod bucket;
pub mod collect;
pub mod confirmation;
pub mod damage;
mod error;
mod frame;
pub mod history;
pub mod locate;
pub mod manifest;
mod memory;
pub mod names;
pub mod object;
pub mod owner;
pub mod probe;
pub mod reconcile;
pub mod roll_call;
pub mod store;
#[cfg(test)]
mod tests;
pub mod writer;

pub use bucket::{Bucket, BucketError, Pieces};
pub use error::TierError;
pub use memory::MemoryBucket;
