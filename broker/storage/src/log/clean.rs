//! The steps of compaction that run under the log's lock: planning a pass and swapping in its output.

use super::Log;
use super::cleanable::{CleanableInputs, InactiveSegment, LogToClean};
use crate::config::LogConfig;
use crate::disk::{DirEntry, Disk};
use crate::error::{CleanError, DiskError, IoContext, LogError, OpenError};
use crate::names;
use crate::producer_state::LastBatch;
use crate::segment::index::AbortedEntry;
use crate::segment::index_file::IndexFile;
use crate::segment::scan::{BatchScan, ScanStep};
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
    pub(crate) producers: BTreeMap<ProducerId, LastBatch>,
    /// Aborted transactions whose markers are in `sources`.
    pub(crate) aborted: Vec<AbortedEntry>,
    truncations: u64,
}

impl Log {
    /// Computes the cleanable range of the log and how dirty it is.
    pub fn log_to_clean(&mut self, high_watermark: Offset, now: TimestampMs) -> Result<LogToClean, LogError> {
        self.check_online()?;
        let cleaned_to = self.log_dir.cleaned_to(&self.partition);
        let sealed = self.inactive_segments(cleaned_to.unwrap_or(0))?;
        Ok(LogToClean::of(&CleanableInputs {
            sealed: &sealed,
            active_offset: self.active().base_offset,
            log_end_offset: self.log_end_offset,
            log_start_offset: self.log_start_offset,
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
        let mut sources = Vec::new();
        let mut aborted = Vec::new();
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
                index_bytes: segment.offsets.len_bytes().max(segment.times.len_bytes()),
                modified_ms: segment.modified_ms,
            });
            if segment.aborted.exists() {
                let entries = segment.with_aborted(dir, IndexFile::all);
                aborted.extend(self.report_disk_error(entries)?);
            }
        }
        Ok(Some(CleanPlan {
            disk: Arc::clone(self.log_dir.disk()),
            dir: self.dir.clone(),
            config: Arc::clone(&self.config),
            cleanable,
            sources,
            producers: self.producers.last_batches().collect(),
            aborted,
            truncations: self.truncations,
        }))
    }

    /// Replaces `group` with a segment whose `.cleaned` files are already synced. The caller must sync the
    /// directory afterwards. After a crash, recovery either completes the swap or discards the new segment.
    pub(crate) fn replace_segments(
        &mut self,
        plan: &CleanPlan,
        group: &[SourceSegment],
        cleaned: Segment,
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
        let Some(at) = at.filter(|_| plan.truncations == self.truncations) else {
            return Err(CleanError::Changed);
        };
        let exists: Vec<&str> = cleaned.suffixes().collect();
        for suffix in names::SEGMENT_SUFFIXES.into_iter().filter(|suffix| exists.contains(suffix)) {
            self.change_suffix(base_offset, suffix, names::CLEANED, names::SWAP)?;
        }
        let replaced: Vec<Segment> = self.segments.splice(at..at + group.len(), [cleaned]).collect();
        self.forget_hints();
        self.dir_changes += 1;
        if let Err(error) = self.finish_replacing(&replaced, (base_offset, &exists), now) {
            // The swap is half done, and only recovery can complete it.
            self.corrupt.get_or_init(|| error.to_string());
            return Err(error.into());
        }
        Ok(())
    }

    /// Deletes the replaced segments, newest first, and gives the `.swap` files their final names.
    fn finish_replacing(
        &mut self,
        replaced: &[Segment],
        (base_offset, exists): (Offset, &[&str]),
        now: TimestampMs,
    ) -> Result<(), DiskError> {
        for segment in replaced.iter().rev() {
            self.delete_segment_later(segment, now)?;
        }
        for suffix in names::SEGMENT_SUFFIXES.into_iter().filter(|suffix| exists.contains(suffix)) {
            self.change_suffix(base_offset, suffix, names::SWAP, "")?;
        }
        Ok(())
    }

    fn change_suffix(
        &self,
        base_offset: Offset,
        suffix: &str,
        from: &'static str,
        to: &'static str,
    ) -> Result<(), DiskError> {
        let dir = self.segment_dir();
        let path = SegmentDir { extra_suffix: from, ..dir }.file(base_offset, suffix);
        let renamed = SegmentDir { extra_suffix: to, ..dir }.file(base_offset, suffix);
        dir.disk.rename(&path, &renamed).during("rename", &path)
    }

    /// Writes `offset` to the cleaner checkpoint at the end of a pass.
    pub(crate) fn cleaned_to(&mut self, plan: &CleanPlan, offset: Offset) -> Result<(), CleanError> {
        self.check_online()?;
        if plan.truncations != self.truncations {
            return Err(CleanError::Changed);
        }
        self.log_dir.set_cleaned_to(&self.partition, offset)?;
        Ok(())
    }

    /// Separates real failures from races: a concurrent truncation looks like corruption, and a concurrent
    /// deletion like a missing file. Running out of space for a copy does not mark the log directory full.
    pub(crate) fn classify_clean_error(&self, plan: &CleanPlan, error: CleanError) -> CleanError {
        match error {
            CleanError::Corrupt { .. } if plan.truncations != self.truncations => CleanError::Changed,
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

    /// Completes interrupted swaps, removes incomplete cleaner output, and returns the resulting directory
    /// listing.
    pub(super) fn finish_swaps(&self) -> Result<Vec<DirEntry>, OpenError> {
        let disk = &**self.log_dir.disk();
        let entries = disk.list(&self.dir).during("list", &self.dir)?;
        let is_cleaner_output = |name: &str| {
            [names::CLEANED, names::SWAP].iter().any(|extra_suffix| name.ends_with(extra_suffix))
        };
        if !entries.iter().any(|entry| is_cleaner_output(&entry.name)) {
            return Ok(entries);
        }
        let names: Vec<String> = entries.into_iter().map(|entry| entry.name).collect();
        let with_suffix =
            |extra_suffix: &'static str| names.iter().filter(move |name| name.ends_with(extra_suffix));
        for name in with_suffix(names::CLEANED) {
            remove(disk, &self.dir.join(name))?;
        }
        for name in with_suffix(names::SWAP) {
            let whole =
                name.strip_suffix(names::SWAP).and_then(|name| names::segment_offset(name, names::LOG));
            if let Some(base_offset) = whole {
                self.finish_swap(base_offset, &names)?;
            }
        }
        // Any remaining `.swap` files are indexes of a swap that was never committed.
        let left = disk.list(&self.dir).during("list", &self.dir)?;
        for entry in left.iter().filter(|entry| entry.name.ends_with(names::SWAP)) {
            remove(disk, &self.dir.join(&entry.name))?;
        }
        disk.sync_dir(&self.dir).during("sync", &self.dir)?;
        Ok(disk.list(&self.dir).during("list", &self.dir)?)
    }

    /// Removes the segments that the `.swap` segment at `base_offset` replaces, then renames it. The `.log`
    /// file is handled last in both steps, so the procedure can be repeated after another crash.
    fn finish_swap(&self, base_offset: Offset, names: &[String]) -> Result<(), OpenError> {
        let swap = SegmentDir { extra_suffix: names::SWAP, ..self.segment_dir() };
        let end_offset = self.end_of_swap(swap, base_offset)?;
        tracing::info!(dir = %self.dir.display(), base_offset, end_offset, "a compacted segment takes its place");
        let mut replaced: Vec<Offset> = names
            .iter()
            .filter_map(|name| names::segment_offset(name, names::LOG))
            .filter(|offset| (base_offset..end_offset.max(base_offset + 1)).contains(offset))
            .collect();
        replaced.sort_unstable();
        for offset in replaced.into_iter().rev() {
            for suffix in names::SEGMENT_SUFFIXES {
                remove(swap.disk, &self.segment_dir().file(offset, suffix))?;
            }
        }
        for suffix in names::SEGMENT_SUFFIXES {
            let path = swap.file(base_offset, suffix);
            if swap.disk.exists(&path) {
                self.change_suffix(base_offset, suffix, names::SWAP, "")?;
            }
        }
        Ok(())
    }

    /// The end offset of a `.swap` segment, which is also the end of the range that it replaces.
    fn end_of_swap(&self, swap: SegmentDir<'_>, base_offset: Offset) -> Result<Offset, OpenError> {
        let path = swap.file(base_offset, names::LOG);
        let file = swap.disk.open(&path).during("open", &path)?;
        let size_bytes = file.len().during("look at", &path)?;
        let mut scan = BatchScan::new(&*file, 0, size_bytes, base_offset);
        let mut end_offset = base_offset;
        loop {
            match scan.step().during("read", &path)? {
                ScanStep::Batch { header, .. } => end_offset = header.next_offset(),
                ScanStep::End => return Ok(end_offset),
                // The file was synced before its rename, and its sources may be deleted: it cannot be
                // discarded.
                ScanStep::Invalid { position, reason } => {
                    return Err(OpenError::Corrupt { path, position, reason });
                }
            }
        }
    }
}

fn remove(disk: &dyn Disk, path: &std::path::Path) -> Result<(), DiskError> {
    match disk.remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other.during("remove", path),
    }
}
