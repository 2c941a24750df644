//! The part of a tiered log that precedes its segments, and is only in the bucket.
//!
//! Everywhere else in this crate, the start of a log is its *local* start offset. A tiered log adds an earlier log
//! start offset, and keeps the leader epochs from there on. Like the [bounds](super::bounds), that offset is recorded
//! in the name of an empty file. It is raised before the local start and lowered after it, so that a crash never makes
//! the log claim records that were not uploaded.

use super::Log;
use super::parts::ProducerSnapshots;
use crate::error::{DiskError, IoContext, LogError};
use crate::names;
use crate::producer_state::ProducerStates;
use crate::segment::remove_if_exists;
use crate::stored;
use ottla_types::{LeaderEpoch, Offset, TimestampMs};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Remote {
    tier_id: u64,
    /// The offset in the name of the file, which the directory's checkpoint can exceed after a power loss.
    recorded_start: Offset,
    pub start: Offset,
    /// A further offset in the name of a file that 0.5.0 wrote, or 0. It has no meaning, and the next name lacks it.
    suffix: Offset,
    /// The bucket is known to have the records below this offset. It is not stored.
    tiered_end: Offset,
    /// See [`Log::mark_tier_ended`]. It is not stored.
    has_ended: bool,
}

impl Remote {
    pub fn parse(name: &str) -> Option<Self> {
        let parse_offset = |text: &str| text.parse::<Offset>().ok().filter(|offset| *offset >= 0);
        let mut fields = name.strip_prefix(names::TIER)?.split('.');
        let tier_id = fields.next()?.parse().ok()?;
        let start = parse_offset(fields.next()?)?;
        let suffix = fields.next().map_or(Some(0), parse_offset)?;
        let remote = Self { tier_id, recorded_start: start, start, suffix, tiered_end: 0, has_ended: false };
        (remote.file_name() == name).then_some(remote)
    }

    pub fn file_name(self) -> String {
        let name = format!("{}{}.{}", names::TIER, self.tier_id, self.recorded_start);
        if self.suffix == 0 { name } else { format!("{name}.{}", self.suffix) }
    }
}

/// All that a log needs to continue at an offset without having the earlier records.
#[derive(Debug, Clone)]
pub struct RemoteBase {
    pub tier_id: u64,
    pub log_start_offset: Offset,
    pub local_start_offset: Offset,
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    pub producers: ProducerStates,
}

impl Log {
    /// The first offset in either tier.
    #[must_use]
    pub fn log_start_offset(&self) -> Offset {
        self.remote.as_ref().map_or(self.offsets.start(), |remote| remote.start.min(self.offsets.start()))
    }

    /// The first offset that [`Self::read`] can return.
    #[must_use]
    pub fn local_start_offset(&self) -> Offset {
        self.offsets.start()
    }

    /// True if some records are only in the bucket.
    #[must_use]
    pub fn has_remote_records(&self) -> bool {
        self.log_start_offset() < self.offsets.start()
    }

    /// Identifies the folder in the bucket to which the log is attached.
    #[must_use]
    pub fn tier_id(&self) -> Option<u64> {
        self.remote.as_ref().map(|remote| remote.tier_id)
    }

    /// The first offset that is not known to be in the bucket.
    #[must_use]
    pub fn tiered_end_offset(&self) -> Offset {
        self.remote.as_ref().map_or(0, |remote| remote.tiered_end).max(self.offsets.start())
    }

    /// Allows [`Self::offload`] to delete the segments below `offset`.
    pub fn set_tiered_end_offset(&mut self, offset: Offset) {
        if let Some(remote) = &mut self.remote {
            remote.tiered_end = offset.min(self.offsets.end());
        }
    }

    /// Records that the bucket has the records from `log_start_offset` up to the local ones.
    pub fn attach_tier(&mut self, tier_id: u64, log_start_offset: Offset) -> Result<(), LogError> {
        self.check_online()?;
        let attached = self.record_tier(tier_id, log_start_offset.min(self.offsets.start()));
        Ok(self.report_disk_error(attached)?)
    }

    /// Notes that the bucket has given up its records. Unlike [`Self::detach_tier`], this keeps the stored log start
    /// offset, which shows that the log lacks them. The mark is not stored, so the caller repeats it after a restart.
    pub fn mark_tier_ended(&mut self) {
        if let Some(remote) = &mut self.remote {
            remote.has_ended = true;
            remote.tiered_end = 0;
        }
    }

    /// True if the first records are in neither tier.
    #[must_use]
    pub fn is_short(&self) -> bool {
        self.remote.as_ref().is_some_and(|remote| remote.has_ended) && self.has_remote_records()
    }

    /// Gives up the records that are only in the bucket.
    pub fn detach_tier(&mut self) -> Result<(), LogError> {
        let Some(remote) = &self.remote else { return Ok(()) };
        self.check_online()?;
        let removed = remove_if_exists(&**self.log_dir.disk(), &self.dir.join(remote.file_name()));
        self.report_disk_error(removed)?;
        self.remote = None;
        self.epochs.truncate_from_start(self.offsets.start());
        Ok(())
    }

    /// Discards the local records, and continues where `base` ends.
    pub fn restart_from(&mut self, base: RemoteBase, now: TimestampMs) -> Result<(), LogError> {
        assert!(base.log_start_offset <= base.local_start_offset, "the base starts after its end");
        self.check_online()?;
        let recorded = self.record_tier(base.tier_id, base.log_start_offset);
        self.report_disk_error(recorded)?;
        // The snapshot comes first, so that no crash leaves the log at its new start without its producers.
        self.retain_snapshots(|offset| offset != base.local_start_offset);
        let written =
            ProducerSnapshots::starting_at(self.segment_dir(), base.local_start_offset, &base.producers);
        let snapshots = self.report_disk_error(written)?;
        let restarted = self.restart_at(base.local_start_offset, now);
        self.report_disk_error(restarted)?;
        self.set_tiered_end_offset(base.local_start_offset);
        self.add_remote_epochs(&base.epochs);
        self.replace_producers(base.producers);
        self.snapshots = snapshots;
        self.debug_check();
        Ok(())
    }

    /// Renames the emptied segment if [`Self::restart_from`] has crashed just before that. Recovery would otherwise
    /// discard the snapshot, because it lies beyond the end.
    pub(super) fn finish_remote_restart(&mut self, now: TimestampMs) -> Result<(), DiskError> {
        let start = self.offsets.start();
        let is_emptied = self.segments.len() == 1 && self.segments[0].size_bytes == 0;
        let has_base = self.remote.is_some() && self.snapshots.latest_offset() == Some(start);
        if is_emptied && has_base && self.segments[0].base_offset < start {
            self.reuse_last_segment(start, now)?;
        }
        Ok(())
    }

    /// Completes the leader epochs with those of the remote records, which no recovery can read from the segments.
    pub fn add_remote_epochs(&mut self, epochs: &[(LeaderEpoch, Offset)]) {
        let known_from =
            self.epochs().first().map_or(Offset::MAX, |(_, start)| *start).min(self.offsets.start());
        let unknown = epochs.partition_point(|(_, start)| *start < known_from);
        if unknown > 0 && known_from > self.log_start_offset() {
            self.epochs.prepend(&epochs[..unknown]);
            self.epochs.truncate_from_start(self.log_start_offset());
            self.save_epochs_if_dirty();
        }
    }

    /// Gives the still empty copy of a log the producers whose batches are only in the bucket.
    pub(crate) fn inherit_remote_producers(&mut self, original: &Self) -> Result<(), LogError> {
        let start = original.offsets.start();
        if !original.has_remote_records() || self.offsets.end() != start || self.size_bytes() > 0 {
            return Ok(());
        }
        let Some((_, producers)) =
            original.snapshots.load(original.segment_dir(), start)?.filter(|(at, _)| *at == start)
        else {
            return Ok(());
        };
        self.retain_snapshots(|_| false);
        self.replace_producers(producers);
        let written = self.take_snapshot();
        Ok(self.report_disk_error(written)?)
    }

    /// Gives the copy of a log in another directory the remote part of its original.
    pub(crate) fn inherit_remote(&mut self, original: &Self) -> Result<(), LogError> {
        let Some(tier_id) = original.tier_id() else { return self.detach_tier() };
        self.attach_tier(tier_id, original.log_start_offset())?;
        self.set_tiered_end_offset(original.tiered_end_offset());
        if original.is_short() {
            self.mark_tier_ended();
        }
        self.add_remote_epochs(original.epochs());
        let synced = self.log_dir.disk().sync_dir(&self.dir).during("sync", &self.dir);
        Ok(self.report_disk_error(synced)?)
    }

    /// Must precede each rise of the local start that deletes records from both tiers.
    pub(super) fn raise_remote_start(&mut self, offset: Offset) -> Result<(), DiskError> {
        let Some(remote) = self.remote.as_ref().filter(|remote| offset > remote.start) else { return Ok(()) };
        let raised = self.record_tier(remote.tier_id, offset);
        self.report_disk_error(raised)
    }

    /// Must follow each truncation, before the log is appended to again.
    pub(super) fn limit_remote(&mut self) -> Result<(), DiskError> {
        let Some(remote) = &mut self.remote else { return Ok(()) };
        remote.tiered_end = remote.tiered_end.min(self.offsets.end());
        if remote.start <= self.offsets.start() {
            return Ok(());
        }
        let tier_id = remote.tier_id;
        let lowered = self.record_tier(tier_id, self.offsets.start());
        let synced = lowered.and_then(|()| self.log_dir.disk().sync_dir(&self.dir).during("sync", &self.dir));
        // With the old offset in its record, the log would lose its new records at the next start.
        synced.inspect_err(|error| self.mark_corrupt(error))
    }

    fn record_tier(&mut self, tier_id: u64, start: Offset) -> Result<(), DiskError> {
        if start < self.log_start_offset() {
            self.bounds.durable_start = self.bounds.durable_start.min(start);
            self.log_dir.lower_log_start(&self.partition, start)?;
        }
        let same_tier = self.remote.as_ref().filter(|remote| remote.tier_id == tier_id);
        let remote = Remote {
            tier_id,
            recorded_start: start,
            start,
            suffix: 0,
            tiered_end: same_tier.map_or(0, |old| old.tiered_end),
            has_ended: same_tier.is_some_and(|old| old.has_ended),
        };
        self.replace_remote(remote)
    }

    fn replace_remote(&mut self, remote: Remote) -> Result<(), DiskError> {
        let disk = self.log_dir.disk();
        let path = self.dir.join(remote.file_name());
        match self.remote.as_ref().map(|old| self.dir.join(old.file_name())) {
            Some(old) if old == path => {}
            Some(old) if stored::exists(&**disk, &old)? => disk.rename(&old, &path).during("rename", &old)?,
            _ => drop(disk.create(&path).during("create", &path)?),
        }
        self.remote = Some(Box::new(remote));
        self.sync.record_dir_change();
        Ok(())
    }
}
