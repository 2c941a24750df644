//! The standard `process_*` metrics, read from `/proc`.
//!
//! The collector in the `prometheus` crate truncates CPU time to whole seconds, which makes the rate of a
//! mostly idle process meaningless.

use std::fs;

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Counter, Gauge, Registry};

/// Unit of CPU times in `/proc/self/stat`; fixed on Linux whatever the kernel's own tick is.
const TICKS_PER_SECOND: f64 = 100.0;

/// Samples the resource usage of this process on each scrape.
#[derive(Debug)]
pub struct ProcessCollector {
    boot_time_seconds: f64,
    descs: Vec<Desc>,
}

/// The relevant fields of `/proc/self/stat`, all zero if the file cannot be read.
#[derive(Debug, Default, Clone, Copy, PartialEq)]
struct Sample {
    cpu_seconds: f64,
    start_ticks: f64,
    threads: u64,
    virtual_bytes: u64,
    resident_bytes: u64,
}

impl ProcessCollector {
    /// Adds the collector to `registry`. Fails if it is already registered there.
    pub fn register(registry: &Registry) -> prometheus::Result<()> {
        let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
        let boot_time_seconds =
            stat.lines().find_map(|line| line.strip_prefix("btime ")?.trim().parse().ok()).unwrap_or(0.0);
        let descs = snapshot(boot_time_seconds)?.iter().flat_map(|metric| metric.desc()).cloned().collect();
        registry.register(Box::new(Self { boot_time_seconds, descs }))
    }
}

impl Collector for ProcessCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.descs.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        snapshot(self.boot_time_seconds).iter().flatten().flat_map(|metric| metric.collect()).collect()
    }
}

/// Creates new metrics for each scrape, so that concurrent scrapes share no state.
fn snapshot(boot_time_seconds: f64) -> prometheus::Result<Vec<Box<dyn Collector>>> {
    let stat = sample();
    let open_fds = fs::read_dir("/proc/self/fd").map_or(0, Iterator::count);
    let start_time = boot_time_seconds + stat.start_ticks / TICKS_PER_SECOND;
    let cpu = Counter::new("process_cpu_seconds_total", "CPU time used, user and system.")?;
    cpu.inc_by(stat.cpu_seconds);
    let mut metrics: Vec<Box<dyn Collector>> = vec![Box::new(cpu)];
    for (name, help, value) in [
        ("process_resident_memory_bytes", "Resident set size.", stat.resident_bytes as f64),
        ("process_virtual_memory_bytes", "Address space in use.", stat.virtual_bytes as f64),
        ("process_threads", "Number of OS threads.", stat.threads as f64),
        ("process_open_fds", "Open file descriptors.", open_fds as f64),
        ("process_max_fds", "Limit on open file descriptors.", max_fds()),
        ("process_start_time_seconds", "Start time as a Unix timestamp.", start_time),
    ] {
        let gauge = Gauge::new(name, help)?;
        gauge.set(value);
        metrics.push(Box::new(gauge));
    }
    Ok(metrics)
}

fn sample() -> Sample {
    fs::read_to_string("/proc/self/stat").ok().and_then(|stat| parse_stat(&stat)).unwrap_or_default()
}

/// Field numbers follow `proc(5)`. The command name in parentheses may contain any character.
fn parse_stat(stat: &str) -> Option<Sample> {
    let fields: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').collect();
    let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
    Some(Sample {
        cpu_seconds: (field(14)? + field(15)?) as f64 / TICKS_PER_SECOND,
        start_ticks: field(22)? as f64,
        threads: field(20)?,
        virtual_bytes: field(23)?,
        resident_bytes: field(24)? * page_bytes(),
    })
}

fn page_bytes() -> u64 {
    // SAFETY: sysconf takes no pointers and has no preconditions.
    u64::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).unwrap_or(4096)
}

fn max_fds() -> f64 {
    let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"));
    line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_blanks_and_parentheses_does_not_confuse_the_fields() {
        let stat = "7 (a ) b) S 1 1 1 0 -1 0 0 0 0 0 150 50 0 0 20 0 9 0 1234 4096000 100 0";
        let sample = parse_stat(stat).unwrap();
        assert_eq!((sample.cpu_seconds, sample.threads, sample.start_ticks), (2.0, 9, 1234.0));
        assert_eq!((sample.virtual_bytes, sample.resident_bytes), (4_096_000, 100 * page_bytes()));
    }

    #[test]
    fn this_process_has_memory_threads_and_a_recent_start() {
        let registry = Registry::new();
        ProcessCollector::register(&registry).unwrap();
        let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
        let value = |name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap();
            line.parse::<f64>().unwrap()
        };
        assert!(value("process_resident_memory_bytes") > 500_000.0);
        assert!(value("process_threads") >= 1.0 && value("process_open_fds") >= 3.0);
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs_f64();
        assert!((now - value("process_start_time_seconds")).abs() < 3600.0);
    }
}
