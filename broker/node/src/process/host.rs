//! The machine on which a broker runs.

use super::clock::Clock;
use ottla_storage::{Disk, FsDisk};
use std::sync::Arc;

/// The file system, boot id and clocks that a broker uses.
#[derive(Debug, Clone)]
pub struct Host {
    pub disk: Arc<dyn Disk>,
    /// Changes with every reboot. If it is empty, unsynced data is never trusted after a restart.
    pub boot_id: String,
    pub clock: Clock,
    /// Takes the place of the store that `ottla.tier.url` names.
    pub bucket: Option<Arc<dyn ottla_bucket::Bucket>>,
}

impl Host {
    /// The machine of this process. Only Linux provides a boot id.
    pub fn local() -> Self {
        let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        Self {
            disk: Arc::new(FsDisk),
            boot_id: boot_id.trim().to_owned(),
            clock: Clock::start(),
            bucket: None,
        }
    }
}
