//! The state of this broker's registration, written by the lifecycle and read on the request path.

use super::isolation::Isolation;
use crate::membership::lease::Lease;
use ottla_metadata::Image;
use ottla_node::tls::TlsStatus;
use ottla_types::{BrokerEpoch, BrokerId};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use tokio::sync::Notify;

/// The broker epoch and the session of this process.
#[derive(Debug)]
pub struct Registration {
    broker_id: BrokerId,
    epoch: AtomicI64,
    pub isolation: Isolation,
    pub lease: Arc<Lease>,
    /// The last heartbeat reported a full log directory.
    pub(super) is_full: AtomicBool,
    /// A hung disk keeps this broker from serving, so its metadata may be old.
    pub is_hung: AtomicBool,
    pub tls: Arc<TlsStatus>,
    /// The controller's metadata offset when it kept this broker fenced for being behind; otherwise 0.
    pub(super) required_offset: AtomicU64,
    pub(super) heartbeat: Notify,
}

impl Registration {
    pub fn new(broker_id: BrokerId) -> Self {
        Self {
            broker_id,
            epoch: AtomicI64::new(BrokerEpoch::NONE.0),
            isolation: Isolation::default(),
            lease: Lease::new(broker_id),
            is_full: AtomicBool::new(false),
            is_hung: AtomicBool::new(false),
            tls: Arc::default(),
            required_offset: AtomicU64::new(0),
            heartbeat: Notify::new(),
        }
    }

    /// The broker epoch, or `NONE` until the controller has accepted the registration.
    pub fn epoch(&self) -> BrokerEpoch {
        BrokerEpoch(self.epoch.load(Ordering::Acquire))
    }

    pub(super) fn set_epoch(&self, epoch: BrokerEpoch) {
        self.epoch.store(epoch.0, Ordering::Release);
    }

    /// True if `image` allows this process to lead. The epochs must match, because after a quick restart the
    /// stored metadata still shows the previous process as active.
    pub fn is_active_in(&self, image: &Image) -> bool {
        image.broker(self.broker_id).is_some_and(|broker| broker.is_active() && broker.epoch == self.epoch())
    }

    /// True if the controller has fenced this broker, and has metadata that `image` lacks. The leaders in `image`
    /// cannot be trusted then, least of all this broker itself.
    pub fn is_stale(&self, image: &Image) -> bool {
        image.offset() < self.required_offset.load(Ordering::Acquire)
    }

    /// Triggers a heartbeat ahead of its interval.
    pub fn request_heartbeat(&self) {
        self.heartbeat.notify_one();
    }

    /// Triggers a heartbeat unless the last one already reported a full disk.
    pub fn report_disk_full(&self) {
        if !self.is_full.load(Ordering::Acquire) {
            self.request_heartbeat();
        }
    }
}
