//! Truncates a follower's log. Records that the follower knows as committed are first set aside as a stray log,
//! and stay in place for as long as that fails.

use super::effects::{EffectTarget, warn_on_error};
use super::replica_fetcher::ReplicaFetcher;
use crate::replicas::Partition;
use crate::replicas::following::follower_log;
use ottla_metadata::recovery::Generation;
use ottla_node::network::LogLimit;
use ottla_replication_core::{EpochEnd, Fetcher, FollowerLog, truncation_offset};
use ottla_storage::{Log, LogError, SetAside, StagedStray};
use ottla_types::{LeaderEpoch, Offset, TimestampMs};
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

/// The `FollowerEffect` variants of the same names describe the causes.
#[derive(Debug, Clone, Copy)]
pub(super) enum Truncation {
    To(Offset),
    StartAt(Offset),
    Recopy { log_start_offset: Offset, purged_offset: Offset },
    Refill(Offset),
}

impl Truncation {
    /// The committed offsets that this removes, unless they have expired or are an unfinished copy.
    fn committed(self, log: &Log, high_watermark: Offset) -> Range<Offset> {
        let (start, end) = (log.local_start_offset(), high_watermark.min(log.log_end_offset()));
        match self {
            Self::To(offset) => offset.max(start)..end,
            Self::Recopy { .. } if log.purged_offset() <= log.log_end_offset() => start..end,
            Self::Refill(offset) if lacks_records_from(log, offset) => start..log.log_end_offset(),
            Self::StartAt(_) | Self::Recopy { .. } | Self::Refill(_) => end..end,
        }
    }

    /// Why committed records have to go.
    const fn reason(self) -> &'static str {
        match self {
            Self::Recopy { .. } => "the leader has compacted beyond the end of this log",
            Self::Refill(_) => "this log has missed the end of its tiering",
            Self::To(_) | Self::StartAt(_) => "the leader does not have them",
        }
    }

    fn apply(self, log: &mut Log, now: TimestampMs) -> Result<(), LogError> {
        match self {
            Self::To(offset) => log.truncate_to(offset, now).and_then(|()| log.limit_purged_offset()),
            Self::StartAt(offset) => log.truncate_fully_and_start_at(offset, now),
            Self::Recopy { log_start_offset, purged_offset } => {
                log.truncate_fully_and_start_at(log_start_offset, now)?;
                log.set_purged_offset(purged_offset)
            }
            Self::Refill(_) if !log.is_short() => Ok(()),
            Self::Refill(offset) => {
                if lacks_records_from(log, offset) {
                    log.truncate_fully_and_start_at(offset, now)?;
                }
                log.detach_tier()
            }
        }
    }
}

fn lacks_records_from(log: &Log, leader_start_offset: Offset) -> bool {
    log.is_short() && leader_start_offset < log.local_start_offset()
}

impl ReplicaFetcher {
    pub(super) async fn truncate_to_divergence(&self, target: &EffectTarget, leader_end: EpochEnd) {
        let to = self.with_log(target, |log, _| {
            let (epoch, end_offset) =
                log.end_offset_for_epoch(leader_end.epoch).unwrap_or((LeaderEpoch::NONE, -1));
            truncation_offset(leader_end, EpochEnd { epoch, end_offset }, log.log_end_offset())
        });
        match to {
            Some(to) => self.truncate(target, Truncation::To(to)).await,
            None => self.complete(target, None, Fetcher::handle_log_reset),
        }
    }

    pub(super) async fn truncate(&self, target: &EffectTarget, truncation: Truncation) {
        let reset = self.set_aside_and_truncate(target, truncation).await;
        target.replica.lock().data.wake_all();
        self.complete(target, reset, Fetcher::handle_log_reset);
    }

    async fn set_aside_and_truncate(
        &self,
        target: &EffectTarget,
        truncation: Truncation,
    ) -> Option<FollowerLog> {
        // The stored high watermark can be seconds old, so an unclean leader may lack committed records above it.
        let unclean_epoch = target.replica.lock().unclean_epoch;
        let committed = self.with_log(target, |log, high_watermark| {
            let recovery = Generation::of_leader_epoch(target.leader_epoch).first_leader_epoch();
            let may_be_committed = unclean_epoch == Some(target.leader_epoch)
                || log.latest_epoch().is_some_and(|epoch| Some(epoch) < unclean_epoch || epoch < recovery);
            truncation.committed(log, if may_be_committed { Offset::MAX } else { *high_watermark })
        })?;
        if committed.is_empty() {
            return self.apply_truncation(target, truncation, committed, None);
        }
        let plan = self.with_log(target, |log, _| {
            warn_on_error(&target.replica, log.set_aside_plan(committed.start))
        })??;
        let copied = ottla_runtime::spawn_blocking(move || plan.run()).await.ok()?;
        let copy = warn_on_error(&target.replica, copied)?;
        self.apply_truncation(target, truncation, committed, Some(copy))
    }

    /// Returns `None` if the log still has all its records, because of an error or a new leader epoch.
    fn apply_truncation(
        &self,
        target: &EffectTarget,
        truncation: Truncation,
        committed: Range<Offset>,
        copy: Option<StagedStray>,
    ) -> Option<FollowerLog> {
        let wall_ms = self.context.clock.wall_ms();
        self.with_log(target, |log, high_watermark| {
            static LIMIT: LogLimit = LogLimit::new();
            let (replica, from, bytes) = (&target.replica, log.log_end_offset(), log.size_bytes());
            let outcome = log.truncate_beside(copy, |log| truncation.apply(log, wall_ms));
            let done = self.report_truncation(replica, outcome, committed, truncation.reason());
            let (to, fully) = (log.log_end_offset(), !matches!(truncation, Truncation::To(_)));
            if from != to
                && let Some(suppressed) = LIMIT.pass()
            {
                tracing::info!(target: super::LOG_TARGET, %replica, from, to, fully, suppressed, "truncating to match the leader");
            }
            *high_watermark = (*high_watermark).clamp(log.local_start_offset(), to);
            (done.is_some() || from != to || bytes != log.size_bytes()).then(|| follower_log(log))
        })?
    }

    /// Reports that `offsets` were set aside, if they were. Returns `None` if the truncation failed.
    pub(super) fn report_truncation(
        &self,
        replica: &Partition,
        outcome: SetAside,
        offsets: Range<Offset>,
        reason: &str,
    ) -> Option<()> {
        if let Some(path) = outcome.stray {
            self.context.replicas.records_set_aside.fetch_add(offsets.start.abs_diff(offsets.end), Relaxed);
            let leader = self.leader;
            let path = path.display();
            tracing::error!(target: super::LOG_TARGET, %replica, %leader, ?offsets, reason, %path, "committed records were set aside as a stray log");
        }
        warn_on_error(replica, outcome.truncated)
    }
}
