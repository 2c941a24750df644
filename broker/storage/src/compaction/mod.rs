//! Log compaction, which retains only the latest record of each key (Kafka's `Cleaner`).
//!
//! A pass first finds the superseded records (see `keys`). It then copies the retained records, from the log start
//! on, into new segments. It merges small segments, and leaves one alone if nothing in it would change.
//! Each new segment is swapped in before the next is started. The cleaner checkpoint is written last, so an
//! interrupted pass is repeated.
//!
//! The log is not locked while records are copied. A concurrent truncation or deletion is detected at the
//! swap and ends the pass.
//!
//! Invariants:
//! - the active segment and uncommitted or unsynced records are never modified;
//! - retained records keep their offsets;
//! - the last batch of an output segment and the last data batch of each producer are retained, as are those
//!   that it may retry, even if empty;
//! - so is the first batch of a leader epoch, until all replicas have it;
//! - a control batch never remains without its record: it is dropped, or becomes a plain empty batch;
//! - tombstones and markers are retained until their delete horizon (KIP-534) has passed and all replicas
//!   have them;
//! - the producer snapshots that precede a marker are removed before the marker is;
//! - a new segment is synced before it is renamed, and renamed before its sources are deleted.

mod clean;
mod filter;
mod groups;
mod key_map;
mod keys;
mod output;
mod reader;
mod retain;
mod superseded;
#[cfg(test)]
mod tests;
mod transactions;

pub use crate::error::CleanError;
pub use crate::log::LogToClean;
pub use clean::{CleanOptions, CleanReport, clean};
pub use key_map::HashKey;

use ottla_types::limits;

/// A batch that decompresses to more than this cannot be cleaned.
const MAX_DECOMPRESSED_BYTES: usize = limits::DECOMPRESSED_BATCH_BYTES;
