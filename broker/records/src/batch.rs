//! A zero-copy view of one encoded batch, and splitting of concatenated batches.

use crate::crc::crc32c;
use crate::error::BatchError;
use crate::header::{BatchHeader, CRC_START, HEADER_BYTES};
use crate::record::RecordIter;
use crate::summary::BatchSummary;
use bytes::Bytes;

/// A complete encoded batch and its parsed header. `bytes` includes the header and is exactly
/// `header.total_bytes()` long.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordBatch {
    pub header: BatchHeader,
    pub bytes: Bytes,
}

impl RecordBatch {
    /// Parses the batch at the start of `bytes`, ignoring anything after it. The CRC and records are not
    /// checked.
    pub fn new(bytes: &Bytes) -> Result<Self, BatchError> {
        let header = BatchHeader::parse(bytes)?;
        let needed = header.total_bytes();
        if bytes.len() < needed {
            return Err(BatchError::Truncated { needed, available: bytes.len() });
        }
        Ok(Self { header, bytes: bytes.slice(..needed) })
    }

    /// The bytes after the header, still compressed.
    #[must_use]
    pub fn body(&self) -> &[u8] {
        self.bytes.get(HEADER_BYTES..).unwrap_or_default()
    }

    pub fn verify_crc(&self) -> Result<(), BatchError> {
        let computed = crc32c(self.bytes.get(CRC_START..).unwrap_or_default());
        if computed == self.header.crc {
            Ok(())
        } else {
            Err(BatchError::CrcMismatch { stored: self.header.crc, computed })
        }
    }

    /// Decodes the records, failing if they decompress to more than `max_decompressed_bytes`. Keys and values
    /// share memory with the batch or the decompression buffer.
    pub fn records(&self, max_decompressed_bytes: usize) -> Result<RecordIter, BatchError> {
        RecordIter::new(self, max_decompressed_bytes)
    }

    #[must_use]
    pub fn summary(&self) -> BatchSummary {
        BatchSummary::from(&self.header)
    }
}

/// Splits `bytes` into batches without checking CRCs or records. Iteration ends after the first error; a
/// partial last batch yields [`BatchError::Truncated`].
#[must_use]
pub const fn split(bytes: Bytes) -> Split {
    Split { rest: bytes }
}

/// The iterator returned by [`split`].
#[derive(Debug, Clone)]
pub struct Split {
    rest: Bytes,
}

impl Split {
    /// The bytes not yet consumed; empty after an error.
    #[must_use]
    pub const fn rest(&self) -> &Bytes {
        &self.rest
    }
}

impl Iterator for Split {
    type Item = Result<RecordBatch, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let batch = RecordBatch::new(&self.rest);
        match &batch {
            Ok(batch) => drop(self.rest.split_to(batch.bytes.len())),
            Err(_) => self.rest.clear(),
        }
        Some(batch)
    }
}
