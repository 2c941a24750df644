//! Finds the intact prefix of a log that no broker has open, and cuts the log to it.

use super::bounds::Bounds;
use super::files::Leftovers;
use super::integrity::raised_offset;
use super::parts::{EpochFile, Offsets};
use super::swap::finish_swaps;
use super::{Log, Recovery};
use crate::disk::{DiskFile, read_full_at, write_all_at};
use crate::error::{DiskError, IoContext, OpenError, is_media_error};
use crate::log_dir::LogDir;
use crate::names;
use crate::segment::scan::{BatchScan, ScanStep};
use crate::segment::{Segment, SegmentDir, remove_if_exists};
use ottla_types::{LeaderEpoch, Offset, TopicPartition};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

/// A read error costs the copy of a damaged segment this many bytes.
const COPY_BYTES: usize = 64 << 10;

/// The batches of a log up to its first defect. A missing beginning only raises the start offset.
#[derive(Debug)]
pub(crate) struct IntactPrefix {
    log: Log,
    left: Leftovers,
    /// The index of the segment in which the prefix ends, and the position in it.
    cut: (usize, u64),
    pub offsets: Range<Offset>,
    pub last_epoch: Option<LeaderEpoch>,
    pub damage: Option<String>,
}

impl IntactPrefix {
    /// Reads the log in `dir` up to its first defect, and changes nothing.
    pub fn find(log_dir: &Arc<LogDir>, dir: &Path, partition: &TopicPartition) -> Result<Self, DiskError> {
        let mut log = Log::empty(Arc::clone(log_dir), dir.to_owned(), partition.clone(), Arc::default());
        let left = log.register_files(&log_dir.disk().list(dir).during("list", dir)?);
        let recorded = log.recorded_start(log_dir.log_start(partition).unwrap_or(0));
        let start = recorded.max(log.segments.first().map_or(0, |first| first.base_offset));
        log.offsets = Offsets::new(start, start);
        log.epochs = EpochFile::load(log.segment_dir())?;
        let mut prefix =
            Self { log, left, cut: (0, 0), offsets: start..start, last_epoch: None, damage: None };
        match prefix.walk(recorded) {
            Ok(()) => {}
            Err(OpenError::Disk(error)) if !is_media_error(&error.source) => return Err(error),
            Err(damage) => prefix.damage = Some(damage.to_string()),
        }
        Ok(prefix)
    }

    fn walk(&mut self, recorded_start: Offset) -> Result<(), OpenError> {
        if self.log.segments.is_empty() {
            return Err(self.log.no_segments());
        }
        for index in self.log.segments.indexes_from(self.offsets.start) {
            self.walk_segment(index)?;
            if index + 1 < self.log.segments.len() {
                self.log.check_boundary(index, &self.left)?;
            }
            self.log.segments[index].release();
        }
        let log = &self.log;
        let recovery_point = log.log_dir.recovery_point(&log.partition).unwrap_or(0);
        let recovery = Recovery { recovery_point, trust_written: true, clean: true, ..Recovery::default() };
        log.check_last_segment()?;
        log.check_end(self.offsets.end, log.expected_end(recovery))?;
        log.check_first_segment(recorded_start, &self.left)
    }

    fn walk_segment(&mut self, index: usize) -> Result<(), OpenError> {
        let limit = self.log.segments.get(index + 1).map_or(Offset::MAX, |next| next.base_offset);
        let recovery_point = self.log.log_dir.recovery_point(&self.log.partition).unwrap_or(0);
        let (dir, segment) = self.log.segment(index);
        let path = dir.file(segment.base_offset, names::LOG);
        (self.cut, self.offsets.end) = ((index, 0), self.offsets.end.max(segment.base_offset));
        let file = segment.file(dir)?;
        let mut scan = BatchScan::new(&*file, 0, segment.size_bytes, segment.base_offset);
        // No checksum covers the offset and the epoch of a batch, so only its successor can confirm a jump.
        let mut before_jump = None;
        let (position, reason) = loop {
            match scan.step_checked().during("read", &path)? {
                ScanStep::End => return Ok(()),
                ScanStep::Invalid { position, reason } => break (position, reason),
                ScanStep::Batch { position, header } if header.next_offset() > limit => {
                    break (position, format!("offset {} belongs to a later segment", header.last_offset()));
                }
                ScanStep::Batch { position, header } => {
                    let is_last = limit == Offset::MAX && scan.position() == segment.size_bytes;
                    if is_last && let Some(reason) = raised_offset(&header, self.offsets.end, recovery_point)
                    {
                        return Err(OpenError::Corrupt { path, position, reason });
                    }
                    let epoch = LeaderEpoch(header.leader_epoch);
                    let jumps = header.base_offset > self.offsets.end || self.last_epoch != Some(epoch);
                    before_jump = jumps.then_some((self.cut.1, self.offsets.end, self.last_epoch));
                    self.offsets.end = self.offsets.end.max(header.next_offset());
                    (self.cut.1, self.last_epoch) = (scan.position(), Some(epoch));
                }
            }
        };
        let alone = BatchScan::new(&*file, position, segment.size_bytes, segment.base_offset).step_checked();
        if let (Some(before), Ok(ScanStep::Batch { .. })) = (before_jump, alone) {
            (self.cut.1, self.offsets.end, self.last_epoch) = before;
        }
        Err(OpenError::Corrupt { path, position, reason })
    }

    pub fn total_bytes(&self) -> u64 {
        self.log.size_bytes()
    }

    /// The size of the segments and parts of segments that follow the prefix.
    pub fn rest_bytes(&self) -> u64 {
        self.log.segments.iter().skip(self.cut.0).map(|segment| segment.size_bytes).sum::<u64>() - self.cut.1
    }

    /// Completes an interrupted compaction, which would otherwise look like missing segments.
    pub fn prepare(log_dir: &LogDir, dir: &Path) -> Result<(), OpenError> {
        finish_swaps(SegmentDir::new(log_dir.disk(), dir)).map(drop)
    }

    /// Moves everything after the prefix into `aside`, and removes the evidence that the log was longer. After a
    /// crash, the same prefix is found again.
    pub fn cut(mut self, aside: &Path) -> Result<(), DiskError> {
        let (log_dir, partition) = (Arc::clone(&self.log.log_dir), self.log.partition.clone());
        let (disk, end) = (log_dir.disk(), self.offsets.end);
        // Until the last step, this makes both a broker and another attempt find the log damaged.
        log_dir.set_recovery_point(&partition, Offset::MAX)?;
        if self.log.segments.is_empty() {
            let segment = Segment::create(self.log.segment_dir(), end, 0)?;
            self.log.segments.push(segment);
        }
        disk.create_dir_all(aside).during("create", aside)?;
        disk.sync_dir(log_dir.path()).during("sync", log_dir.path())?;
        self.set_rest_aside(aside)?;
        let log = &mut self.log;
        log.retain_snapshots(|offset| offset <= end);
        log.remove_epochs_file()?;
        log.remove_files(&self.left.obsolete)?;
        log.remove_files(&self.left.evidence)?;
        let active = log.segments.active().base_offset;
        log.set_bounds(Bounds { start: self.offsets.start, active, last_gap: log.bounds.last_gap })?;
        disk.sync_dir(&log.dir).during("sync", &log.dir)?;
        log_dir.lower_cleaned_to(&partition, 0)?;
        log_dir.lower_recovery_point(&partition, 0)
    }

    fn set_rest_aside(&mut self, aside: &Path) -> Result<(), DiskError> {
        let (disk, (index, position)) = (Arc::clone(self.log.log_dir.disk()), self.cut);
        while let Some(later) = self.log.segments.pop_after(index) {
            for name in later.suffixes_log_last().map(|suffix| names::segment_file(later.base_offset, suffix))
            {
                let path = self.log.dir.join(&name);
                disk.rename(&path, &aside.join(name)).during("rename", &path)?;
            }
        }
        let (dir, segment) = self.log.segment(index);
        let (path, file) = (dir.file(segment.base_offset, names::LOG), segment.file(dir)?);
        if position < segment.size_bytes {
            let rest = aside.join(names::segment_file(segment.base_offset, names::LOG));
            let copied = disk.create(&rest).and_then(|to| copy(&*file, position..segment.size_bytes, &*to));
            copied.inspect_err(|_| _ = disk.remove_file(&rest)).during("write", &rest)?;
        }
        disk.sync_dir(aside).during("sync", aside)?;
        for suffix in [names::INDEX, names::TIME_INDEX] {
            remove_if_exists(&*disk, &dir.file(segment.base_offset, suffix))?;
        }
        file.set_len(position).and_then(|()| file.sync_data()).during("truncate", &path)
    }
}

/// Copies and syncs a range of a file, with zeros in place of what the device cannot read.
fn copy(from: &dyn DiskFile, range: Range<u64>, to: &dyn DiskFile) -> io::Result<()> {
    for position in range.clone().step_by(COPY_BYTES) {
        let mut chunk = vec![0; (range.end - position).min(COPY_BYTES as u64) as usize];
        match read_full_at(from, &mut chunk, position) {
            Err(error) if !is_media_error(&error) => return Err(error),
            _ => write_all_at(to, &chunk, position - range.start)?,
        }
    }
    to.sync_data()
}
