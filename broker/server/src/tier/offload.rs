//! Applies local retention to one replica, if nothing suggests that the bucket lacks its records.

use super::Tier;
use super::remote_log::RemoteLog;
use super::volumes::Volume;
use crate::network::LogLimit;
use ottla_storage::{LocalRetention, cache_only};
use ottla_types::Offset;
use ottla_types::tier::Assurance;

impl Tier {
    /// Blocks.
    pub(super) fn offload(&self, log: &RemoteLog, mut retention: LocalRetention, volume: &Volume) {
        static LIMIT: LogLimit = LogLimit::new();
        let now = self.broker.clock.now();
        let due_ms = log.status.lock().awaits_check_since_ms.take().unwrap_or(now.now_ms);
        if let Some(spared_bytes) = volume.spared_bytes(self.settings.object_bytes) {
            let Ok(is_full) = log.with_log(|_, local| local.log_dir().is_full()) else { return };
            retention.max_bytes =
                Some(if is_full { 0 } else { retention.max_bytes.unwrap_or(u64::MAX).min(spared_bytes) });
        }
        // The deletion meets an error of the log again. It goes on without the sync, because it may free a full disk.
        let prepare = || log.with_log(|_, local| local.prepare_offload(retention, now.wall_ms));
        let prepared = cache_only::retry(prepare).ok().and_then(Result::ok);
        let end_offset = prepared.as_ref().map_or(Offset::MAX, |prepared| prepared.end_offset);
        if let Some(snapshot) = prepared.and_then(|prepared| prepared.snapshot)
            && let Err(error) = snapshot.sync()
            && let Some(suppressed) = LIMIT.pass()
        {
            tracing::warn!(replica = %log.replica, %error, suppressed, "cannot sync a producer snapshot");
        }
        let has_current_metadata = self.has_current_metadata();
        let (offloaded, local_bytes) = {
            // The hold is checked under the lock of the deletion, so that no comparison can come between them.
            let Ok(mut state) = log.lock() else { return };
            if volume.is_tight() && !state.tier.hold.ask_for_room() {
                return;
            }
            let assurance = state.assurance(self.broker.clock.now_ms());
            let is_informed = has_current_metadata && assurance.allows_deletion(volume.is_tight());
            let Ok(mut local) = state.log() else { return };
            // A log that has nothing to delete asks for no check.
            let mut deletes =
                end_offset > local.local_start_offset() && is_informed && state.tier.may_offload(&local);
            if deletes {
                let of_bucket = self.bucket_assurance(due_ms);
                if of_bucket == Assurance::Pending {
                    // The check leads to another visit, at which this is still due.
                    log.status.lock().awaits_check_since_ms = Some(due_ms);
                    return;
                }
                deletes = of_bucket.allows_deletion(volume.is_tight());
            }
            let end_offset = if deletes { end_offset } else { 0 };
            (local.offload(retention, end_offset, now.wall_ms), local.size_bytes())
        };
        if let Err(error) = offloaded
            && let Some(suppressed) = LIMIT.pass()
        {
            tracing::warn!(replica = %log.replica, %error, suppressed, "local retention failed");
        }
        if volume.is_tight()
            && let Ok(remove) = log.with_log(|_, local| local.hasten_deletions())
        {
            remove();
        }
        let mut status = log.status.lock();
        status.local_bytes = Some(local_bytes);
        status.next_offload_ms = now.now_ms + self.settings.round_ms;
    }
}
