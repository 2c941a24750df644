//! Verifies the stored batches of an open log, for the scrub, before they are sent, and after a reader has met
//! a problem.
//!
//! A step is planned under the log's lock, runs without it, and counts only if the log was not truncated
//! meanwhile. Damage takes the log offline and leaves a marker, so that the next start verifies the same segment
//! instead of serving it.

use super::{Log, LogSlice};
use crate::disk::DiskFile;
use crate::error::{DiskError, IoContext, ReadError, is_media_error};
use crate::names;
use crate::segment::scan::{BatchScan, ScanStep};
use ottla_types::{LeaderEpoch, Offset, TimestampMs};
use parking_lot::Mutex;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

/// A closed segment without readers counts as cold when its last write is this old.
const COLD_AFTER_MS: i64 = 3_600_000;
/// The largest step with which [`verify_range`] proceeds.
const STEP_BYTES: u64 = 1 << 20;

/// The channel through which the holder of a [`super::LogSlice`] reports a problem, without the log's lock.
#[derive(Debug, Clone, Default)]
pub struct Suspicion(Arc<Mutex<Reports>>);

#[derive(Debug, Default)]
struct Reports {
    suspect: Option<Suspect>,
    failed: Option<Box<(VerifyPlan, ReadError)>>,
}

#[derive(Debug)]
struct Suspect {
    offsets: Range<Offset>,
    /// The `errno` of a read that the device has failed.
    media_error: Option<i32>,
}

impl Suspicion {
    /// One report is kept. The readers of any other damaged range will meet their problem again.
    pub(super) fn raise(&self, offsets: Range<Offset>, error: Option<&io::Error>) {
        let media_error = error.filter(|error| is_media_error(error)).and_then(io::Error::raw_os_error);
        let suspect = &mut self.0.lock().suspect;
        if suspect.is_none() || media_error.is_some() {
            *suspect = Some(Suspect { offsets, media_error });
        }
    }
}

/// A part of one segment whose checksums, offsets and leader epochs are to be verified.
#[derive(Debug)]
pub struct VerifyPlan {
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    /// The offsets that the whole segment covers.
    offsets: Range<Offset>,
    positions: Range<u64>,
    /// The batch at the first position does not begin below this offset.
    min_offset: Offset,
    /// True if the last batch must end exactly at the end of `offsets`.
    is_end_exact: bool,
    latest_epoch: Option<LeaderEpoch>,
    is_cold: bool,
    truncations: u64,
}

/// The progress of one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Verified {
    pub bytes: u64,
    /// The offset at which the next step continues.
    pub next_offset: Offset,
}

impl VerifyPlan {
    /// Verifies batches until `max_bytes` are reached or the segment ends. `log` must be the one that made the
    /// plan. Returns `None` after an error, which has then been applied to it.
    pub fn run(&self, log: &Mutex<Log>, max_bytes: u64) -> Option<Verified> {
        self.scan(max_bytes).map_err(|error| log.lock().apply_failure(self, error)).ok()
    }

    fn scan(&self, max_bytes: u64) -> Result<Verified, ReadError> {
        let corrupt = |position, reason| ReadError::Corrupt { path: self.path.clone(), position, reason };
        let Range { start, end } = self.positions;
        let mut scan = BatchScan::new(&*self.file, start, end, self.min_offset)
            .with_end_offset(self.offsets.end)
            .reading_ahead(max_bytes);
        let mut found_end = None;
        let (position, next_offset) = loop {
            // One more header is read, so that its order is checked against the last batch of this step.
            let is_done = scan.position() - start >= max_bytes.max(1);
            match if is_done { scan.step() } else { scan.step_checked() }.during("read", &self.path)? {
                ScanStep::Invalid { position, reason } => return Err(corrupt(position, reason)),
                ScanStep::Batch { position, header } => {
                    let epoch = LeaderEpoch(header.leader_epoch);
                    if header.next_offset() > self.offsets.end
                        || self.latest_epoch.is_some_and(|it| epoch > it)
                    {
                        let offset = header.last_offset();
                        let reason =
                            format!("offset {offset} of leader epoch {epoch} was never written here");
                        return Err(corrupt(position, reason));
                    }
                    if is_done {
                        // The offset in this header is not confirmed yet, and could skip its own batch.
                        break (position, found_end.unwrap_or(header.base_offset));
                    }
                    found_end = Some(header.next_offset());
                }
                ScanStep::End => {
                    match found_end.filter(|found| self.is_end_exact && *found < self.offsets.end) {
                        Some(found) => {
                            return Err(corrupt(
                                end,
                                format!("offsets {found}..{} are missing", self.offsets.end),
                            ));
                        }
                        None => break (end, self.offsets.end),
                    }
                }
            }
        };
        if self.is_cold {
            // The next pass then reads the device, and the page cache keeps its room for recent records.
            self.file.evict(start..position);
        }
        Ok(Verified { bytes: position - start, next_offset })
    }
}

/// The verification of one [`LogSlice`], by the rules of the scrub.
#[derive(Debug)]
pub struct SliceCheck {
    plan: VerifyPlan,
    bytes: u64,
    suspicion: Option<Suspicion>,
}

impl SliceCheck {
    /// For a slice of a file that is no segment. Errors name `place`.
    #[must_use]
    pub fn of_copy(slice: &LogSlice, place: impl Into<PathBuf>) -> Self {
        let plan = VerifyPlan {
            path: place.into(),
            file: Arc::clone(&slice.file),
            offsets: slice.start..slice.next_offset,
            positions: slice.position..slice.position + slice.bytes,
            min_offset: slice.start,
            is_end_exact: false,
            latest_epoch: None,
            is_cold: false,
            truncations: 0,
        };
        Self { plan, bytes: slice.bytes, suspicion: None }
    }

    /// Reads the slice without the log's lock. After an error it must not be used, and
    /// [`Log::take_suspect_offsets`] takes the log offline, unless a truncation or a deletion explains the error.
    pub fn run(self) -> Result<(), String> {
        let Err(error) = self.plan.scan(self.bytes) else { return Ok(()) };
        let reason = error.to_string();
        if let Some(suspicion) = self.suspicion {
            suspicion.0.lock().failed = Some(Box::new((self.plan, error)));
        }
        Err(reason)
    }
}

/// Verifies the batches that hold `offsets`. The outcome is in [`Log::offline_reason`].
pub fn verify_range(log: &Mutex<Log>, mut offsets: Range<Offset>, now: TimestampMs) {
    while !offsets.is_empty() {
        let plan = crate::cache_only::retry(|| log.lock().verify_plan(offsets.start, now));
        let Some(verified) = plan.and_then(|plan| plan.run(log, STEP_BYTES)) else { return };
        offsets.start = verified.next_offset.max(offsets.start + 1);
    }
}

impl Log {
    /// Plans a step that begins with the batch at `offset`. Returns `None` if the log is offline or the segment
    /// cannot be opened. A missing or shortened file takes the log offline.
    pub fn verify_plan(&mut self, offset: Offset, now: TimestampMs) -> Option<VerifyPlan> {
        self.check_online().ok()?;
        let plan = self.plan_verification(offset.max(self.offsets.start()), now);
        self.report_read_error(plan).ok()
    }

    /// Plans the verification of `slice`, which a read from `offset` has returned since the last truncation.
    #[must_use]
    pub fn slice_check(&self, slice: &LogSlice, offset: Offset) -> SliceCheck {
        // The slice's own offsets come from headers that may be damaged.
        let mut indexes = self.segments.indexes_from(offset);
        let Some(index) = indexes.find(|&index| self.segments[index].is_file(&slice.file)) else {
            // The slice was built in memory, or compaction has just replaced its segment.
            return SliceCheck::of_copy(slice, &self.dir);
        };
        let plan = self.plan_from(index, Arc::clone(&slice.file), slice.position);
        SliceCheck {
            plan: VerifyPlan { min_offset: slice.start.max(plan.min_offset), ..plan },
            bytes: slice.bytes,
            suspicion: Some(self.suspicion.clone()),
        }
    }

    fn plan_from(&self, index: usize, file: Arc<dyn DiskFile>, position: u64) -> VerifyPlan {
        let (segment, end_offset) = (&self.segments[index], self.segment_end(index));
        VerifyPlan {
            path: self.segment_dir().file(segment.base_offset, names::LOG),
            file,
            offsets: segment.base_offset..end_offset,
            positions: position..segment.size_bytes,
            min_offset: segment.base_offset,
            is_end_exact: index + 1 < self.segments.len() && end_offset > self.bounds.last_gap,
            latest_epoch: self.epochs.latest(),
            is_cold: false,
            truncations: self.truncations(),
        }
    }

    fn apply_failure(&mut self, plan: &VerifyPlan, error: ReadError) {
        let is_deleted = self.segments.with_base_offset(plan.offsets.start).is_none();
        if !is_deleted && self.truncations() == plan.truncations {
            let _ = self.report_read_error::<()>(Err(error));
        }
    }

    fn plan_verification(&mut self, offset: Offset, now: TimestampMs) -> Result<VerifyPlan, ReadError> {
        let index = self.segments.index_of(offset).unwrap_or(0);
        let is_closed = index + 1 < self.segments.len();
        let interval_bytes = self.config.index_interval_bytes;
        let (dir, segment) = self.segment(index);
        let (base_offset, size_bytes, is_idle) =
            (segment.base_offset, segment.size_bytes, !segment.is_open());
        let path = dir.file(base_offset, names::LOG);
        // The segment's own handle would not show that the file was removed or replaced.
        let file = dir.disk.open(&path).during("open", &path)?;
        let position = file.len().during("stat", &path)?;
        if position < size_bytes {
            let reason = format!("the file ends here, but had {size_bytes} bytes");
            return Err(ReadError::Corrupt { path, position, reason });
        }
        let mut start = Ok(0);
        if offset > base_offset {
            start = segment
                .find(dir, offset, interval_bytes)
                .map(|found| found.map_or(size_bytes, |found| found.position));
        }
        if is_idle {
            segment.release();
        }
        let is_cold = is_closed && is_idle && now.saturating_sub(segment.modified_ms) > COLD_AFTER_MS;
        Ok(VerifyPlan { is_cold, ..self.plan_from(index, file, start?) })
    }

    /// Verifies the readable part of the segment at `offset`, in which an earlier process found damage.
    pub(super) fn verify_suspect_segment(
        &mut self,
        offset: Offset,
        now: TimestampMs,
    ) -> Result<(), ReadError> {
        self.plan_verification(offset.max(self.offsets.start()), now)?.scan(u64::MAX).map(drop)
    }

    /// Takes the offsets that a reader has asked to have verified. An error of the device and a failed
    /// [`SliceCheck`] need no confirmation, and are applied at once.
    pub fn take_suspect_offsets(&mut self) -> Option<Range<Offset>> {
        let Reports { suspect, failed } = std::mem::take(&mut *self.suspicion.0.lock());
        if let Some(failed) = failed {
            let (plan, error) = *failed;
            self.apply_failure(&plan, error);
        }
        let Suspect { offsets, media_error } = suspect?;
        let Some(code) = media_error else { return Some(offsets) };
        let base_offset = self.segments[self.segments.index_of(offsets.start)?].base_offset;
        let path = self.segment_dir().file(base_offset, names::LOG);
        self.handle_disk_error(&DiskError::new("read", path, io::Error::from_raw_os_error(code)));
        None
    }
}
