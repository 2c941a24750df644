//! Tells the invariants of queues when the cluster is calm: healthy, with unchanged partitions and no delayed messages.

use super::World;
use crate::history::History;
use crate::invariants::recovery;
use crate::system::now_ms;

/// Leaders and coordinators have loaded their state this long after a change of the metadata.
const AFTER_CHANGE_MS: u64 = 1_500;
/// A message that a fault has delayed arrives within three seconds.
const AFTER_FAULT_MS: u64 = 3_500;

impl World {
    pub(super) fn observe_calm(&self) {
        if !self.scenario.has_queue {
            return;
        }
        let has_fault = self.network.lock().faults.are_active()
            || self.hosts.values().any(|host| !host.is_healthy() || host.volume.is_slow());
        let History { calm, image, .. } = &mut *self.history.lock();
        let mut has_changed = false;
        if calm.image.offset() != image.offset() {
            has_changed = calm.image.topics() != image.topics() || calm.image.brokers() != image.brokers();
            calm.is_replicated =
                recovery::check_metadata(image).is_ok() && self.hosts.keys().all(|id| image.is_active(*id));
            calm.image = image.clone();
        }
        if has_fault || has_changed || !calm.is_replicated {
            calm.follows_faults = now_ms() >= self.scenario.first_fault_ms();
            calm.from_ms = now_ms() + if calm.follows_faults { AFTER_FAULT_MS } else { AFTER_CHANGE_MS };
        }
    }
}
