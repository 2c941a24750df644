//! Applies local retention to one replica.
//!
//! A deletion takes two visits of the supervisor. Between them, a job [confirms](ottla_bucket::confirmation) that the
//! bucket still has the records. Without that confirmation they stay, even on a full volume.

use super::remote_log::RemoteLog;
use super::volumes::Volume;
use super::{Failure, Tier};
use ottla_bucket::TierError;
use ottla_bucket::confirmation::Fate;
use ottla_node::network::LogLimit;
use ottla_storage::{LocalRetention, cache_only};
use ottla_types::{Offset, fail_point};
use std::ops::Range;

/// A larger deletion takes several steps, so that a nearly full volume does not wait for one long confirmation.
const STEP_BYTES: u64 = 1 << 30;

#[derive(Debug, Default)]
pub(super) struct Confirmation {
    /// The offsets that the replica would delete.
    pub wanted: Option<Range<Offset>>,
    /// The bucket has just had the replica's records below this offset. It counts only for the next visit.
    pub found_end_offset: Option<Offset>,
    /// The bucket has lacked this record, so a confirmation that includes it asks for it first.
    pub missing_offset: Option<Offset>,
    pub failure: Failure,
}

impl Tier {
    /// `confirmed_end` is the result of the last confirmation, if that has ended since the last visit. Blocks.
    pub(super) fn offload(
        &self,
        log: &RemoteLog,
        mut retention: LocalRetention,
        volume: &Volume,
        confirmed_end: Option<Offset>,
    ) {
        static LIMIT: LogLimit = LogLimit::new();
        let now = self.broker.clock.now();
        if let Some(spared_bytes) = volume.spared_bytes(self.settings.object_bytes) {
            let Ok(is_full) = log.with_log(|_, local| local.log_dir().is_full()) else { return };
            retention.max_bytes =
                Some(if is_full { 0 } else { retention.max_bytes.unwrap_or(u64::MAX).min(spared_bytes) });
        }
        let makes_room = volume.is_tight() || retention.surplus_end_offset > 0;
        // The deletion meets an error of the log again. It goes on without the sync, because it may free a full disk.
        let prepare = || log.with_log(|_, local| local.prepare_offload(retention, STEP_BYTES, now.wall_ms));
        let prepared = cache_only::retry(prepare).ok().and_then(Result::ok);
        let prepared_end = prepared.as_ref().map(|prepared| prepared.end_offset);
        if let Some(snapshot) = prepared.and_then(|prepared| prepared.snapshot)
            && let Err(error) = snapshot.sync()
            && let Some(suppressed) = LIMIT.pass()
        {
            tracing::warn!(replica = %log.replica, %error, suppressed, "cannot sync a producer snapshot");
        }
        let has_current_metadata = self.has_current_metadata();
        let (offloaded, earlier_bytes, local_bytes) = {
            // The hold is checked under the lock of the deletion, so that no comparison can come between them.
            let Ok(mut state) = log.lock() else { return };
            if makes_room && !state.tier.hold.ask_for_room() {
                return;
            }
            let Ok(mut local) = state.log() else { return };
            // Without current metadata, the limits may have been raised, or the tiering may have ended.
            let due_end =
                if has_current_metadata { prepared_end.unwrap_or(local.tiered_end_offset()) } else { 0 };
            let due = local.local_start_offset()..due_end;
            fail_point!("tier-offloads-before-upload", let confirmed_end = Some(Offset::MAX));
            let end_offset = self.deletable_end(log, due, confirmed_end);
            let earlier_bytes = local.size_bytes();
            (local.offload(retention, end_offset, now.wall_ms), earlier_bytes, local.size_bytes())
        };
        if let Err(error) = offloaded
            && let Some(suppressed) = LIMIT.pass()
        {
            tracing::warn!(replica = %log.replica, %error, suppressed, "local retention failed");
        }
        if makes_room && let Ok(remove) = log.with_log(|_, local| local.hasten_deletions()) {
            remove();
        }
        let mut status = log.status.lock();
        status.local_bytes = Some(local_bytes);
        let may_have_more = earlier_bytes.saturating_sub(local_bytes) >= STEP_BYTES;
        status.next_offload_ms = now.now_ms + if may_have_more { 0 } else { self.settings.round_ms };
    }

    /// The end of the `due` offsets that may be deleted now, or 0. Asks for a confirmation if they need one.
    fn deletable_end(&self, log: &RemoteLog, due: Range<Offset>, confirmed_end: Option<Offset>) -> Offset {
        let end_offset = if due.is_empty() {
            // Segments can remain whose records were deleted from both tiers.
            due.end
        } else if !self.has_passed_check() {
            0
        } else if let Some(confirmed_end) = confirmed_end {
            confirmed_end.min(due.end)
        } else {
            log.status.lock().confirmation.wanted = Some(due);
            return 0;
        };
        let confirmation = &mut log.status.lock().confirmation;
        *confirmation =
            Confirmation { missing_offset: confirmation.missing_offset, ..Confirmation::default() };
        end_offset
    }

    /// The job between the two visits.
    pub(super) async fn confirm_uploads(&self, log: &RemoteLog) {
        static LIMIT: LogLimit = LogLimit::new();
        let (offsets, missing_offset) = {
            let confirmation = &log.status.lock().confirmation;
            let Some(offsets) = confirmation.wanted.clone() else { return };
            let missing_offset = confirmation.missing_offset.filter(|offset| offsets.contains(offset));
            (offsets, missing_offset)
        };
        let fate = match self.fate_of(log, missing_offset.map_or(0..0, |offset| offset..offset + 1)).await {
            Fate::Delete => self.fate_of(log, offsets.clone()).await,
            unchanged => unchanged,
        };
        let now_ms = self.broker.clock.now_ms();
        let mut status = log.status.lock();
        status.confirmation.wanted = None;
        let result = match fate {
            Fate::Delete => {
                status.confirmation.found_end_offset = Some(offsets.end);
                self.has_work.notify_one();
                Ok(())
            }
            Fate::Keep(missing) => {
                status.confirmation.missing_offset = Some(missing.last_offset.min(offsets.end - 1));
                Err(TierError::Damaged(format!(
                    "{}; this replica keeps its records from offset {} on",
                    missing.damage, offsets.start
                )))
            }
            Fate::Wait(error) => {
                if error != TierError::Fenced
                    && let Some(suppressed) = LIMIT.pass()
                {
                    tracing::warn!(replica = %log.replica, %error, suppressed, "keeping records until the bucket confirms them");
                }
                Err(error)
            }
        };
        status.confirmation.failure.record(now_ms, &result);
        if result.is_err() {
            let retry_ms = now_ms + status.confirmation.failure.pause_ms(now_ms);
            status.next_offload_ms = status.next_offload_ms.min(retry_ms);
        }
    }
}
