//! The lease under which a broker answers for its coordinators (decision 0044).
//!
//! A coordinator serves reads and heartbeats from memory, so replication does not tell it that it was replaced.
//! The lease ends `broker.session.timeout.ms` after the last moment at which this broker's metadata was
//! current. Each request compares it with the clock, so it also ends while the process is suspended.

use ottla_metadata::Image;
use ottla_node::metadata::Metadata;
use ottla_types::{BrokerId, ErrorCode, fail_point};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

#[derive(Debug)]
pub struct Lease {
    pub broker: BrokerId,
    /// `None` until the first heartbeat, before which the broker leads nothing.
    expires_at: Mutex<Option<Instant>>,
    /// Held during a confirmation, of which one at a time suffices.
    confirming: tokio::sync::Mutex<()>,
}

impl Lease {
    pub fn new(broker: BrokerId) -> Arc<Self> {
        Arc::new(Self { broker, expires_at: Mutex::default(), confirming: tokio::sync::Mutex::default() })
    }

    /// Fails with `NotCoordinator` if another broker may have taken over this one's coordinators.
    pub fn check(&self, image: &Image) -> Result<(), ErrorCode> {
        fail_point!("coordinate-without-lease", return Ok(()));
        // Nothing is decided without the only voter.
        let is_only_voter = || image.membership().voters.iter().all(|voter| voter.broker() == self.broker);
        if self.has_expired() && !is_only_voter() { Err(ErrorCode::NotCoordinator) } else { Ok(()) }
    }

    fn has_expired(&self) -> bool {
        self.expires_at.lock().is_some_and(|at| Instant::now() >= at)
    }

    /// Extends the lease to `until` once this broker has published `offset`, at which the controller has
    /// acknowledged a heartbeat. The wait runs on a task that ends at `until`.
    pub fn renew(self: &Arc<Self>, metadata: &Arc<Metadata>, offset: u64, until: Instant) {
        if metadata.is_standalone() {
            return;
        }
        self.expires_at.lock().get_or_insert(until);
        let (lease, metadata) = (self.clone(), metadata.clone());
        ottla_runtime::spawn(timeout_at(until, async move {
            metadata.wait_until(|image| image.offset() >= offset).await;
            let _confirming = lease.confirming.lock().await;
            // A controller that resumes after a pause acknowledges heartbeats until it learns of its successor.
            if !lease.has_expired() || metadata.confirm(until.saturating_duration_since(Instant::now())).await
            {
                let mut expires_at = lease.expires_at.lock();
                *expires_at = (*expires_at).max(Some(until));
            }
        }));
    }
}
