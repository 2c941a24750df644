//! Divides the memory limit among everything that a broker holds (see `docs/reference/limits.md`).
//!
//! The shares add up to the limit at most, so a new use of memory takes its share from another one. A share
//! bounds growth only: stored state is loaded whatever its size.

use ottla_types::limits;

const MIB: usize = 1 << 20;
/// The limit has this many parts, so that a part is 1 MiB at the smallest limit for which the sum holds.
const PARTS: u64 = 128;

/// The estimated memory of an array element of a request, covering decoding, handling and the response.
pub(crate) const ELEMENT_BYTES: usize = 512;
/// The estimated memory of a partition in a fetch session.
const SESSION_PARTITION_BYTES: usize = 256;
/// The estimated memory of a replica with its log and its metadata, or of a topic.
const REPLICA_BYTES: usize = 6 << 10;
/// The estimated memory of a producer in a partition, with an open transaction and a pending batch.
const PRODUCER_BYTES: usize = 512;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Share {
    /// Code, threads, idle connections and the buffers of a fixed size. Nothing enforces this share.
    Process,
    Requests,
    /// The one frame that may overdraw the budget of requests.
    Frame,
    /// The network layer derives this share and the next one as half of `Requests`.
    BrokerRequests,
    FramePool,
    Elements,
    Backlog,
    Decompression,
    FetchSessions,
    RecentBatches,
    Cleaner,
    GroupMembers,
    Offsets,
    /// The group coordinator derives this share as a quarter of `Offsets`.
    PendingOffsets,
    Transactions,
    Producers,
    Replicas,
    Settings,
    Acls,
    Queues,
    Mirrors,
    Console,
}

/// The parts of each share, in the order of [`Share`].
const SHARES: &[(Share, u64)] = &[
    (Share::Process, 12),
    (Share::Requests, 6),
    (Share::Frame, 8),
    (Share::BrokerRequests, 3),
    (Share::FramePool, 3),
    (Share::Elements, 8),
    (Share::Backlog, 12),
    (Share::Decompression, 8),
    (Share::FetchSessions, 4),
    (Share::RecentBatches, 2),
    (Share::Cleaner, 3),
    (Share::GroupMembers, 8),
    (Share::Offsets, 8),
    (Share::PendingOffsets, 2),
    (Share::Transactions, 4),
    (Share::Producers, 6),
    (Share::Replicas, 20),
    (Share::Settings, 2),
    (Share::Acls, 3),
    (Share::Queues, 3),
    (Share::Mirrors, 2),
    (Share::Console, 1),
];

impl Share {
    fn of(self, limit_bytes: u64) -> usize {
        let (share, parts) = SHARES[self as usize];
        assert_eq!(share, self, "the table of shares is out of order");
        usize::try_from(limit_bytes / PARTS * parts).unwrap_or(usize::MAX)
    }
}

/// Upper bounds derived from the memory limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryBudget {
    /// The memory limit of the whole process.
    pub limit_bytes: u64,
    /// The budget for in-flight request frames.
    pub request_bytes: u64,
}

impl MemoryBudget {
    /// Gives requests their share, between 2 and 256 MiB. Fetched records are served from the page cache and
    /// are not counted.
    pub fn of_limit(limit_bytes: u64) -> Self {
        Self { limit_bytes, request_bytes: Share::Requests.of(limit_bytes).clamp(2 * MIB, 256 * MIB) as u64 }
    }

    /// The largest request frame, unless `socket.request.max.bytes` is set.
    pub fn frame_bytes(&self) -> usize {
        Share::Frame.of(self.limit_bytes)
    }

    /// The records that the fetchers of all mirrors request at a time.
    pub fn mirror_fetch_bytes(&self) -> usize {
        Share::Mirrors.of(self.limit_bytes).min(16 * MIB)
    }

    /// The budget for delayed requests and unsent responses across all connections.
    pub fn backlog_bytes(&self) -> usize {
        Share::Backlog.of(self.limit_bytes)
    }

    /// The maximum number of array elements in a client's request, and in all large requests being handled.
    pub fn elements(&self) -> usize {
        (Share::Elements.of(self.limit_bytes) / ELEMENT_BYTES).min(limits::REQUEST_ELEMENTS)
    }

    /// The maximum number of array elements in a request of another broker. Such a request grows with the
    /// stored replicas, which must replicate even if they exceed their share.
    pub fn broker_elements(&self) -> usize {
        (2 * self.elements()).min(limits::REQUEST_ELEMENTS)
    }

    /// The maximum number of partitions in all fetch sessions.
    pub fn session_partitions(&self) -> usize {
        (Share::FetchSessions.of(self.limit_bytes) / SESSION_PARTITION_BYTES).min(limits::REQUEST_ELEMENTS)
    }

    /// The maximum size of a batch after decompression.
    pub fn decompressed_bytes(&self) -> usize {
        Share::Decompression.of(self.limit_bytes).min(limits::DECOMPRESSED_BATCH_BYTES)
    }

    /// The budget for the most recently appended batches of all logs.
    pub fn recent_batch_bytes(&self) -> usize {
        Share::RecentBatches.of(self.limit_bytes).min(64 * MIB)
    }

    /// The budget for the offset maps of all cleaner threads.
    pub fn cleaner_bytes(&self) -> usize {
        Share::Cleaner.of(self.limit_bytes)
    }

    /// The budget for the members of the groups that this broker coordinates.
    pub fn group_member_bytes(&self) -> usize {
        Share::GroupMembers.of(self.limit_bytes)
    }

    /// The budget for the committed offsets of the groups that this broker coordinates.
    pub fn group_offset_bytes(&self) -> usize {
        Share::Offsets.of(self.limit_bytes)
    }

    /// The budget for the transactional ids that this broker coordinates.
    pub fn transaction_bytes(&self) -> usize {
        Share::Transactions.of(self.limit_bytes)
    }

    /// The number of searches and live tails that the console runs at a time. Each holds one fetch of 1 MiB.
    pub fn console_searches(&self) -> usize {
        (Share::Console.of(self.limit_bytes) / MIB).clamp(4, 16)
    }

    /// The budget for share sessions, share-partitions and their stored state.
    pub fn queue_bytes(&self) -> usize {
        Share::Queues.of(self.limit_bytes)
    }

    /// The maximum number of producer state entries across all partitions.
    pub fn producers(&self) -> usize {
        Share::Producers.of(self.limit_bytes) / PRODUCER_BYTES
    }

    /// The maximum sum of a broker's replicas and the cluster's topics.
    pub fn replicas(&self) -> usize {
        Share::Replicas.of(self.limit_bytes) / REPLICA_BYTES
    }

    /// The budget for the cluster's dynamic settings, of which every broker has a copy.
    pub fn setting_bytes(&self) -> usize {
        Share::Settings.of(self.limit_bytes)
    }

    /// The budget for the cluster's ACLs, of which every broker has a copy.
    pub fn acl_bytes(&self) -> usize {
        Share::Acls.of(self.limit_bytes)
    }

    /// The largest metadata snapshot that the broker receives. This is not a share: a snapshot is stored state,
    /// and a broker that refused it could not join its cluster.
    pub fn snapshot_bytes(&self) -> u64 {
        self.limit_bytes / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget(mebibytes: usize) -> MemoryBudget {
        MemoryBudget::of_limit((mebibytes * MIB) as u64)
    }

    /// The most memory that the derived limits admit for a share.
    fn admitted_bytes(budget: &MemoryBudget, share: Share) -> usize {
        match share {
            Share::Requests => budget.request_bytes as usize,
            Share::Frame => budget.frame_bytes(),
            Share::BrokerRequests | Share::FramePool => budget.request_bytes as usize / 2,
            Share::Elements => budget.elements() * ELEMENT_BYTES,
            Share::Backlog => budget.backlog_bytes(),
            Share::Decompression => budget.decompressed_bytes(),
            Share::FetchSessions => budget.session_partitions() * SESSION_PARTITION_BYTES,
            Share::RecentBatches => budget.recent_batch_bytes(),
            Share::Cleaner => budget.cleaner_bytes(),
            Share::GroupMembers => budget.group_member_bytes(),
            Share::Offsets => budget.group_offset_bytes(),
            Share::PendingOffsets => budget.group_offset_bytes() / 4,
            Share::Transactions => budget.transaction_bytes(),
            Share::Producers => budget.producers() * PRODUCER_BYTES,
            Share::Replicas => budget.replicas() * REPLICA_BYTES,
            Share::Settings => budget.setting_bytes(),
            Share::Acls => budget.acl_bytes(),
            Share::Mirrors => budget.mirror_fetch_bytes(),
            Share::Process | Share::Queues | Share::Console => share.of(budget.limit_bytes),
        }
    }

    #[test]
    fn the_shares_add_up_to_the_limit_at_most() {
        assert!(SHARES.iter().map(|(_, parts)| parts).sum::<u64>() <= PARTS);
    }

    #[test]
    fn no_limit_admits_more_than_its_share() {
        for budget in [128, 129, 512, 2_000, 1 << 20].map(budget) {
            for &(share, _) in SHARES {
                assert!(
                    admitted_bytes(&budget, share) <= share.of(budget.limit_bytes),
                    "{share:?} of {budget:?}"
                );
            }
        }
    }

    #[test]
    fn a_request_with_the_most_elements_can_wait_in_the_backlog() {
        let budget = budget(128);
        assert!(budget.elements() * ELEMENT_BYTES < budget.backlog_bytes() / 8 * 7);
    }

    #[test]
    fn the_default_of_the_chart_holds_ten_thousand_partitions_and_acls() {
        let budget = budget(512);
        assert!(budget.replicas() >= 10_000 + 3_000, "topics and internal partitions count too");
        assert!(budget.session_partitions() >= 3 * budget.replicas());
        assert!(budget.acl_bytes() >= 10_000 * 1_024);
    }

    #[test]
    fn requests_and_recent_batches_get_their_shares_within_bounds() {
        let budgets = [16, 512, 1 << 20].map(budget);
        assert_eq!(budgets.map(|it| it.request_bytes as usize), [2 * MIB, 24 * MIB, 256 * MIB]);
        assert_eq!(budgets.map(|it| it.recent_batch_bytes()), [MIB / 4, 8 * MIB, 64 * MIB]);
    }
}
