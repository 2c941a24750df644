//! Bounds the memory of the pages that list a large cluster, however many people look.
//!
//! Large pages are built one at a time, and a list that does not fit is refused.

use super::segments;
use crate::error::{Error, Result};
use crate::visit::Visit;
use ottla_access::gateway::{Listing, PageMemory};
use ottla_admin::text;
use tokio::sync::MutexGuard;

/// A page that takes less memory is built at once.
const SMALL_BYTES: usize = 1 << 20;

/// The right to build a large page.
pub struct Turn<'a> {
    visit: &'a Visit,
    _memory: PageMemory,
    _guard: MutexGuard<'a, ()>,
}

impl Drop for Turn<'_> {
    /// The user's client has cached the metadata of all topics.
    fn drop(&mut self) {
        if listings(self.visit).contains(&Listing::Topics) && !is_small(self.visit, Listing::Topics) {
            self.visit.app.forget_client(&self.visit.who);
        }
    }
}

fn is_small(visit: &Visit, listing: Listing) -> bool {
    visit.app.gateway.listing_bytes(listing) < SMALL_BYTES
}

pub fn fits(visit: &Visit, listing: Listing) -> bool {
    visit.app.gateway.listing_bytes(listing) <= visit.app.gateway.max_page_bytes()
}

/// Fails with the command that lists the same without the broker's memory.
pub fn require(visit: &Visit, listing: Listing) -> Result<()> {
    if fits(visit, listing) {
        return Ok(());
    }
    let (what, command) = match listing {
        Listing::Topics => ("topics and partitions", "`ottla topic list`"),
        Listing::Groups => ("groups", "`ottla group list`"),
        Listing::TransactionalIds => ("transactional ids", "`ottla transaction list`"),
        Listing::Acls => ("ACLs", "`ottla acl list`"),
        Listing::Users => ("users and quotas", "`ottla user list` or `ottla quota list`"),
    };
    Err(Error::conflict(format!(
        "The cluster has too many {what} to list them in the {} that a page may take. Use {command}, or raise the \
         broker's memory limit.",
        text::bytes(visit.app.gateway.max_page_bytes() as u64)
    )))
}

fn listings(visit: &Visit) -> &'static [Listing] {
    match segments(&visit.path)[..] {
        [] | ["topics"] => &[Listing::Topics, Listing::Groups],
        ["brokers" | "balance"] => &[Listing::Topics],
        ["groups"] | ["topics", _, "traffic" | "delete"] => &[Listing::Groups],
        ["transactions"] => &[Listing::TransactionalIds],
        ["access", "acls", ..] | ["access", "check"] => &[Listing::Acls],
        ["access", ..] => &[Listing::Acls, Listing::Users],
        _ => &[],
    }
}

/// Waits until no other large page is being built. Returns `None` for a small page.
pub async fn take_turn(visit: &Visit) -> Option<Turn<'_>> {
    let gateway = &visit.app.gateway;
    let bytes: usize = listings(visit).iter().map(|listing| gateway.listing_bytes(*listing)).sum();
    if bytes < SMALL_BYTES {
        return None;
    }
    let _guard = visit.app.large_page.lock().await;
    Some(Turn { visit, _memory: gateway.charge_page(bytes.min(gateway.max_page_bytes())), _guard })
}
