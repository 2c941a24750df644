//! Rate limits for log lines that a peer can trigger at will.

use parking_lot::Mutex;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Allows one log line per second.
#[derive(Debug, Default)]
pub struct LogLimit {
    second: AtomicU64,
    suppressed: AtomicU64,
}

impl LogLimit {
    pub const fn new() -> Self {
        Self { second: AtomicU64::new(0), suppressed: AtomicU64::new(0) }
    }

    /// Returns the number of lines suppressed since the last one, or `None` to suppress this line.
    pub fn pass(&self) -> Option<u64> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
        if self.second.swap(now, Relaxed) == now {
            self.suppressed.fetch_add(1, Relaxed);
            return None;
        }
        Some(self.suppressed.swap(0, Relaxed))
    }
}

/// Allows one log line per minute and subject, so that a noisy client does not hide another.
#[derive(Debug)]
pub struct RepeatLimit(Mutex<Vec<Subject>>);

#[derive(Debug)]
struct Subject {
    hash: u64,
    logged_at: Instant,
    suppressed: u64,
}

impl RepeatLimit {
    const INTERVAL: Duration = Duration::from_secs(60);
    /// Further subjects within one interval are not logged.
    const SUBJECTS: usize = 60;

    #[allow(clippy::new_without_default, reason = "a limit is a static, which needs a constant")]
    pub const fn new() -> Self {
        Self(Mutex::new(Vec::new()))
    }

    /// Like [`LogLimit::pass`], but counts each `subject` separately.
    pub fn pass(&self, subject: impl Hash) -> Option<u64> {
        self.pass_at(Instant::now(), BuildHasherDefault::<DefaultHasher>::new().hash_one(subject))
    }

    fn pass_at(&self, now: Instant, hash: u64) -> Option<u64> {
        let is_recent = |subject: &Subject| now.duration_since(subject.logged_at) < Self::INTERVAL;
        let logged = Subject { hash, logged_at: now, suppressed: 0 };
        let mut subjects = self.0.lock();
        match subjects.iter_mut().find(|subject| subject.hash == hash) {
            Some(known) if is_recent(known) => {
                known.suppressed += 1;
                None
            }
            Some(known) => Some(std::mem::replace(known, logged).suppressed),
            None => {
                subjects.retain(is_recent);
                (subjects.len() < Self::SUBJECTS).then(|| subjects.push(logged)).map(|()| 0)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_subject_has_its_own_minute_and_the_subjects_are_bounded() {
        let (limit, start) = (RepeatLimit::new(), Instant::now());
        assert_eq!([1, 1, 1, 2].map(|hash| limit.pass_at(start, hash)), [Some(0), None, None, Some(0)]);
        assert_eq!(
            (3..1000).filter_map(|hash| limit.pass_at(start, hash)).count(),
            RepeatLimit::SUBJECTS - 2
        );
        assert_eq!(
            [1, 999].map(|hash| limit.pass_at(start + RepeatLimit::INTERVAL, hash)),
            [Some(2), Some(0)]
        );
    }
}
