//! Estimates the memory of the console's pages that list everything of one kind, and counts it in the ledger.

use super::Gateway;
use ottla_metadata::memory::{Charge, Use};

/// One page may take this fraction of the memory limit.
const PAGE_DIVISOR: usize = 8;
/// The brokers bound their lists of groups, which together take at most this fraction of it.
const GROUPS_DIVISOR: usize = 64;
/// These cover the response, its decoded form and the page's own rows.
const TOPIC_BYTES: usize = 768;
const PARTITION_BYTES: usize = 320;

/// Something of which a page reads all from the brokers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listing {
    Topics,
    Groups,
    TransactionalIds,
    Acls,
    /// SCRAM users and client quotas.
    Users,
}

impl Gateway {
    /// The memory that reading the listing takes. Other coordinators are assumed to hold as much as this one.
    pub fn listing_bytes(&self, listing: Listing) -> usize {
        let (ledger, image) = (&self.memory().ledger, self.metadata.image());
        let of_cluster = |of| ledger.used_bytes(of) * image.data_brokers().count();
        match listing {
            Listing::Topics => image
                .topics()
                .values()
                .map(|topic| TOPIC_BYTES + topic.partitions.len() * PARTITION_BYTES)
                .sum(),
            Listing::Groups => (Use::GROUPS.map(of_cluster).iter().sum::<usize>() / 4)
                .min(ledger.limit_bytes() / GROUPS_DIVISOR),
            Listing::TransactionalIds => of_cluster(Use::Transactions) / 4 * 3,
            Listing::Acls => ledger.used_bytes(Use::Acls) / 2,
            Listing::Users => ledger.used_bytes(Use::Users) / 2,
        }
    }

    pub fn max_page_bytes(&self) -> usize {
        self.memory().limit_bytes() / PAGE_DIVISOR
    }

    /// Counts the memory of a page for as long as the result is held.
    pub fn charge_page(&self, bytes: usize) -> PageMemory {
        PageMemory { _charge: self.memory().ledger.charge(Use::Reports, bytes) }
    }
}

/// Dropping it returns the freed memory to the system, because the next page may need other sizes.
#[derive(Debug)]
pub struct PageMemory {
    _charge: Charge,
}

impl Drop for PageMemory {
    fn drop(&mut self) {
        ottla_node::process::memory::release_freed();
    }
}
