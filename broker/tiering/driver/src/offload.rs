//! Applies local retention to one replica.
//!
//! A deletion takes two visits of the supervisor. Between them, a job [confirms](ottla_bucket::presence) that the bucket
//! still has the records. Without that confirmation they stay, even on a full volume.

use super::remote_log::RemoteLog;
use super::volumes::Volume;
use super::{Failure, Tier};
use ottla_bucket::TierError;
use ottla_bucket::presence::{self, Missing};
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
            let is_informed = has_current_metadata && state.is_informed(self.broker.clock.now_ms());
            let Ok(mut local) = state.log() else { return };
            let may_offload = is_informed && state.tier.may_offload(&local);
            let due_end = if may_offload { prepared_end.unwrap_or(local.tiered_end_offset()) } else { 0 };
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
        log.status.lock().confirmation = Confirmation::default();
        end_offset
    }

    /// The job between the two visits.
    pub(super) async fn confirm_uploads(&self, log: &RemoteLog) {
        static LIMIT: LogLimit = LogLimit::new();
        let Some(offsets) = log.status.lock().confirmation.wanted.clone() else { return };
        let confirmed = match self.find_missing(log, offsets.clone()).await {
            Ok(missing) => missing.map_or(Ok(()), |missing| Err(missing.damage)),
            Err(error) => {
                if error != TierError::Fenced
                    && let Some(suppressed) = LIMIT.pass()
                {
                    tracing::warn!(replica = %log.replica, %error, suppressed, "keeping records until the bucket confirms them");
                }
                Err(error)
            }
        };
        let now_ms = self.broker.clock.now_ms();
        let mut status = log.status.lock();
        status.confirmation.wanted = None;
        status.confirmation.failure.record(now_ms, &confirmed);
        if confirmed.is_ok() {
            status.confirmation.found_end_offset = Some(offsets.end);
            self.has_work.notify_one();
        } else {
            let retry_ms = now_ms + status.confirmation.failure.pause_ms(now_ms);
            status.next_offload_ms = status.next_offload_ms.min(retry_ms);
        }
    }

    /// Looks for the objects with `offsets`, and has the leader check any that is missing.
    pub(super) async fn find_missing(
        &self,
        log: &RemoteLog,
        offsets: Range<Offset>,
    ) -> Result<Option<Missing>, TierError> {
        let missing = presence::find_missing(self.pages(log), offsets).await?;
        if let Some(missing) = &missing {
            // This fails if the topic was deleted, together with its objects.
            self.suspect(log, missing.last_offset)?;
            tracing::warn!(replica = %log.replica, error = %missing.damage, "keeping records that the bucket lacks");
        }
        Ok(missing)
    }
}
