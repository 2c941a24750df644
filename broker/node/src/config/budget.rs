//! Divides the memory limit between the buffers for requests and everything that grows (see
//! `docs/reference/limits.md`).
//!
//! The buffers have fixed fractions of the limit, so that the largest request that a broker accepts does not depend
//! on its state. They serve as page cache while they are empty. The [`Ledger`] shares out the rest.

use ottla_metadata::memory::{Claimant, Ledger, Use};
use ottla_types::limits;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

const MIB: usize = 1 << 20;

/// The estimated memory of an array element of a request, covering decoding, handling and the response.
pub const ELEMENT_BYTES: usize = 512;

/// The sizes that follow from a memory limit alone.
#[derive(Debug, Clone, Copy)]
struct Buffers {
    /// Code, threads and the allocator's slack. Nothing enforces this size.
    process_bytes: usize,
    /// The network layer adds half as much for other brokers, and half as much for buffers that it reuses.
    request_bytes: usize,
    /// The one frame that may overdraw the budget of requests.
    frame_bytes: usize,
    elements: usize,
    decompressed_bytes: usize,
    recent_batch_bytes: usize,
}

impl Buffers {
    fn of(limit_bytes: usize) -> Self {
        Self {
            process_bytes: 8 * MIB + limit_bytes / 32,
            request_bytes: (limit_bytes / 64 * 3).clamp(2 * MIB, 256 * MIB),
            frame_bytes: (limit_bytes / 16).min(100 * MIB),
            elements: (limit_bytes / 16 / ELEMENT_BYTES).min(limits::REQUEST_ELEMENTS),
            decompressed_bytes: (limit_bytes / 16).min(limits::DECOMPRESSED_BATCH_BYTES),
            recent_batch_bytes: (limit_bytes / 64).min(64 * MIB),
        }
    }

    const fn total_bytes(self) -> usize {
        self.process_bytes
            + 2 * self.request_bytes
            + self.frame_bytes
            + self.elements * ELEMENT_BYTES
            + self.decompressed_bytes
            + self.recent_batch_bytes
    }
}

/// The memory for all that grows. A large broker keeps a quarter for its buffers and the page cache. A broker below
/// 128 MB gets the same fraction as one of that size, although its buffers then do not all fit.
fn shared_bytes(limit_bytes: usize) -> usize {
    let rest_bytes = limit_bytes.saturating_sub(Buffers::of(limit_bytes).total_bytes());
    rest_bytes.clamp(limit_bytes / 5 * 3, limit_bytes / 4 * 3)
}

/// The smallest round memory limit at which `state_bytes` stay below the warning at 80% of the reserve.
fn needed_limit_bytes(state_bytes: usize) -> usize {
    let reserve_bytes = |limit_bytes| {
        Ledger::new(limit_bytes, shared_bytes(limit_bytes)).limit_of(Use::Topics, Claimant::New)
    };
    let step_bytes = (state_bytes / 32).next_power_of_two().max(16 * MIB);
    let mut limit_bytes = state_bytes.next_multiple_of(step_bytes);
    while reserve_bytes(limit_bytes) / 5 * 4 < state_bytes {
        limit_bytes += step_bytes;
    }
    limit_bytes
}

/// The limits of a broker's memory. Clones share one ledger, and all of them follow [`Self::resize`].
#[derive(Debug, Clone)]
pub struct MemoryBudget {
    pub ledger: Arc<Ledger>,
    /// The value of `queued.max.request.bytes`, if it is set.
    pub(super) configured_request_bytes: Option<usize>,
    /// The value of `socket.request.max.bytes`, if it is set.
    pub(super) configured_frame_bytes: Option<usize>,
    /// The size of the state in the last message that it does not fit; 0 if there was none at this limit.
    pub(super) reported_state_bytes: Arc<AtomicUsize>,
}

impl MemoryBudget {
    pub fn of_limit(limit_bytes: usize) -> Self {
        let ledger = Arc::new(Ledger::new(limit_bytes, shared_bytes(limit_bytes)));
        Self {
            ledger,
            configured_request_bytes: None,
            configured_frame_bytes: None,
            reported_state_bytes: Arc::default(),
        }
    }

    pub fn resize(&self, limit_bytes: usize) {
        self.ledger.resize(limit_bytes, shared_bytes(limit_bytes));
        self.reported_state_bytes.store(0, Relaxed);
    }

    /// Logs how much memory the broker needs if its stored state does not fit, and again whenever that has grown.
    /// `unloaded_bytes` is an estimate of the state that is about to be loaded.
    pub fn check_state_fits(&self, unloaded_bytes: usize) {
        let (state_bytes, limit_bytes) = (self.ledger.stored_bytes() + unloaded_bytes, self.limit_bytes());
        let has_grown = |reported: usize| (state_bytes > reported + reported / 16).then_some(state_bytes);
        if state_bytes > shared_bytes(limit_bytes)
            && self.reported_state_bytes.try_update(Relaxed, Relaxed, has_grown).is_ok()
        {
            tracing::error!(
                "the stored state takes about {} MiB and does not fit into the memory limit of {} MiB, so the broker \
                 may be killed; it needs a memory limit of at least {} MiB; raise the limit of its container, and \
                 ottla.memory.bytes if that is set",
                state_bytes / MIB,
                limit_bytes / MIB,
                needed_limit_bytes(state_bytes) / MIB
            );
        }
    }

    /// The memory limit of the whole process.
    pub fn limit_bytes(&self) -> usize {
        self.ledger.limit_bytes()
    }

    fn buffers(&self) -> Buffers {
        Buffers::of(self.limit_bytes())
    }

    /// The budget for request frames that are still arriving.
    pub fn request_bytes(&self) -> usize {
        self.configured_request_bytes.unwrap_or(self.buffers().request_bytes)
    }

    /// The largest request frame.
    pub fn frame_bytes(&self) -> usize {
        self.configured_frame_bytes.unwrap_or(self.buffers().frame_bytes)
    }

    /// The maximum number of array elements in a client's request, and in all large requests being handled.
    pub fn elements(&self) -> usize {
        self.buffers().elements
    }

    /// The maximum number of array elements in a request of another broker. Such a request grows with the
    /// stored replicas, which must replicate even if they exceed their limit.
    pub fn broker_elements(&self) -> usize {
        (2 * self.elements()).min(limits::REQUEST_ELEMENTS)
    }

    /// The maximum size of a batch after decompression.
    pub fn decompressed_bytes(&self) -> usize {
        self.buffers().decompressed_bytes
    }

    /// The budget for the most recently appended batches of all logs.
    pub fn recent_batch_bytes(&self) -> usize {
        self.buffers().recent_batch_bytes
    }

    /// The most that one request to the group coordinator may write.
    pub fn group_write_bytes(&self) -> usize {
        self.limit_bytes() / 16
    }

    /// The records that the fetchers of all mirrors request at a time. The other half is for oversized batches.
    pub fn mirror_fetch_bytes(&self) -> usize {
        (self.ledger.limit_of(Use::Mirrors, Claimant::New) / 2).min(16 * MIB)
    }

    /// The largest response of a mirror's source, which bounds the size of a batch.
    pub fn mirror_response_bytes(&self) -> usize {
        (self.limit_bytes() / 8).min(128 * MIB)
    }

    /// The number of searches and live tails that the console runs at a time.
    pub fn console_searches(&self) -> usize {
        (self.limit_bytes() / (128 * MIB)).clamp(4, 16)
    }

    /// The size up to which the console may decompress a batch now. Its one thread holds one batch at a time.
    pub fn console_decompressed_bytes(&self) -> usize {
        let free_bytes = self.ledger.free_bytes(Use::Console, Claimant::Running);
        free_bytes.max(2 * MIB).min(self.decompressed_bytes())
    }

    /// The size up to which the console decodes a record with a schema.
    pub fn console_decoded_bytes(&self) -> usize {
        (self.limit_bytes() / 128).clamp(MIB, 8 * MIB)
    }

    /// The memory of the one process in which the console compiles a schema.
    pub fn console_worker_bytes(&self) -> usize {
        (self.limit_bytes() / 16).clamp(12 * MIB, 128 * MIB)
    }

    /// The largest metadata snapshot that the broker receives. A snapshot is stored state, and a broker that refused
    /// it could not join its cluster.
    pub fn snapshot_bytes(&self) -> u64 {
        self.limit_bytes() as u64 / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget(mebibytes: usize) -> MemoryBudget {
        MemoryBudget::of_limit(mebibytes * MIB)
    }

    #[test]
    fn the_buffers_and_the_shared_memory_fit_into_the_limit() {
        for limit_bytes in [128_000_000, 128 * MIB, 512 * MIB, 2_000 * MIB, MIB << 20] {
            assert!(Buffers::of(limit_bytes).total_bytes() + shared_bytes(limit_bytes) <= limit_bytes);
        }
    }

    #[test]
    fn each_share_of_0_4_0_can_be_reached_alone() {
        // The shares had these 128ths of the limit. A mirror could take 16 more for one large batch.
        let shares = [
            (Use::Responses, 12),
            (Use::FetchSessions, 4),
            (Use::Cleaner, 3),
            (Use::Members, 8),
            (Use::Offsets, 8),
            (Use::PendingOffsets, 2),
            (Use::Transactions, 4),
            (Use::Producers, 6),
            (Use::Topics, 20),
            (Use::Settings, 2),
            (Use::Acls, 3),
            (Use::Queues, 3),
            (Use::Mirrors, 18),
            (Use::Console, 4),
        ];
        for budget in [128, 512, 65_536].map(budget) {
            for of in [Use::Members, Use::Offsets, Use::Transactions] {
                budget.ledger.set_takeover_percent(of, 100);
            }
            for (of, parts) in shares {
                assert!(
                    budget.ledger.fits(of, of.first_claimant(), budget.limit_bytes() / 128 * parts),
                    "{of:?}"
                );
            }
        }
    }

    #[test]
    fn the_needed_limit_holds_the_state_without_a_warning_and_is_not_much_larger() {
        for state_bytes in [50 * MIB, 200 * MIB, 5_000 * MIB] {
            let limit_bytes = needed_limit_bytes(state_bytes);
            let reserve_bytes =
                MemoryBudget::of_limit(limit_bytes).ledger.limit_of(Use::Topics, Claimant::New);
            assert!((65..=80).contains(&(state_bytes * 100 / reserve_bytes)), "{state_bytes}: {limit_bytes}");
        }
    }

    #[test]
    fn a_request_with_the_most_elements_can_wait_on_a_full_broker() {
        let budget = budget(128);
        assert!(budget.elements() * ELEMENT_BYTES < budget.ledger.minimum_bytes(Use::Responses) / 8 * 7);
    }

    #[test]
    fn the_buffers_follow_a_resize_within_their_bounds() {
        let budget = budget(128);
        for (limit, requests, recent) in [(64, 3, 1), (512, 24, 8), (1 << 20, 256, 64)] {
            budget.clone().resize(limit * MIB);
            assert_eq!([budget.request_bytes(), budget.recent_batch_bytes()], [requests * MIB, recent * MIB]);
        }
    }
}
