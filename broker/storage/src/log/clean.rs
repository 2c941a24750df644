//! The steps of compaction that run under the log's lock: planning a pass and swapping in its output.

use super::Log;
use super::cleanable::{CleanableInputs, InactiveSegment, LogToClean};
use super::swap::change_suffix;
use crate::config::LogConfig;
use crate::disk::Disk;
use crate::error::{CleanError, DiskError, LogError};
use crate::names;
use crate::segment::index::AbortedEntry;
use crate::segment::{Segment, SegmentDir};
use ottla_types::{Offset, ProducerId, TimestampMs};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// An input segment of a cleaning pass.
#[derive(Debug)]
pub(crate) struct SourceSegment {
    pub(crate) path: PathBuf,
    pub(crate) base_offset: Offset,
    pub(crate) end_offset: Offset,
    pub(crate) size_bytes: u64,
    pub(crate) index_bytes: u64,
    pub(crate) modified_ms: TimestampMs,
}

/// The state of the log at the start of a cleaning pass.
#[derive(Debug)]
pub(crate) struct CleanPlan {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) config: Arc<LogConfig>,
    pub(crate) cleanable: LogToClean,
    /// All segments below the first uncleanable offset.
    pub(crate) sources: Vec<SourceSegment>,
    pub(crate) producers: BTreeMap<ProducerId, [Offset; 2]>,
    truncations: u64,
}

impl Log {
    /// The offset below which the cleaner has compacted this replica, or 0.
    #[must_use]
    pub fn cleaned_offset(&self) -> Offset {
        self.log_dir.cleaned_to(&self.partition).unwrap_or(0)
    }

    /// No record from this offset on has replaced an earlier one, or will do so in a pass that has begun.
    #[must_use]
    pub fn compacted_end(&self) -> Offset {
        self.cleaned_offset().max(self.purged_offset).max(self.planned_end)
    }

    /// How often the cleaner has replaced segments since the log was opened.
    #[must_use]
    pub const fn swaps(&self) -> u64 {
        self.swaps
    }

    /// Computes the cleanable range of the log and how dirty it is.
    pub fn log_to_clean(&mut self, high_watermark: Offset, now: TimestampMs) -> Result<LogToClean, LogError> {
        self.check_online()?;
        let cleaned_to = self.log_dir.cleaned_to(&self.partition);
        let sealed = self.inactive_segments(cleaned_to.unwrap_or(0))?;
        Ok(LogToClean::of(&CleanableInputs {
            sealed: &sealed,
            active_offset: self.segments.active().base_offset,
            log_end_offset: self.offsets.end(),
            log_start_offset: self.offsets.start(),
            cleaned_to,
            last_stable_offset: self.last_stable_offset(high_watermark),
            min_lag_ms: self.config.min_compaction_lag_ms,
            max_lag_ms: self.config.max_compaction_lag_ms,
            now,
        }))
    }

    /// Describes the inactive segments. Timestamps cost I/O, so they are read only for dirty segments and
    /// only if a compaction lag is configured.
    fn inactive_segments(&mut self, first_dirty: Offset) -> Result<Vec<InactiveSegment>, LogError> {
        let interval_bytes = self.config.index_interval_bytes;
        let (has_min, has_max) =
            (self.config.min_compaction_lag_ms > 0, self.config.max_compaction_lag_ms < i64::MAX);
        let mut sealed = Vec::with_capacity(self.segments.len());
        for index in 0..self.segments.len() - 1 {
            let end_offset = self.segment_end(index);
            let is_dirty = end_offset > first_dirty;
            let (dir, segment) = self.segment(index);
            let mut inputs = InactiveSegment {
                base_offset: segment.base_offset,
                end_offset,
                bytes: segment.size_bytes,
                first_timestamp: -1,
                newest_ms: segment.modified_ms,
            };
            if is_dirty && has_max {
                let first = segment.read_first_timestamp(dir);
                inputs.first_timestamp = self.report_disk_error(first)?.unwrap_or(-1);
            }
            let (dir, segment) = self.segment(index);
            if is_dirty && has_min {
                let newest = segment.max_timestamp(dir, interval_bytes);
                let newest = self.report_read_error(newest)?.0;
                inputs.newest_ms = if newest >= 0 { newest } else { inputs.newest_ms };
            }
            sealed.push(inputs);
        }
        Ok(sealed)
    }

    /// Plans a cleaning pass; `None` if nothing is dirty.
    pub(crate) fn clean_plan(
        &mut self,
        high_watermark: Offset,
        now: TimestampMs,
    ) -> Result<Option<CleanPlan>, LogError> {
        let cleanable = self.log_to_clean(high_watermark, now)?;
        if cleanable.dirty_bytes == 0 {
            return Ok(None);
        }
        self.planned_end = cleanable.end_offset;
        let mut sources = Vec::new();
        for index in 0..self.segments.len() - 1 {
            let end_offset = self.segment_end(index);
            if end_offset > cleanable.end_offset {
                break;
            }
            let (dir, segment) = self.segment(index);
            sources.push(SourceSegment {
                path: dir.file(segment.base_offset, names::LOG),
                base_offset: segment.base_offset,
                end_offset,
                size_bytes: segment.size_bytes,
                index_bytes: segment
                    .offsets
                    .len_bytes()
                    .max(segment.times.len_bytes())
                    .max(segment.aborted.len_bytes()),
                modified_ms: segment.modified_ms,
            });
        }
        Ok(Some(CleanPlan {
            disk: Arc::clone(self.log_dir.disk()),
            dir: self.dir.clone(),
            config: Arc::clone(&self.config),
            cleanable,
            sources,
            producers: self.producers.cached_batches().collect(),
            truncations: self.sync.truncations(),
        }))
    }

    /// The aborted transactions that overlap `source`, whose markers may be in later segments. A pass reads them
    /// for one segment at a time, so that its memory does not grow with the log.
    pub(crate) fn aborted_in(&mut self, source: &SourceSegment) -> Result<Vec<AbortedEntry>, LogError> {
        self.check_online()?;
        Ok(self.aborted_entries(source.base_offset..source.end_offset)?)
    }

    /// Replaces `group` with a segment whose `.cleaned` files are already synced. The caller must sync the
    /// directory afterwards. After a crash, recovery either completes the swap or discards the new segment.
    pub(crate) fn replace_segments(
        &mut self,
        plan: &CleanPlan,
        group: &[SourceSegment],
        cleaned: Segment,
        last_removed_marker: Option<Offset>,
        now: TimestampMs,
    ) -> Result<(), CleanError> {
        self.check_online()?;
        let base_offset = cleaned.base_offset;
        let at = self.segments.iter().position(|segment| segment.base_offset == base_offset);
        let is_unchanged = |&(segment, source): &(&Segment, &SourceSegment)| {
            segment.base_offset == source.base_offset && segment.size_bytes == source.size_bytes
        };
        let at = at.filter(|&at| {
            let following = &self.segments[at..self.segments.len() - 1];
            following.len() >= group.len() && following.iter().zip(group).all(|pair| is_unchanged(&pair))
        });
        let Some(at) = at.filter(|_| plan.truncations == self.sync.truncations()) else {
            return Err(CleanError::Changed);
        };
        if let Some(offset) = last_removed_marker {
            // An earlier snapshot may list the transaction as open, and a replay from it would never end it.
            self.snapshots.remove_through(SegmentDir::new(self.log_dir.disk(), &self.dir), offset)?;
        }
        // The cleaned segment reuses the name of the first source.
        self.log_dir.release_from_journal(&self.segment_dir().file(base_offset, names::LOG))?;
        for suffix in cleaned.suffixes_log_last() {
            change_suffix(self.segment_dir(), base_offset, suffix, names::CLEANED, names::SWAP)?;
        }
        let replaced = self.segments.replace(at..at + group.len(), Some(cleaned));
        self.was_compacted = true;
        self.swaps += 1;
        self.positions.clear();
        self.sync.record_dir_change();
        self.debug_check();
        if let Err(error) = self.finish_replacing(&replaced, at, now) {
            // The swap is half done, and only recovery can complete it.
            self.mark_corrupt(&error);
            return Err(error.into());
        }
        Ok(())
    }

    /// Deletes the replaced segments, newest first, and gives the `.swap` files their final names.
    fn finish_replacing(
        &mut self,
        replaced: &[Segment],
        cleaned_index: usize,
        now: TimestampMs,
    ) -> Result<(), DiskError> {
        for segment in replaced.iter().rev() {
            // Recovery finds the replaced segments by their `.log` files, so those must outlast the indexes.
            self.delete_segment_later(segment.base_offset, segment.suffixes_log_last(), now)?;
        }
        let cleaned = &self.segments[cleaned_index];
        for suffix in cleaned.suffixes_log_last() {
            change_suffix(self.segment_dir(), cleaned.base_offset, suffix, names::SWAP, "")?;
        }
        Ok(())
    }

    /// Writes `offset` to the cleaner checkpoint at the end of a pass.
    pub(crate) fn cleaned_to(&mut self, plan: &CleanPlan, offset: Offset) -> Result<(), CleanError> {
        self.check_online()?;
        if plan.truncations != self.sync.truncations() {
            return Err(CleanError::Changed);
        }
        self.log_dir.set_cleaned_to(&self.partition, offset)?;
        Ok(())
    }

    /// Separates real failures from races: a concurrent truncation looks like corruption, and a concurrent
    /// deletion like a missing file. Running out of space for a copy does not mark the log directory full.
    pub(crate) fn classify_clean_error(&mut self, plan: &CleanPlan, error: CleanError) -> CleanError {
        match error {
            CleanError::Corrupt { .. } if plan.truncations != self.sync.truncations() => CleanError::Changed,
            CleanError::Disk(error) if error.source.kind() == io::ErrorKind::NotFound => CleanError::Changed,
            CleanError::Disk(error) => {
                if !error.is_full() {
                    self.handle_disk_error(&error);
                }
                CleanError::Disk(error)
            }
            other => other,
        }
    }
}
