//! Kafka's v2 record batch format: parsing, building, validation and compression.
//!
//! A batch remains a single `Bytes` from socket to segment. Appending, replicating and fetching need only its
//! [`BatchHeader`]; records are decoded on demand by [`validate`] and [`RecordBatch::records`].
//!
//! The crate does no I/O, reads no clock and never panics on untrusted input. Callers bound all
//! decompression.

mod aborted;
mod batch;
mod builder;
pub mod compression;
pub mod control;
mod crc;
pub mod delivery;
mod error;
mod header;
pub mod patch;
mod record;
pub mod rewrite;
mod summary;
pub mod validate;
mod varint;

pub use aborted::AbortedFilter;
pub use batch::{RecordBatch, Split, split};
pub use builder::{BuilderOptions, RecordBatchBuilder};
pub use compression::{Compression, CompressionError};
pub use crc::{crc32c, crc32c_parts};
pub use error::BatchError;
pub use header::{BatchHeader, HEADER_BYTES, LOG_OVERHEAD_BYTES, TimestampType};
pub use record::{Header, Record, RecordIter, RecordRef, RecordRefs};
pub use summary::BatchSummary;
