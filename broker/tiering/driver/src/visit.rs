//! Brings one replica's state of the bucket up to date, applies its local retention, and finds its next job.

use super::Tier;
use super::access::Rights;
use super::leader::Duties;
use super::offload::Confirmation;
use super::remote_log::Status;
use super::supervisor::{Due, Job, Task};
use super::volumes::Volume;
use ottla_backup::moment::Moment;
use ottla_backup::pace::Urgency;
use ottla_backup::rewrite::small_objects;
use ottla_metadata::record::{FolderKind, TopicTier};
use ottla_replication::replicas::remote::{Rebuild, TierState};
use ottla_replication::replicas::topic_settings::TopicSettings;
use ottla_replication::replicas::{Partition, lock_log};
use ottla_storage::{LocalRetention, Log};
use ottla_types::{Offset, fail_point};
use std::sync::Arc;

/// What applies to a replica.
pub(super) struct Visit<'a> {
    pub settings: &'a TopicSettings,
    pub folder: &'a TopicTier,
    /// The published moment, if it covers the topic.
    pub moment: Option<&'a Moment>,
    pub retention: LocalRetention,
}

/// A leader's records that may be uploaded.
#[derive(Clone, Copy)]
struct Ready {
    end_offset: Offset,
    bytes: u64,
    is_volume_tight: bool,
}

impl Tier {
    pub(super) fn visit(
        &self,
        replica: &Arc<Partition>,
        visit: &Visit<'_>,
        volume: &mut Volume,
        due: &mut Due,
    ) -> Option<()> {
        let settings = visit.settings;
        let now_ms = self.broker.clock.now_ms();
        let rights = self.rights();
        let is_reachable = !self.has_failed_check();
        let has_current_metadata = self.has_current_metadata();
        let mut guard = replica.lock_unless_hung()?;
        let state = &mut *guard;
        let mut local = lock_log(&state.log).ok()?;
        let log = self.current_log(replica, state, &local)?;
        let remote_bytes = log.view().map(|view| view.data_bytes());
        let mut status = log.status.lock();

        let local_bytes = local.size_bytes();
        let pending_bytes = local.estimated_bytes_from(local.tiered_end_offset());
        let grown_bytes =
            status.local_bytes.replace(local_bytes).map_or(0, |before| local_bytes.saturating_sub(before));
        if status.has_lost_owner(rights) && !status.is_in_doubt {
            status.is_in_doubt = true;
            status.next_collection_ms = 0;
        }
        // Other logs shrink without the bucket too.
        if settings.is_tiered || settings.log.compact {
            volume.count_growth(grown_bytes);
        }
        let end_offset = local.last_stable_offset(state.high_watermark());
        let bytes = pending_bytes.saturating_sub(local.estimated_bytes_from(end_offset));
        let ready = Ready { end_offset, bytes, is_volume_tight: settings.is_tiered && volume.is_tight() };
        if has_current_metadata {
            state.tier.hold.expire(now_ms);
        }
        state.tier.has_working_bucket = is_reachable && status.failure.0.is_none();
        state.tier.keeps_records = status.confirmation.failure.damage().is_some();
        state.tier.has_damage = status.damage().is_some();
        state.tier.only_reads_bucket = matches!(rights, Rights::ReadOnly(_));
        state.tier.is_backlogged =
            ready.is_volume_tight && settings.uploads && bytes > self.settings.object_bytes;
        protect_moment(replica, visit, &mut state.tier, &mut status, now_ms);
        status.led = self.describe_led(replica, state, &local, &mut status, remote_bytes);

        let has_suspicion = status.suspect_offset.is_some() && rights.owner().is_some();
        let is_round = now_ms >= status.next_round_ms;
        let task = if state.tier.must_resume {
            Some(if !is_reachable && may_lead_alone(visit, &local, &status) {
                Task::ResumeAlone
            } else {
                Task::Resume
            })
        } else if matches!(state.tier.rebuild.as_deref(), Some(Rebuild::Wanted { .. })) {
            Some(Task::PrepareFollower)
        } else if status.led.is_some()
            && local.log_end_offset() > 0
            && (rights.owner().is_some() || !status.is_open)
        {
            let urgency = self.urgency(&state.tier, &local, &status, ready).filter(|_| settings.uploads);
            if !status.has_turn && now_ms >= status.retry_ms && rights.owner().is_some() {
                due.turns.extend(urgency.map(|urgency| (urgency, log.clone())));
            }
            self.duties(visit, &local, &status, ready, urgency).map(Task::Lead)
        } else {
            status.failure.0 = None;
            let has_failed_read = status.unreadable.is_some() || status.refused.is_some();
            (has_suspicion || is_round && has_failed_read).then_some(Task::CheckDamage)
        };
        let may_run = |task: &Task| matches!(task, Task::ResumeAlone) || rights != Rights::Unknown;
        let task = task.filter(|task| now_ms >= status.retry_ms && may_run(task));
        if rights.owner().is_none() {
            status.confirmation = Confirmation::default();
        }
        let confirmed_end = status.confirmation.found_end_offset.take();
        // A confirmation that has failed has set the time of the next attempt.
        let wants_room = (volume.is_tight() || visit.retention.surplus_end_offset > 0)
            && status.confirmation.failure.0.is_none();
        let is_offload_due = now_ms >= status.next_offload_ms || wants_room || confirmed_end.is_some();
        drop(status);
        drop(local);
        drop(guard);
        if is_offload_due && settings.is_tiered && rights.owner().is_some() {
            self.offload(&log, visit.retention, volume, confirmed_end);
        }
        due.jobs.push(Job { log, task: task?, is_round });
        Some(())
    }

    /// Returns `None` if the leader has nothing to do.
    fn duties(
        &self,
        visit: &Visit<'_>,
        local: &Log,
        status: &Status,
        ready: Ready,
        urgency: Option<Urgency>,
    ) -> Option<Duties> {
        let uploads = visit.settings.uploads;
        let is_round = self.broker.clock.now_ms() >= status.next_round_ms;
        let is_urgent =
            ready.is_volume_tight && (local.awaits_upload() || local.log_dir().is_full()) && ready.bytes > 0;
        let is_due = is_urgent
            || is_round && visit.settings.is_tiered && self.is_tail_due(local, status)
            || status.has_turn && urgency != Some(Urgency::Untidy);
        let duties = Duties {
            may_upload: uploads,
            due_offset: if is_due { ready.end_offset } else { 0 },
            cleans: is_round || status.suspect_offset.is_some() && self.rights().owner().is_some(),
            has_turn: status.has_turn,
        };
        let has_work = duties.cleans
            || duties.has_turn
            || status.failure.0.is_some()
            || uploads && (is_urgent || ready.bytes > self.settings.object_bytes);
        has_work.then_some(duties)
    }

    /// True if the records of a tiered topic that do not fill an object should be uploaded too.
    fn is_tail_due(&self, local: &Log, status: &Status) -> bool {
        let waited_ms = status.backlog.waiting_since().map_or(0, |since| self.broker.clock.wall_ms() - since);
        // A follower may have left the ISR with a full disk, which only the upload of all its records can free.
        let frees_follower = status.shrank_at.is_some_and(|offset| local.tiered_end_offset() < offset);
        local.awaits_upload() || frees_follower || waited_ms >= self.settings.upload_interval_ms
    }

    /// Why the backup wants an unfilled object of this leader, if it does.
    fn urgency(&self, tier: &TierState, local: &Log, status: &Status, ready: Ready) -> Option<Urgency> {
        tier.compaction_limit?;
        let uploaded_offset = local.tiered_end_offset().max(status.exhausted_offset);
        let is_marked = (uploaded_offset + 1..=ready.end_offset).contains(&tier.mark.end_offset);
        // The moments may be held back by another partition.
        let limit = self.broker.clock.wall_ms() - 2 * self.settings.backup_interval_ms as i64;
        let waiting_since = status.backlog.waiting_since().filter(|since| *since < limit);
        if uploaded_offset < ready.end_offset && tier.mark.is_awaited {
            Some(Urgency::Awaited)
        } else if is_marked {
            Some(Urgency::Marked)
        } else if let Some(since) = waiting_since.filter(|_| uploaded_offset < ready.end_offset) {
            Some(Urgency::Waiting(since))
        } else {
            small_objects(status.written.as_ref()?, self.settings.object_bytes).map(|_| Urgency::Untidy)
        }
    }
}

/// Keeps compaction and the trimming of the bucket from changing what a restore would return.
fn protect_moment(
    replica: &Partition,
    visit: &Visit<'_>,
    tier: &mut TierState,
    status: &mut Status,
    now_ms: u64,
) {
    status.protected_offset = None;
    let Some(limit) = &mut tier.compaction_limit else { return };
    let cut = visit.moment.map(|moment| moment.cut(replica.id)).unwrap_or_default();
    // A restore does not return a topic that is deleted by then.
    status.protected_offset = (now_ms >= tier.closed_until_ms).then_some(cut.start_offset);
    *limit = if status.is_rewriting { 0 } else { cut.stable_offset() };
    fail_point!("backup-compacts-beyond-its-moment", *limit = Offset::MAX);
}

/// True for a copy that has led or followed since it came from the bucket, and still has that log.
fn may_lead_alone(visit: &Visit<'_>, local: &Log, status: &Status) -> bool {
    visit.folder.kind() == FolderKind::Copy
        && !status.is_filling
        && local.latest_epoch().is_some_and(|epoch| epoch.0 >= visit.folder.restored_epoch)
}
