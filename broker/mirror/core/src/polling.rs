//! Chooses the groups whose offsets a broker reads in a round, so that idle ones cost the source few requests.

use std::collections::BTreeMap;

/// The requests for idle groups that all brokers together send in a round of 2 s.
const IDLE_REQUESTS: usize = 18;
/// A group is read in every round for this long after its offsets have changed,
const ACTIVE_MS: u64 = 600_000;
/// and after it was found. Consumers commit every 5 s by default.
const TRIAL_MS: u64 = 6_000;

#[derive(Debug, Default)]
pub struct Polling {
    groups: BTreeMap<String, Seen>,
}

#[derive(Debug)]
struct Seen {
    digest: u64,
    read_ms: u64,
    active_until_ms: u64,
}

impl Polling {
    /// `digest` is a hash of the group's offsets at the source.
    pub fn observe(&mut self, group: &str, digest: u64, now_ms: u64) {
        let active_until_ms = match self.groups.get(group) {
            None => now_ms + TRIAL_MS,
            Some(seen) if seen.digest == digest => seen.active_until_ms,
            Some(_) => now_ms + ACTIVE_MS,
        };
        self.groups.insert(group.to_owned(), Seen { digest, read_ms: now_ms, active_until_ms });
    }

    /// The next round reads the group again.
    pub fn forget(&mut self, group: &str) {
        self.groups.remove(group);
    }

    pub fn retain(&mut self, exists: impl Fn(&str) -> bool) {
        self.groups.retain(|group, _| exists(group));
    }

    /// Returns the groups that this round leaves out. Each of `requests` has the groups that one request can read.
    #[must_use]
    pub fn resting<'a>(&self, requests: &[&'a [String]], brokers: usize, now_ms: u64) -> Vec<&'a String> {
        let read_ms_if_idle = |group: &String| {
            self.groups.get(group).filter(|seen| seen.active_until_ms <= now_ms).map(|seen| seen.read_ms)
        };
        // `None` is the least value, so one active group keeps its request out of this list.
        let mut idle: Vec<_> = requests
            .iter()
            .filter_map(|groups| Some((groups.iter().map(read_ms_if_idle).min()??, *groups)))
            .collect();
        idle.sort_unstable();
        let share = (IDLE_REQUESTS / brokers.max(1)).max(1);
        idle.into_iter().skip(share).flat_map(|(_, groups)| groups).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_groups_take_turns_and_an_active_one_never_rests() {
        let groups: Vec<String> = (0..31).map(|index| index.to_string()).collect();
        let requests: Vec<_> = groups.chunks(1).collect();
        let mut polling = Polling::default();
        let mut reads = [0; 31];
        for round in 0..23 {
            let resting = polling.resting(&requests, 6, round * 2_000);
            assert_eq!(resting.len(), if round < 3 { 0 } else { 27 });
            for (index, group) in groups.iter().enumerate().filter(|(_, group)| !resting.contains(group)) {
                polling.observe(group, if index == 30 { round.min(1) } else { 0 }, round * 2_000);
                reads[index] += 1;
            }
        }
        assert_eq!((&reads[..30], reads[30]), (&[5; 30][..], 23));
    }
}
