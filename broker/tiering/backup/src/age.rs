//! Measures the age of the published moment on a broker's own clock, since that of its taker may be wrong.

use std::collections::BTreeMap;

/// When a broker first saw the published moment and the latest one begin. The first that it saw may be any age.
#[derive(Debug, Default)]
pub struct Sightings(BTreeMap<u64, Option<u64>>);

impl Sightings {
    pub fn observe(&mut self, begun: u64, published: u64, now_ms: u64) {
        let seen_ms = (!self.0.is_empty()).then_some(now_ms);
        self.0.entry(begun).or_insert(seen_ms);
        self.0.retain(|number, _| (published..=begun).contains(number));
        let first = self.0.keys().next().copied();
        self.0.retain(|number, _| Some(*number) == first || *number == begun);
    }

    /// `None` if the moment was begun before the broker's start.
    #[must_use]
    pub fn age_ms(&self, now_ms: u64) -> Option<u64> {
        Some(now_ms.saturating_sub((*self.0.values().next()?)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_ages_from_its_beginning_until_a_later_one_is_published() {
        let mut sightings = Sightings::default();
        let steps = [(5, 4), (5, 5), (6, 5), (6, 6), (7, 6), (8, 6), (8, 8), (9, 9)];
        let ages = (0..).zip(steps).map(|(now_ms, (begun, published))| {
            sightings.observe(begun, published, now_ms);
            sightings.age_ms(now_ms)
        });
        assert_eq!(Vec::from_iter(ages), [None, None, None, Some(1), Some(2), Some(3), Some(1), Some(0)]);
    }
}
