//! Decides which compressed batches of one producer connection are decompressed for validation.
//!
//! A client library that writes malformed batches does so from the start, and decompression costs several
//! times as much as everything else that a broker does with a batch. See
//! `docs/decisions/0012-compressed-batch-validation.md`.

use super::{ProduceError, Validated};

/// Decompressed bytes that are validated at the start of a connection, and again after a pause.
const BURST_BYTES: u64 = 8 << 20;
/// Decompressed bytes per millisecond that are validated after the burst.
const BYTES_PER_MS: u64 = 1 << 10;

/// A leaky bucket of decompressed bytes.
#[derive(Debug, Default)]
pub struct Sampler {
    spent_bytes: u64,
    at_ms: u64,
    has_faulted: bool,
}

impl Sampler {
    /// True if the next batch has to be decompressed. `now_ms` is monotonic.
    pub fn is_due(&mut self, now_ms: u64) -> bool {
        let elapsed_ms = now_ms.saturating_sub(std::mem::replace(&mut self.at_ms, now_ms));
        self.spent_bytes = self.spent_bytes.saturating_sub(elapsed_ms.saturating_mul(BYTES_PER_MS));
        self.has_faulted || self.spent_bytes < BURST_BYTES
    }

    /// Accounts for a batch. Once a batch has been rejected or corrected, all later ones are decompressed.
    pub fn record(&mut self, result: &Result<Validated, ProduceError>) {
        match result {
            Ok(validated) if !validated.rewritten => {
                self.spent_bytes = (self.spent_bytes + validated.decoded_bytes as u64).min(2 * BURST_BYTES)
            }
            _ => self.has_faulted = true,
        }
    }
}
