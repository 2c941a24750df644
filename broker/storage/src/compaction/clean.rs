//! One cleaning pass over one log.

use super::CleanError;
use super::filter::{Filter, RecordCounts};
use super::groups::{SegmentSizes, group};
use super::key_map::HashKey;
use super::output::{Output, discard};
use super::reader::BatchReader;
use super::retain::RetainPolicy;
use super::transactions::Transactions;
use crate::error::{DiskError, IoContext};
use crate::log::{CleanPlan, Log, SourceSegment, sync_through, verify_range};
use crate::segment::{Segment, SegmentDir};
use ottla_types::{Offset, TimestampMs};
use parking_lot::Mutex;

/// The bounds and resources of a cleaning pass.
#[derive(Debug, Clone, Copy)]
pub struct CleanOptions {
    pub high_watermark: Offset,
    /// All replicas have the records below this offset. Tombstones at or above it are retained.
    pub replicated_offset: Offset,
    pub now: TimestampMs,
    /// The memory limit of the key map.
    pub key_bytes: usize,
    /// The memory limit of the marks, of one bit per record, with which a pass continues beyond a full key map.
    pub mark_bytes: usize,
    /// The maximum load factor of the key map, capped at 0.95.
    pub load_factor: f64,
    /// The size of the read buffer and of the write buffer. Each grows to fit a larger batch.
    pub buffer_bytes: usize,
    pub hash_key: HashKey,
}

/// Statistics of a completed cleaning pass.
#[derive(Debug, Clone, Copy, Default)]
pub struct CleanReport {
    pub first_dirty_offset: Offset,
    /// The first dirty offset of the next pass.
    pub end_offset: Offset,
    /// Bytes read to build the key map.
    pub key_bytes_read: u64,
    /// Bytes read to rewrite segments.
    pub read_bytes: u64,
    pub written_bytes: u64,
    /// The size of the segments that needed no rewrite.
    pub unchanged_bytes: u64,
    pub records_seen: u64,
    pub records_kept: u64,
    pub segments_before: usize,
    pub segments_after: usize,
    /// The fraction of the key map's memory limit that was used.
    pub buffer_utilization: f64,
    /// False if the memory ran out and another pass is needed.
    pub complete: bool,
}

/// Called with the size of each read or write. It may sleep to limit the rate, or return false to stop the
/// pass.
pub type Throttle<'a> = &'a dyn Fn(u64) -> bool;

/// Compacts as much of the log as the memory allows; `None` if nothing is dirty. The log is locked only to
/// plan the pass, to read transaction indexes and to swap segments.
pub fn clean(
    log: &Mutex<Log>,
    options: &CleanOptions,
    throttle: Throttle<'_>,
) -> Result<Option<CleanReport>, CleanError> {
    let planned = log.lock().clean_plan(options.high_watermark, options.now)?;
    let Some(plan) = planned else { return Ok(None) };
    // A record must be durable before the older records that it supersedes are removed.
    sync_through(log, plan.cleanable.end_offset)?;
    let pass = Pass { log, plan: &plan, options, throttle };
    pass.run().map(Some).map_err(|error| {
        plan.discard_outputs();
        // Records that cannot be decoded under a valid checksum are the same on every replica, and not damage.
        if let CleanError::Corrupt { path, .. } | CleanError::Disk(DiskError { path, .. }) = &error
            && let Some(source) = plan.sources.iter().find(|source| source.path == *path)
        {
            verify_range(log, source.base_offset..source.end_offset, options.now);
        }
        log.lock().classify_clean_error(&plan, error)
    })
}

pub(super) struct Pass<'a> {
    pub(super) log: &'a Mutex<Log>,
    pub(super) plan: &'a CleanPlan,
    pub(super) options: &'a CleanOptions,
    throttle: Throttle<'a>,
}

impl Pass<'_> {
    fn run(&self) -> Result<CleanReport, CleanError> {
        let cleanable = &self.plan.cleanable;
        let mut report =
            CleanReport { first_dirty_offset: cleanable.first_dirty_offset, ..CleanReport::default() };
        let (superseded, map) = self.find_superseded(&mut report)?;
        report.end_offset = map.next_offset();
        report.complete = map.next_offset() >= cleanable.end_offset;
        self.log.lock().raise_purged_offset(self.options.replicated_offset.min(cleanable.end_offset))?;
        let mut filter = Filter {
            superseded: &superseded,
            policy: RetainPolicy {
                latest: &map,
                producers: &self.plan.producers,
                replicated_offset: self.options.replicated_offset,
                now: self.options.now,
            },
            transactions: Transactions::default(),
            horizon: self.options.now.saturating_add(self.plan.config.delete_retention_ms),
            counts: RecordCounts::default(),
            aborted: Vec::new(),
            last_removed_marker: None,
            leader_epoch: None,
        };
        let sources = &self.plan.sources;
        let count = sources.iter().take_while(|source| source.base_offset < map.next_offset()).count();
        let sizes: Vec<SegmentSizes> = sources[..count].iter().map(SourceSegment::sizes).collect();
        let config = &self.plan.config;
        for range in group(&sizes, config.segment_bytes, u64::from(config.segment_index_bytes)) {
            let group = &sources[range];
            report.segments_before += group.len();
            report.segments_after += 1;
            if let [source] = group
                && self.skip_if_unchanged(source, &mut filter, &mut report)?
            {
                continue;
            }
            let cleaned = self.rewrite(group, &mut filter, &mut report)?;
            let removed_marker = filter.last_removed_marker.take();
            self.log.lock().replace_segments(self.plan, group, cleaned, removed_marker, self.options.now)?;
            self.plan.sync_dir()?;
        }
        (report.records_seen, report.records_kept) = (filter.counts.seen, filter.counts.kept);
        self.log.lock().cleaned_to(self.plan, map.next_offset())?;
        Ok(report)
    }

    pub(super) fn pace(&self, bytes: u64) -> Result<(), CleanError> {
        if (self.throttle)(bytes) { Ok(()) } else { Err(CleanError::Stopped) }
    }

    pub(super) fn reader(&self, source: &SourceSegment) -> Result<BatchReader, CleanError> {
        let file = self.plan.disk.open(&source.path).during("open", &source.path)?;
        let (path, window) = (source.path.clone(), self.options.buffer_bytes);
        Ok(BatchReader::new(file, path, source.size_bytes, source.base_offset, window))
    }

    /// True if the filter would copy `source` byte for byte. Only then does `filter` advance past it.
    fn skip_if_unchanged(
        &self,
        source: &SourceSegment,
        filter: &mut Filter<'_>,
        report: &mut CleanReport,
    ) -> Result<bool, CleanError> {
        let mut trial = filter.clone();
        let aborted = self.log.lock().aborted_in(source)?;
        trial.transactions.begin_segment(aborted);
        let mut reader = self.reader(source)?;
        let mut filtered = Vec::new();
        while let Some(batch) = reader.next(&mut |bytes| self.pace(bytes))? {
            filtered.clear();
            trial
                .apply(&batch.header, batch.bytes, batch.ends_segment, &mut filtered)
                .map_err(|error| batch.unreadable(&error))?;
            if filtered != batch.bytes {
                return Ok(false);
            }
        }
        // The segment keeps its own transaction index.
        trial.aborted.clear();
        *filter = trial;
        report.read_bytes += source.size_bytes;
        report.unchanged_bytes += source.size_bytes;
        Ok(true)
    }

    /// Phase two: copies the retained records of `group` into one new segment.
    fn rewrite(
        &self,
        group: &[SourceSegment],
        filter: &mut Filter<'_>,
        report: &mut CleanReport,
    ) -> Result<Segment, CleanError> {
        let modified_ms = group.iter().map(|source| source.modified_ms).max().unwrap_or(self.options.now);
        let base_offset = group[0].base_offset;
        let dir = SegmentDir::new(&self.plan.disk, &self.plan.dir);
        let interval_bytes = self.plan.config.index_interval_bytes;
        let mut output = Output::create(dir, base_offset, interval_bytes, modified_ms)?;
        for (index, source) in group.iter().enumerate() {
            let is_last_source = index + 1 == group.len();
            let aborted = self.log.lock().aborted_in(source)?;
            filter.transactions.begin_segment(aborted);
            let mut reader = self.reader(source)?;
            let mut read = |bytes| {
                report.read_bytes += bytes;
                self.pace(bytes)
            };
            while let Some(batch) = reader.next(&mut read)? {
                let start = output.buffer.len();
                let kept = filter
                    .apply(
                        &batch.header,
                        batch.bytes,
                        is_last_source && batch.ends_segment,
                        &mut output.buffer,
                    )
                    .map_err(|error| batch.unreadable(&error))?;
                if let Some(header) = kept {
                    output.index_batch(&header, start)?;
                }
                if output.buffer.len() >= self.options.buffer_bytes {
                    self.check_space(&output)?;
                    self.pace(output.flush()?)?;
                }
            }
        }
        self.check_space(&output)?;
        report.written_bytes += output.size_bytes();
        output.finish(&std::mem::take(&mut filter.aborted))
    }

    /// Refuses a write that would leave producers without space. The margin grows with the output, so that a
    /// small one can free a volume that is almost full.
    fn check_space(&self, output: &Output<'_>) -> Result<(), CleanError> {
        let CleanPlan { disk, dir, .. } = self.plan;
        let written_bytes = output.size_bytes() - output.buffer.len() as u64;
        let needed_bytes = output.size_bytes() + (output.size_bytes() / 8).min(MAX_MARGIN_BYTES);
        let free = || match disk.space_bytes(dir) {
            // On a volume without a size, only the write itself can find out.
            Err(error) if crate::is_unsupported(&error) => Ok(u64::MAX),
            space => space.during("check the free space of", dir).map(|it| it.0 + written_bytes),
        };
        if free()? >= needed_bytes {
            return Ok(());
        }
        // The segments that were already replaced need not wait for `file.delete.delay.ms`.
        let deleted = self.log.lock().take_deleted_files(TimestampMs::MAX);
        deleted.remove(&**disk);
        match free()? {
            free_bytes if free_bytes < needed_bytes => {
                Err(CleanError::InsufficientSpace { needed_bytes, free_bytes })
            }
            _ => Ok(()),
        }
    }
}

const MAX_MARGIN_BYTES: u64 = 16 << 20;

impl SourceSegment {
    fn sizes(&self) -> SegmentSizes {
        SegmentSizes {
            base_offset: self.base_offset,
            end_offset: self.end_offset,
            log_bytes: self.size_bytes,
            index_bytes: self.index_bytes,
        }
    }
}

impl CleanPlan {
    /// Removes the output of a failed pass. Recovery removes any files that remain.
    fn discard_outputs(&self) {
        for source in &self.sources {
            if let Err(error) = discard(SegmentDir::new(&self.disk, &self.dir), source.base_offset) {
                tracing::debug!(%error, "cannot remove a half-written segment");
            }
        }
    }

    fn sync_dir(&self) -> Result<(), DiskError> {
        self.disk.sync_dir(&self.dir).during("sync", &self.dir)
    }
}
