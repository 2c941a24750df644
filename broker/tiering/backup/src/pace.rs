//! Limits the unfilled objects that a broker uploads for its backup. A cloud charges for each request.

/// With the default interval of a minute, this is one each second.
const OBJECTS_PER_INTERVAL: u64 = 60;

/// Why a partition wants to upload its last records. The least is served first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// A client waits to delete the records.
    Awaited,
    /// The pending moment needs them.
    Marked,
    /// No moment has asked for the records that have waited since this time.
    Waiting(i64),
    /// The partition has many small objects, which would be merged.
    Untidy,
}

#[derive(Debug)]
pub struct Pace {
    gap_us: u64,
    next_us: u64,
}

impl Pace {
    #[must_use]
    pub const fn new(interval_ms: u64) -> Self {
        Self { gap_us: interval_ms * 1_000 / OBJECTS_PER_INTERVAL, next_us: 0 }
    }

    /// Returns those of `wanting` whose turn has come. The caller asks about every `tick_ms`, and an idle time saves up
    /// no more turns than fall between two calls.
    pub fn admit<T>(&mut self, now_ms: u64, tick_ms: u64, mut wanting: Vec<(Urgency, T)>) -> Vec<T> {
        let now_us = now_ms * 1_000;
        let saved_us = (tick_ms * 1_000).saturating_sub(self.gap_us).max(self.gap_us / 4);
        self.next_us = self.next_us.max(now_us.saturating_sub(saved_us));
        wanting.sort_by_key(|(urgency, _)| *urgency);
        let mut admitted = Vec::new();
        for (_, wanted) in wanting {
            if self.next_us > now_us {
                break;
            }
            self.next_us += self.gap_us;
            admitted.push(wanted);
        }
        admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_uploads_sixty_objects_in_an_interval_however_often_it_asks() {
        for (interval_ms, tick_ms, step_ms) in [(60_000, 1_000, 1_020), (60_000, 1_000, 20), (200, 100, 100)]
        {
            let mut pace = Pace::new(interval_ms);
            let times = (1_000_000..1_000_000 + 10 * interval_ms).step_by(step_ms);
            let admitted =
                times.map(|now_ms| pace.admit(now_ms, tick_ms, vec![(Urgency::Marked, ()); 500]).len());
            let count: usize = admitted.sum();
            assert!((585..=601).contains(&count), "{count} with steps of {step_ms} ms");
        }
    }

    #[test]
    fn a_waiting_client_precedes_the_moment_and_that_precedes_the_oldest_records() {
        let order =
            [Urgency::Awaited, Urgency::Marked, Urgency::Waiting(1), Urgency::Waiting(2), Urgency::Untidy];
        let wanting = order.iter().rev().map(|urgency| (*urgency, *urgency)).collect();
        assert_eq!(Pace::new(60).admit(1_000, 1_000, wanting), order);
    }
}
