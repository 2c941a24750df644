//! Iterates over the batch headers of a segment file, optionally verifying checksums.
//!
//! The read buffer grows for small batches and shrinks for large ones, so a header costs at most one read.
//! The data is untrusted: lengths must fit the file, offsets must increase and leader epochs must not
//! decrease.

use crate::disk::{DiskFile, read_full_at};
use crc_fast::{CrcAlgorithm, Digest};
use ottla_records::{BatchHeader, HEADER_BYTES, crc32c};
use ottla_types::Offset;
use std::io;

const MIN_WINDOW_BYTES: usize = 256;
const MAX_WINDOW_BYTES: usize = 64 << 10;
/// The length of the batch prefix that the CRC does not cover.
const BEFORE_CRC_BYTES: u64 = 21;

#[derive(Debug)]
pub(crate) enum ScanStep {
    /// A batch that lies entirely within the file.
    Batch { position: u64, header: BatchHeader },
    /// The file ends at a batch boundary.
    End,
    /// The bytes at `position` are not a valid batch.
    Invalid { position: u64, reason: String },
}

/// A scan over `position..end` of a file.
pub(crate) struct BatchScan<'a> {
    file: &'a dyn DiskFile,
    position: u64,
    end: u64,
    next_offset: Offset,
    /// The largest offset that the segment's indexes can represent: the base offset plus 31 bits.
    offset_limit: Offset,
    epoch: i32,
    window: Vec<u8>,
    window_start: u64,
    window_bytes: usize,
    /// All bytes below this position will be needed, so they are read in full windows.
    read_ahead_end: u64,
    served: u32,
}

impl<'a> BatchScan<'a> {
    /// Starts at the batch boundary `position`. Offsets below `min_offset` are invalid.
    pub(crate) fn new(file: &'a dyn DiskFile, position: u64, end: u64, min_offset: Offset) -> Self {
        Self {
            file,
            position,
            end,
            next_offset: min_offset,
            offset_limit: min_offset.saturating_add(i64::from(i32::MAX)),
            epoch: i32::MIN,
            window: Vec::new(),
            window_start: 0,
            window_bytes: MIN_WINDOW_BYTES,
            read_ahead_end: 0,
            served: 0,
        }
    }

    /// Prepares for verifying the next `bytes` and the header behind them, with few reads.
    pub(crate) fn reading_ahead(mut self, bytes: u64) -> Self {
        self.read_ahead_end = self.position.saturating_add(bytes).saturating_add(HEADER_BYTES as u64);
        self
    }

    /// Accepts offsets up to `end_offset`, however many those are.
    pub(crate) fn with_end_offset(mut self, end_offset: Offset) -> Self {
        self.offset_limit = self.offset_limit.max(end_offset);
        self
    }

    /// The position of the next batch.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Advances by one batch without verifying its CRC.
    pub(crate) fn step(&mut self) -> io::Result<ScanStep> {
        let position = self.position;
        if position >= self.end {
            return Ok(ScanStep::End);
        }
        let left = self.end - position;
        if left < HEADER_BYTES as u64 {
            return Ok(ScanStep::Invalid {
                position,
                reason: format!("{left} bytes are left, less than a header"),
            });
        }
        let head = self.head(position)?;
        let header = match BatchHeader::parse(head) {
            Ok(header) => header,
            Err(error) => return Ok(ScanStep::Invalid { position, reason: error.to_string() }),
        };
        if let Some(reason) = self.header_defect(&header, left) {
            return Ok(ScanStep::Invalid { position, reason });
        }
        self.position = position + header.total_bytes() as u64;
        self.next_offset = header.next_offset();
        self.epoch = header.leader_epoch;
        Ok(ScanStep::Batch { position, header })
    }

    /// Advances by one batch and verifies its CRC.
    pub(crate) fn step_checked(&mut self) -> io::Result<ScanStep> {
        let step = self.step()?;
        let ScanStep::Batch { position, header } = &step else { return Ok(step) };
        let Some(reason) = self.crc_defect(position + BEFORE_CRC_BYTES, header.crc)? else { return Ok(step) };
        self.position = *position;
        Ok(ScanStep::Invalid { position: *position, reason })
    }

    /// Compares `crc` with the bytes from `at`, which is buffered, to the scan's position.
    fn crc_defect(&mut self, mut at: u64, crc: u32) -> io::Result<Option<String>> {
        let end = self.position;
        if end <= self.window_end() {
            return Ok(crc_mismatch(crc32c(self.buffered(at, end)), crc));
        }
        let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
        loop {
            digest.update(self.buffered(at, end));
            at = self.window_end();
            if at >= end {
                return Ok(crc_mismatch(digest.finalize() as u32, crc));
            }
            // The next header comes with the end of this batch.
            self.fill(at, end - at + HEADER_BYTES as u64)?;
            if self.window.is_empty() {
                return Ok(Some("the file ends within the batch".to_owned()));
            }
        }
    }

    fn window_end(&self) -> u64 {
        self.window_start + self.window.len() as u64
    }

    /// The part of `start..end` that the window has, in which `start` must lie.
    fn buffered(&self, start: u64, end: u64) -> &[u8] {
        let end = end.min(self.window_end());
        &self.window[(start - self.window_start) as usize..(end - self.window_start) as usize]
    }

    /// Moves the window to `position`, and reads `bytes` if the scan and the window have room for them.
    fn fill(&mut self, position: u64, bytes: u64) -> io::Result<()> {
        let bytes = bytes.max(self.read_ahead_end.saturating_sub(position));
        self.window.resize(bytes.min(self.end - position).min(MAX_WINDOW_BYTES as u64) as usize, 0);
        let read = read_full_at(self.file, &mut self.window, position)?;
        self.window.truncate(read);
        self.window_start = position;
        Ok(())
    }

    fn header_defect(&self, header: &BatchHeader, left: u64) -> Option<String> {
        let bytes = header.total_bytes() as u64;
        if bytes > left {
            return Some(format!("a batch of {bytes} bytes where {left} are left"));
        }
        if header.base_offset < self.next_offset {
            return Some(format!("offset {} after offset {}", header.base_offset, self.next_offset - 1));
        }
        if header.last_offset() > self.offset_limit {
            // The CRC does not cover the offset.
            return Some(format!("offset {} after offset {}", header.last_offset(), self.next_offset - 1));
        }
        if header.leader_epoch < self.epoch {
            return Some(format!("leader epoch {} after leader epoch {}", header.leader_epoch, self.epoch));
        }
        if header.last_offset_delta < 0 {
            return Some(format!("last offset delta {}", header.last_offset_delta));
        }
        None
    }

    /// The buffered bytes at `position`, refilled if they do not cover a header.
    fn head(&mut self, position: u64) -> io::Result<&[u8]> {
        if position < self.window_start || position + HEADER_BYTES as u64 > self.window_end() {
            self.window_bytes = match self.served {
                2.. => (self.window_bytes * 2).min(MAX_WINDOW_BYTES),
                _ => (self.window_bytes / 2).max(MIN_WINDOW_BYTES),
            };
            self.served = 0;
            self.fill(position, self.window_bytes as u64)?;
        }
        self.served += 1;
        Ok(&self.window[(position - self.window_start) as usize..])
    }
}

/// Verifies the CRC of the batch at `position` and describes the mismatch, if any.
pub(crate) fn check_crc(
    file: &dyn DiskFile,
    position: u64,
    header: &BatchHeader,
) -> io::Result<Option<String>> {
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    let mut at = position + BEFORE_CRC_BYTES;
    let end = position + header.total_bytes() as u64;
    let mut buffer = vec![0; (end - at).min(MAX_WINDOW_BYTES as u64) as usize];
    while at < end {
        let want = (end - at).min(buffer.len() as u64) as usize;
        let read = read_full_at(file, &mut buffer[..want], at)?;
        if read == 0 {
            return Ok(Some("the file ends within the batch".to_owned()));
        }
        digest.update(&buffer[..read]);
        at += read as u64;
    }
    Ok(crc_mismatch(digest.finalize() as u32, header.crc))
}

fn crc_mismatch(computed: u32, stored: u32) -> Option<String> {
    (computed != stored).then(|| format!("CRC is {computed:#010x} instead of {stored:#010x}"))
}
