//! The only place in the broker that reads the time: monotonic for durations, wall clock for what Kafka stores.

use ottla_runtime::clock;
use ottla_types::{TimestampMs, Timestamps};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// Both clocks of the process.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    origin: Instant,
}

impl Clock {
    /// A clock whose monotonic time begins now.
    #[must_use]
    pub fn start() -> Self {
        Self { origin: Instant::now() }
    }

    /// Monotonic milliseconds since the process began.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.ms_at(Instant::now())
    }

    /// Like [`Self::now_ms`], from the last reading of this thread. Use this for what every record passes through.
    #[must_use]
    pub fn recent_ms(&self) -> u64 {
        self.ms_at(clock::recent())
    }

    /// Like [`Self::recent_ms`], for both clocks.
    #[must_use]
    pub fn recent(&self) -> Timestamps {
        Timestamps { now_ms: self.recent_ms(), wall_ms: unix_ms(clock::recent_wall()) }
    }

    fn ms_at(&self, instant: Instant) -> u64 {
        u64::try_from((instant - self.origin).as_millis()).unwrap_or(u64::MAX)
    }

    /// Milliseconds since the Unix epoch; 0 if the machine's clock stands before it.
    #[must_use]
    pub fn wall_ms(&self) -> TimestampMs {
        unix_ms(self.wall())
    }

    #[must_use]
    pub fn wall(&self) -> SystemTime {
        SystemTime::now()
    }

    /// Reads the monotonic clock and the wall clock together.
    #[must_use]
    pub fn now(&self) -> Timestamps {
        Timestamps { now_ms: self.now_ms(), wall_ms: self.wall_ms() }
    }
}

fn unix_ms(time: SystemTime) -> TimestampMs {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    TimestampMs::try_from(since.as_millis()).unwrap_or(TimestampMs::MAX)
}
