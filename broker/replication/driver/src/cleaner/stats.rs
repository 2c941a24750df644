//! The metrics of the log cleaner.

use ottla_node::metrics::Exposition;
use ottla_storage::compaction::CleanReport;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

/// The progress of a running pass.
#[derive(Debug, Clone, Copy, Default)]
pub struct Progress {
    /// Bytes read and written so far.
    pub done_bytes: u64,
    /// An estimate of the total for the pass.
    pub expected_bytes: u64,
}

impl Progress {
    /// The completed fraction, from 0 to 1.
    pub fn ratio(&self) -> f64 {
        (self.done_bytes as f64 / self.expected_bytes.max(1) as f64).min(1.0)
    }
}

/// The result of the last scan over all compacted logs.
#[derive(Debug, Clone, Copy, Default)]
pub struct ScanSummary {
    pub max_dirty_ratio: f64,
    /// The longest time by which a log exceeds `max.compaction.lag.ms`.
    pub max_overdue_ms: i64,
    pub uncleanable_logs: usize,
    pub uncleanable_bytes: u64,
}

#[derive(Debug, Default)]
struct Counters {
    runs: u64,
    failures: u64,
    key_bytes_read: u64,
    read_bytes: u64,
    written_bytes: u64,
    records_seen: u64,
    records_kept: u64,
    busy: Duration,
    longest: Duration,
    /// The fill ratio of the offset map in the last pass.
    buffer_utilization: f64,
    scan: ScanSummary,
    active: BTreeMap<(String, i32), Progress>,
}

/// Updated by the cleaner threads and read at each scrape.
#[derive(Debug, Default)]
pub struct Stats(Mutex<Counters>);

impl Stats {
    /// Sets the progress of a log's pass, or clears it with `None`.
    pub fn progress(&self, topic: &str, partition: i32, progress: Option<Progress>) {
        let mut counters = self.0.lock();
        let key = (topic.to_owned(), partition);
        match progress {
            Some(progress) => _ = counters.active.insert(key, progress),
            None => _ = counters.active.remove(&key),
        }
    }

    pub fn cleaned(&self, report: &CleanReport, elapsed: Duration) {
        let mut counters = self.0.lock();
        counters.runs += 1;
        counters.key_bytes_read += report.key_bytes_read;
        counters.read_bytes += report.read_bytes;
        counters.written_bytes += report.written_bytes;
        counters.records_seen += report.records_seen;
        counters.records_kept += report.records_kept;
        counters.busy += elapsed;
        counters.longest = counters.longest.max(elapsed);
        counters.buffer_utilization = report.buffer_utilization;
    }

    pub fn failed(&self) {
        self.0.lock().failures += 1;
    }

    pub fn record_scan(&self, scan: ScanSummary) {
        self.0.lock().scan = scan;
    }

    pub fn write(&self, out: &mut Exposition) {
        let counters = self.0.lock();
        let Counters { scan, .. } = &*counters;
        for (name, kind, help, value) in [
            ("runs_total", "counter", "Passes over compacted logs.", counters.runs as f64),
            ("failures_total", "counter", "Passes that failed.", counters.failures as f64),
            (
                "key_read_bytes_total",
                "counter",
                "Bytes read to build offset maps.",
                counters.key_bytes_read as f64,
            ),
            (
                "read_bytes_total",
                "counter",
                "Bytes of segments that were rewritten.",
                counters.read_bytes as f64,
            ),
            (
                "written_bytes_total",
                "counter",
                "Bytes written to cleaned segments.",
                counters.written_bytes as f64,
            ),
            (
                "records_seen_total",
                "counter",
                "Records in segments that were rewritten.",
                counters.records_seen as f64,
            ),
            ("records_kept_total", "counter", "Records retained by cleaning.", counters.records_kept as f64),
            ("busy_seconds_total", "counter", "Time spent cleaning.", counters.busy.as_secs_f64()),
            (
                "longest_run_seconds",
                "gauge",
                "The longest pass since the start.",
                counters.longest.as_secs_f64(),
            ),
            (
                "buffer_utilization_ratio",
                "gauge",
                "Fill ratio of the offset map in the last pass.",
                counters.buffer_utilization,
            ),
            ("max_dirty_ratio", "gauge", "Highest dirty ratio of any log.", scan.max_dirty_ratio),
            (
                "max_overdue_seconds",
                "gauge",
                "Longest time beyond max.compaction.lag.ms.",
                scan.max_overdue_ms as f64 / 1_000.0,
            ),
            ("uncleanable_partitions", "gauge", "Logs that cannot be cleaned.", scan.uncleanable_logs as f64),
            (
                "uncleanable_bytes",
                "gauge",
                "Dirty bytes of logs that cannot be cleaned.",
                scan.uncleanable_bytes as f64,
            ),
            ("active", "gauge", "Logs being cleaned.", counters.active.len() as f64),
        ] {
            let name = format!("ottla_cleaner_{name}");
            out.family(&name, kind, help);
            out.sample(&name, &[], value);
        }
        const PROGRESS: &str = "ottla_cleaner_progress_ratio";
        out.family(PROGRESS, "gauge", "Completed fraction of a running pass.");
        for ((topic, partition), progress) in &counters.active {
            let labels = [("topic", &**topic), ("partition", &*partition.to_string())];
            out.sample(PROGRESS, &labels, progress.ratio());
        }
    }
}
