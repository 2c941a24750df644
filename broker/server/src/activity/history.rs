//! Keeps a day of measurements in a fixed amount of memory, at three resolutions.

use ottla_protocol::cluster_admin::activity::{POINTS, Period, Series};
use std::collections::BTreeMap;

/// The factor by which the rank of a subject falls with each sample.
const DECAY: f32 = 0.995;

/// A ring of means. NaN stands for an interval without a measurement.
#[derive(Debug, Clone)]
struct Ring {
    values: [f32; POINTS],
    /// The number of the latest interval, and of the measurements in it.
    interval: u64,
    count: u32,
}

#[derive(Debug, Clone)]
pub struct History([Ring; Period::ALL.len()]);

impl Default for History {
    fn default() -> Self {
        Self(Period::ALL.map(|_| Ring { values: [f32::NAN; POINTS], interval: 0, count: 0 }))
    }
}

fn slot(interval: u64) -> usize {
    (interval % POINTS as u64) as usize
}

impl History {
    pub fn record(&mut self, time_ms: u64, value: Option<u64>) {
        let Some(value) = value else { return };
        for (ring, period) in self.0.iter_mut().zip(Period::ALL) {
            let interval = time_ms / period.step_ms();
            if interval != ring.interval {
                // If the clock has gone back, the values that are now in the future are cleared.
                let passed = interval.min(ring.interval) + 1..=interval.max(ring.interval);
                passed.take(POINTS).for_each(|passed| ring.values[slot(passed)] = f32::NAN);
                (ring.interval, ring.count) = (interval, 0);
            }
            ring.count += 1;
            let mean = &mut ring.values[slot(interval)];
            *mean = if ring.count == 1 {
                value as f32
            } else {
                *mean + (value as f32 - *mean) / ring.count as f32
            };
        }
    }

    /// The series that ends with the interval of `time_ms`.
    pub fn series(&self, period: Period, time_ms: u64) -> Series {
        let ring = &self.0[period as usize];
        let value = |age| {
            let interval = (time_ms / period.step_ms()).checked_sub(age)?;
            let value = ring.values[slot(interval)];
            (ring.interval.checked_sub(interval)? < POINTS as u64 && !value.is_nan())
                .then_some(value.ceil() as u64)
        };
        (0..POINTS as u64).rev().map(value).collect()
    }
}

/// `N` histories for each of at most `LIMIT` subjects: the watched ones, and then those with the highest recent values.
#[derive(Debug, Default)]
pub struct Busiest<K, const N: usize, const LIMIT: usize>(BTreeMap<K, (f32, Box<[History; N]>)>);

impl<K: Ord, const N: usize, const LIMIT: usize> Busiest<K, N, LIMIT> {
    /// Forgets the subjects that are not among `samples`.
    pub fn record(
        &mut self,
        time_ms: u64,
        samples: impl Iterator<Item = (K, [Option<u64>; N])>,
        is_watched: impl Fn(&K) -> bool,
    ) {
        let mut known = std::mem::take(&mut self.0);
        let ranked = samples.map(|(key, values)| {
            let (peak, histories) = known.remove(&key).unzip();
            let rank = values
                .iter()
                .flatten()
                .fold(peak.unwrap_or(0.0) * DECAY, |peak, value| peak.max(*value as f32));
            // A newcomer must be twice as busy, so that similar subjects do not keep replacing each other.
            let priority =
                (is_watched(&key), if histories.is_some() { (2.0 * rank + 1.0) as u64 } else { rank as u64 });
            (priority, key, values, rank, histories)
        });
        let keep_busiest = |kept: &mut Vec<((bool, u64), _, _, _, _)>| {
            kept.sort_unstable_by_key(|(priority, ..)| std::cmp::Reverse(*priority));
            kept.truncate(LIMIT);
        };
        let mut kept = Vec::new();
        for subject in ranked {
            kept.push(subject);
            if kept.len() >= 16 * LIMIT {
                keep_busiest(&mut kept);
            }
        }
        keep_busiest(&mut kept);
        for (_, key, values, rank, histories) in kept {
            let mut histories =
                histories.unwrap_or_else(|| Box::new(std::array::from_fn(|_| History::default())));
            histories.iter_mut().zip(values).for_each(|(history, value)| history.record(time_ms, value));
            self.0.insert(key, (rank, histories));
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (&K, &[History; N])> {
        self.0.iter().map(|(key, (_, histories))| (key, &**histories))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START_MS: u64 = 720_000_000;

    #[test]
    fn longer_periods_have_means_and_missed_samples_leave_gaps() {
        let mut history = History::default();
        history.record(START_MS, Some(10));
        history.record(START_MS + 10_000, Some(30));
        assert_eq!(
            history.series(Period::TenMinutes, START_MS + 10_000)[POINTS - 4..],
            [None, Some(10), None, Some(30)]
        );
        assert_eq!(history.series(Period::TwoHours, START_MS + 60_000)[POINTS - 2..], [Some(20), None]);
    }

    #[test]
    fn a_jump_of_the_clock_shows_no_value_at_a_wrong_time() {
        for later_ms in [START_MS + 615_000, START_MS - 15_000] {
            let mut history = History::default();
            history.record(START_MS, Some(10));
            history.record(later_ms, Some(7));
            assert_eq!(
                Vec::from_iter(history.series(Period::TenMinutes, later_ms).into_iter().flatten()),
                [7]
            );
        }
    }

    #[test]
    fn watched_and_much_busier_subjects_replace_others() {
        let mut table = Busiest::<usize, 1, 2>::default();
        let mut kept = |values: [u64; 3], watched| {
            table.record(START_MS, values.map(|value| [Some(value)]).into_iter().enumerate(), |key| {
                Some(*key) == watched
            });
            Vec::from_iter(table.iter().map(|(key, _)| *key))
        };
        assert_eq!(kept([100, 50, 1], None), [0, 1]);
        assert_eq!(kept([100, 50, 60], None), [0, 1]);
        assert_eq!(kept([100, 50, 500], None), [0, 2]);
        assert_eq!(kept([100, 0, 500], Some(1)), [1, 2]);
    }
}
