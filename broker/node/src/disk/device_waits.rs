//! Decides when a read or a sync is overdue.
//!
//! Such a call may rightly take minutes, because it queues behind everything that was written before it. So its age
//! counts only from the last sign that the device was busy. Recent writes excuse it too: a virtual disk shows no
//! progress while it flushes its cache, and network file systems show none at all.

use ottla_storage::Completed;
use std::time::{Duration, Instant};

/// Every call may wait this long without an excuse.
const GRACE: Duration = Duration::from_secs(10);
/// Nothing excuses a longer wait. A device can lose one request while it serves the others.
const MAX_WAIT: Duration = Duration::from_secs(600);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// A device is busy if it reaches one of these rates.
const BUSY_REQUESTS_PER_SECOND: f64 = 20.0;
const BUSY_BYTES_PER_SECOND: f64 = 250e3;
/// A working device is assumed to write back 8 MB/s at least.
const WRITEBACK_NANOS_PER_BYTE: u64 = 125;
/// The longest time that writes excuse, with and without the device's counters.
const MAX_BACKLOG_WITH_COUNTERS: Duration = Duration::from_secs(30);
pub(super) const MAX_BACKLOG: Duration = Duration::from_secs(120);

/// The time that a slow device would still need for the recent writes.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    until: Option<Instant>,
}

impl Backlog {
    pub fn add(&mut self, bytes: usize, now: Instant) {
        let added = Duration::from_nanos(bytes as u64 * WRITEBACK_NANOS_PER_BYTE);
        self.until = Some(now + (self.at(now) + added).min(MAX_BACKLOG));
    }

    pub fn at(&self, now: Instant) -> Duration {
        self.until.map_or(Duration::ZERO, |until| until.saturating_duration_since(now))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Wait {
    pub started: Instant,
    pub backlog: Duration,
}

#[derive(Debug, Clone, Copy)]
struct Sample {
    at: Instant,
    completed: Option<Completed>,
    last_busy: Instant,
}

/// The running calls in one direction, oldest first.
#[derive(Debug, Default)]
pub(super) struct DeviceWaits {
    running: Vec<Wait>,
    sample: Option<Sample>,
}

impl DeviceWaits {
    pub fn begin(&mut self, wait: Wait) {
        self.running.push(wait);
    }

    pub fn end(&mut self, wait: Wait) {
        let index = self.running.iter().position(|it| *it == wait).expect("a call ends only once");
        self.running.remove(index);
        if index == 0 {
            // The device has made progress, so the calls behind this one are watched anew.
            self.sample = None;
        }
    }

    pub fn oldest_start(&self) -> Option<Instant> {
        self.running.first().map(|wait| wait.started)
    }

    /// The time by which the oldest call is overdue. Reads the device's counters at most once a second.
    pub fn overdue(&mut self, now: Instant, counters: impl FnOnce() -> Option<Completed>) -> Duration {
        let Some(oldest) = self.running.first().filter(|wait| now >= wait.started + SAMPLE_INTERVAL) else {
            return Duration::ZERO;
        };
        let sample = match self.sample {
            Some(recent) if now < recent.at + SAMPLE_INTERVAL => recent,
            Some(previous) => previous.followed_by(counters(), now),
            // Nothing is known about the time before the first sample.
            None => Sample { at: now, completed: counters(), last_busy: now },
        };
        self.sample = Some(sample);
        let max_backlog = if sample.completed.is_some() { MAX_BACKLOG_WITH_COUNTERS } else { MAX_BACKLOG };
        let excused_until = sample.last_busy.max(oldest.started + oldest.backlog.min(max_backlog));
        now.saturating_duration_since((excused_until + GRACE).min(oldest.started + MAX_WAIT))
    }
}

impl Sample {
    fn followed_by(self, completed: Option<Completed>, now: Instant) -> Self {
        let seconds = (now - self.at).as_secs_f64();
        let was_busy = self.completed.zip(completed).is_some_and(|(before, after)| {
            after.requests.wrapping_sub(before.requests) as f64 >= BUSY_REQUESTS_PER_SECOND * seconds
                || after.bytes.wrapping_sub(before.bytes) as f64 >= BUSY_BYTES_PER_SECOND * seconds
        });
        Self { at: now, completed, last_busy: if was_busy { now } else { self.last_busy } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The last second in which a call that never returns is not yet overdue.
    fn patience(written_bytes: usize, counters: impl Fn(u64) -> Option<Completed>) -> u64 {
        let started = Instant::now();
        let mut backlog = Backlog::default();
        backlog.add(written_bytes, started);
        let mut waits = DeviceWaits::default();
        waits.begin(Wait { started, backlog: backlog.at(started) });
        let is_excused = |second: &u64| {
            waits.overdue(started + Duration::from_secs(*second), || counters(*second)).is_zero()
        };
        (0..1_000).take_while(is_excused).last().unwrap()
    }

    #[test]
    fn a_trickle_of_other_work_is_no_excuse() {
        assert_eq!(patience(0, |_| Some(Completed::default())), 11);
        assert_eq!(patience(0, |second| Some(Completed { requests: second, bytes: second * 4_096 })), 11);
    }

    #[test]
    fn a_busy_device_is_an_excuse_while_it_lasts_and_up_to_a_limit() {
        assert_eq!(patience(0, |second| Some(Completed { requests: 0, bytes: second.min(90) << 20 })), 100);
        assert_eq!(patience(0, |second| Some(Completed { requests: second * 20, bytes: 0 })), 600);
    }

    #[test]
    fn recent_writes_excuse_a_device_that_shows_no_progress() {
        assert_eq!(patience(0, |_| None), 11);
        assert_eq!(patience(400_000_000, |_| None), 60);
        assert_eq!(patience(4_000_000_000, |_| None), 130);
        assert_eq!(patience(400_000_000, |_| Some(Completed::default())), 40);
    }

    #[test]
    fn only_the_end_of_the_oldest_call_is_progress() {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let calls = [0, 1, 2].map(|second| Wait { started: at(second), backlog: Duration::ZERO });
        let mut waits = DeviceWaits::default();
        calls.into_iter().for_each(|call| waits.begin(call));
        assert_eq!(waits.overdue(at(2), || None).as_secs(), 0);
        waits.end(calls[2]);
        assert_eq!(waits.overdue(at(20), || None).as_secs(), 8);
        waits.end(calls[0]);
        assert_eq!(waits.overdue(at(21), || None).as_secs(), 0);
    }
}
