//! Log recovery. After a process restart only the tail of the active segment is checked. After a reboot the
//! checksum of every batch above the recovery point is verified.
//!
//! An invalid batch is truncated only if it can be a torn write. If valid batches follow it and no sector in
//! between looks unwritten, the data was damaged later, and the log stays offline rather than lose them.

use super::integrity::{overlap, raised_offset};
use super::open::read_error;
use super::parts::Offsets;
use super::{Log, Recovery, RecoveryReport};
use crate::disk::{DiskFile, read_full_at, write_all_at};
use crate::error::{IoContext, OpenError, ReadError};
use crate::names;
use crate::segment::lookup::next_batch;
use crate::segment::scan::{BatchScan, ScanStep, check_crc};
use ottla_records::{BatchHeader, HEADER_BYTES};
use ottla_types::{LeaderEpoch, Offset};
use std::io;

const SECTOR_BYTES: u64 = 512;
/// The distance after an invalid batch that is searched for valid ones.
const SEARCH_BYTES: u64 = 64 << 20;

/// The point at which the valid batches of a segment end prematurely.
struct InvalidTail {
    position: u64,
    /// The offset that follows the last valid batch.
    next_offset: Offset,
    reason: String,
}

impl Log {
    /// Finds the log end offset, truncates a torn tail, and rebuilds producer state and leader epochs.
    pub(super) fn recover(&mut self, recovery: Recovery) -> Result<RecoveryReport, OpenError> {
        let mut report = RecoveryReport::default();
        if !recovery.trust_written {
            self.verify_unsynced(recovery, &mut report)?;
        }
        self.load_active(recovery, &mut report)?;
        self.check_end(self.offsets.end(), recovery.min_end_offset)?;
        if self.offsets.end() == 0 {
            self.remove_epochs_file()?;
        }
        self.epochs.truncate_from_end(self.offsets.end());
        let end = self.offsets.end();
        // Segments below the log start offset are synced too, or their torn ends would cut off later records.
        let recovery_point = recovery.recovery_point.clamp(self.segments[0].base_offset.min(end), end);
        let dirty = &self.segments[self.segments.indexes_from(recovery_point)];
        let dirty_bytes =
            if recovery_point < end { dirty.iter().map(|segment| segment.size_bytes).sum() } else { 0 };
        self.sync.reset(recovery_point, dirty_bytes);
        // After a reboot, snapshots and index entries above the recovery point may describe lost records.
        let limit = if recovery.trust_written { end } else { recovery_point };
        self.recover_txn_indexes(limit).map_err(read_error)?;
        report.walked_bytes = self.load_producers(limit).map_err(read_error)?;
        self.find_first_epochs().map_err(read_error)?;
        self.epochs.truncate_from_start(self.log_start_offset());
        if self.epochs.is_dirty() && self.offsets.end() > 0 {
            match self.save_epochs() {
                // The next append retries the write.
                Err(error) if error.is_full() => {}
                saved => saved?,
            }
        }
        Ok(report)
    }

    /// Verifies every batch above the recovery point.
    fn verify_unsynced(&mut self, recovery: Recovery, report: &mut RecoveryReport) -> Result<(), OpenError> {
        for index in self.segments.indexes_from(recovery.recovery_point) {
            if let Some(bad) = self.verify_segment(index, recovery.recovery_point, report)? {
                self.truncate_torn_tail(index, bad, recovery, report)?;
                break;
            }
        }
        Ok(())
    }

    fn verify_segment(
        &mut self,
        index: usize,
        recovery_point: Offset,
        report: &mut RecoveryReport,
    ) -> Result<Option<InvalidTail>, OpenError> {
        let following = self.segments.get(index + 1).map(|next| next.base_offset);
        let had_io_error = self.log_dir.had_io_error();
        let is_durable_part_deleted = recovery_point <= self.offsets.start();
        let (dir, segment) = self.segment(index);
        let path = dir.file(segment.base_offset, names::LOG);
        let start = if recovery_point <= segment.base_offset {
            0
        } else {
            // Data below the recovery point was durable, so an error here is corruption and not a torn write.
            match segment.end_of_durable(dir, recovery_point) {
                // Retention on a full volume empties the segment, and cannot lower the checkpoint first.
                Err(ReadError::Corrupt { .. }) if is_durable_part_deleted => 0,
                end => end.map_err(read_error)?,
            }
        };
        let file = segment.file(dir)?;
        let mut scan = BatchScan::new(&*file, start, segment.size_bytes, segment.base_offset);
        let mut next_offset = recovery_point.max(segment.base_offset);
        let bad = loop {
            match scan.step_checked().during("read", &path)? {
                ScanStep::End => break None,
                ScanStep::Batch { header, .. } => next_offset = header.next_offset(),
                ScanStep::Invalid { position, reason } => {
                    break Some(InvalidTail { position, next_offset, reason });
                }
            }
        };
        report.verified_bytes += scan.position() - start;
        if had_io_error {
            rewrite(&*file, start, scan.position()).during("rewrite", &path)?;
        }
        match start {
            0 => segment.reset_indexes(dir)?,
            _ => segment.truncate_indexes(dir, start, recovery_point)?,
        }
        let Some(following) = following.filter(|_| bad.is_none()) else { return Ok(bad) };
        if next_offset > following {
            return Err(overlap(path, segment.size_bytes, next_offset));
        }
        if next_offset < following {
            // Uncompacted segments are contiguous, so this one was torn exactly at a batch boundary.
            let reason = format!("offsets {next_offset}..{following} are missing");
            return Ok(Some(InvalidTail { position: segment.size_bytes, next_offset, reason }));
        }
        let interval_bytes = self.config.index_interval_bytes;
        let (dir, segment) = self.segment(index);
        segment.load_tail(dir, interval_bytes)?;
        segment.seal_if_space(dir)?;
        Ok(None)
    }

    /// Checks the tail of the active segment and sets the log end offset from it.
    fn load_active(&mut self, recovery: Recovery, report: &mut RecoveryReport) -> Result<(), OpenError> {
        let interval_bytes = self.config.index_interval_bytes;
        loop {
            let index = self.segments.len() - 1;
            let (dir, segment) = self.segment(index);
            let path = dir.file(segment.base_offset, names::LOG);
            let tail = segment.load_tail(dir, interval_bytes)?;
            let mut bad = tail.bad.map(|(position, reason)| (position, reason, tail.next_offset));
            if bad.is_none()
                && let Some(last) = tail.last.filter(|_| !recovery.clean)
            {
                let file = segment.file(dir)?;
                let checked = check_crc(&*file, last.position, &last.header).during("read", &path)?;
                report.verified_bytes += last.header.total_bytes() as u64;
                if let Some(reason) = checked {
                    // An interrupted write leaves a short batch, never a complete one with a wrong checksum.
                    return Err(OpenError::Corrupt { path, position: last.position, reason });
                }
            }
            // A compacted log can have been truncated into a gap, which leaves its recovery point there.
            if !(self.config.compact || self.was_compacted)
                && let Some((last, previous_end)) = tail.last.zip(tail.previous_end)
                && let Some(reason) = raised_offset(&last.header, previous_end, recovery.recovery_point)
            {
                return Err(OpenError::Corrupt { path, position: last.position, reason });
            }
            self.offsets = Offsets::new(self.offsets.start(), tail.next_offset);
            let Some((position, reason, next_offset)) = bad.take() else { return Ok(()) };
            self.truncate_torn_tail(index, InvalidTail { position, next_offset, reason }, recovery, report)?;
        }
    }

    /// Truncates the log at a torn write, or fails if the damage cannot be explained by one.
    fn truncate_torn_tail(
        &mut self,
        index: usize,
        bad: InvalidTail,
        recovery: Recovery,
        report: &mut RecoveryReport,
    ) -> Result<(), OpenError> {
        let interval_bytes = self.config.index_interval_bytes;
        let (dir, segment) = self.segment(index);
        let path = dir.file(segment.base_offset, names::LOG);
        let file = segment.file(dir)?;
        // The search accepts any offset of this segment: the preceding batch's offset may be the damaged
        // part.
        let follows = next_valid_batch(&*file, bad.position, segment.size_bytes, segment.base_offset);
        // A valid batch starts with the leading zeros of its offset and, at offset 0, of its length.
        let leading_zeros =
            if bad.next_offset > 0 { u64::from(bad.next_offset.leading_zeros() / 8) } else { 11 };
        if let Some(follows) = follows.during("read", &path)?
            && !has_lost_sector(&*file, bad.position, follows.max(bad.position + 1), leading_zeros)
                .during("read", &path)?
        {
            let reason = format!("{}; valid batches follow at byte {follows}", bad.reason);
            return Err(OpenError::Corrupt { path, position: bad.position, reason });
        }
        self.check_end(bad.next_offset, recovery.min_end_offset)?;
        let removed_bytes = self.remove_segments_after(index)?;
        let (dir, segment) = self.segment(index);
        let cut_bytes = removed_bytes + segment.size_bytes - bad.position;
        segment.truncate(dir, bad.position, bad.next_offset, interval_bytes)?;
        tracing::warn!(
            path = %path.display(), position = bad.position, bytes = cut_bytes, reason = %bad.reason,
            "truncated an incomplete write at the end of the log"
        );
        report.truncated_bytes += cut_bytes;
        report.reason = Some(bad.reason);
        Ok(())
    }

    /// Reads from the batches any leader epochs below the first checkpointed one. The checkpoint may be
    /// missing, or start too late if a crash undid an advance of the log start offset.
    fn find_first_epochs(&mut self) -> Result<(), ReadError> {
        let (start, interval_bytes) = (self.offsets.start(), self.config.index_interval_bytes);
        let unknown = start..self.epochs.entries().first().map_or(self.offsets.end(), |first| first.1);
        if unknown.is_empty() {
            return Ok(());
        }
        let mut found = Vec::new();
        for index in self.segments.indexes_from(start) {
            let (dir, segment) = self.segment(index);
            if segment.base_offset >= unknown.end {
                break;
            }
            let path = dir.file(segment.base_offset, names::LOG);
            let Some(first) = segment.find(dir, start, interval_bytes)? else { continue };
            let file = segment.file(dir).map_err(ReadError::Disk)?;
            let mut scan = BatchScan::new(&*file, first.position, segment.size_bytes, segment.base_offset);
            while let Some(batch) = next_batch(&mut scan, &path)? {
                if batch.header.base_offset >= unknown.end {
                    break;
                }
                let epoch = LeaderEpoch(batch.header.leader_epoch);
                if found.last().is_none_or(|(last, _)| *last < epoch) {
                    found.push((epoch, batch.header.base_offset));
                }
            }
        }
        if !found.is_empty() {
            self.epochs.prepend(&found);
        }
        Ok(())
    }
}

/// Writes `start..end` of a file again and syncs it. After a failed sync Linux keeps the pages readable but
/// marks them clean, so a later sync would report them durable without writing them.
fn rewrite(file: &dyn DiskFile, start: u64, end: u64) -> io::Result<()> {
    const CHUNK_BYTES: u64 = 1 << 20;
    if start == end {
        return Ok(());
    }
    let mut chunk = vec![0; CHUNK_BYTES.min(end - start) as usize];
    for position in (start..end).step_by(chunk.len()) {
        let read = read_full_at(file, &mut chunk, position)?;
        write_all_at(file, &chunk[..read], position)?;
    }
    file.sync_data()
}

/// The position of the first batch from `bad` on that has a valid checksum. That is `bad` itself if only the
/// order of offsets or epochs is broken there.
fn next_valid_batch(file: &dyn DiskFile, bad: u64, end: u64, base_offset: Offset) -> io::Result<Option<u64>> {
    const WINDOW_BYTES: usize = 1 << 20;
    let end_of_search = end.min(bad.saturating_add(SEARCH_BYTES));
    let mut window = vec![0; WINDOW_BYTES.min((end_of_search - bad) as usize)];
    let mut start = bad;
    while start + HEADER_BYTES as u64 <= end_of_search {
        let want = window.len().min((end_of_search - start) as usize);
        let read = read_full_at(file, &mut window[..want], start)?;
        if read < HEADER_BYTES {
            break;
        }
        for at in 0..=read - HEADER_BYTES {
            let Some(header) = plausible(&window[at..read], base_offset, end - start - at as u64) else {
                continue;
            };
            if check_crc(file, start + at as u64, &header)?.is_none() {
                return Ok(Some(start + at as u64));
            }
        }
        start += (read - HEADER_BYTES + 1) as u64;
    }
    Ok(None)
}

fn plausible(bytes: &[u8], base_offset: Offset, left: u64) -> Option<BatchHeader> {
    // The magic byte cheaply rules out almost every position.
    if bytes[16] != 2 {
        return None;
    }
    let header = BatchHeader::parse(bytes).ok()?;
    let near = (base_offset..base_offset.saturating_add(i64::from(i32::MAX))).contains(&header.base_offset);
    (near && header.last_offset_delta >= 0 && header.total_bytes() as u64 <= left).then_some(header)
}

/// True if a sector in `start..end` is all zeros, which means that it never reached the disk.
///
/// The first sector may have been written while the file still ended at `start`, so its remainder counts if
/// it is longer than the `leading_zeros` of a valid batch. The last sector may extend into the batch at
/// `end`, which still looks valid because the checksum does not cover its first bytes.
fn has_lost_sector(file: &dyn DiskFile, start: u64, end: u64, leading_zeros: u64) -> io::Result<bool> {
    let mut sector = [0; SECTOR_BYTES as usize];
    let mut at = start;
    while at < end {
        let until = (at + 1).next_multiple_of(SECTOR_BYTES);
        let read = read_full_at(file, &mut sector[..(until - at) as usize], at)?;
        let bytes = &sector[..read];
        if until - at > leading_zeros && bytes.iter().all(|&byte| byte == 0) {
            return Ok(true);
        }
        at = until;
    }
    Ok(false)
}
