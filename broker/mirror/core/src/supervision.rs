//! Decides when the supervisor of a mirror reads the source's topics, and when it fails a copy. Times are monotonic.

use super::Objection;
use ottla_types::TopicId;
use ottla_types::mirror::Failure;
use std::collections::BTreeMap;

/// The source lists all its topics no more often than this, unless settings are copied more often.
const DISCOVERY_INTERVAL_MS: u64 = 3_000;

#[derive(Debug, Default)]
pub struct Supervision {
    suspected_since_ms: BTreeMap<TopicId, u64>,
    discovered_ms: Option<u64>,
    refreshed_ms: Option<u64>,
    /// The [`Demand::size`] of the last copy of settings and ACLs.
    refreshed_size: usize,
}

/// The state of a mirror that decides about a discovery.
#[derive(Debug, Clone, Copy)]
pub struct Demand {
    /// The number of its topics and patterns.
    pub size: usize,
    pub refresh_interval_ms: u64,
    pub is_paused: bool,
    /// A promotion takes the last partitions, settings and ACLs along.
    pub ends_drain: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Discovery {
    NewTopics,
    /// Also the settings and the ACLs.
    Full,
}

impl Supervision {
    /// Takes all objections of a round, and returns the topics that fail. A suspicion must last without a break.
    pub fn judge(&mut self, objections: Vec<(TopicId, Objection)>, now_ms: u64) -> Vec<(TopicId, Failure)> {
        let before = std::mem::take(&mut self.suspected_since_ms);
        let mut failures = Vec::new();
        for (topic, objection) in objections {
            match objection {
                Objection::Fail(failure) => failures.push((topic, failure)),
                Objection::Suspect(failure) => {
                    let since_ms = before.get(&topic).copied().unwrap_or(now_ms);
                    self.suspected_since_ms.insert(topic, since_ms);
                    failures
                        .extend((now_ms >= since_ms + Objection::PATIENCE_MS).then_some((topic, failure)));
                }
                Objection::Wait(_) => {}
            }
        }
        self.check(now_ms);
        failures
    }

    #[must_use]
    pub fn due(&self, demand: Demand, now_ms: u64) -> Option<Discovery> {
        let is_older = |at_ms: Option<u64>, age_ms: u64| at_ms.is_none_or(|at_ms| now_ms - at_ms >= age_ms);
        let is_stale =
            demand.size != self.refreshed_size || is_older(self.refreshed_ms, demand.refresh_interval_ms);
        if demand.is_paused {
            None
        } else if is_stale || demand.ends_drain {
            Some(Discovery::Full)
        } else {
            is_older(self.discovered_ms, DISCOVERY_INTERVAL_MS).then_some(Discovery::NewTopics)
        }
    }

    /// A discovery that has failed stays due.
    pub fn complete(&mut self, discovery: Discovery, demand: Demand, now_ms: u64) {
        self.discovered_ms = Some(now_ms);
        if discovery == Discovery::Full {
            self.refreshed_ms = Some(now_ms);
            self.refreshed_size = demand.size;
        }
        self.check(now_ms);
    }

    fn check(&self, now_ms: u64) {
        debug_assert_eq!(
            self.discovered_ms.is_some(),
            self.refreshed_ms.is_some(),
            "the first discovery is full"
        );
        debug_assert!(self.refreshed_ms <= self.discovered_ms);
        debug_assert!(self.suspected_since_ms.values().all(|since_ms| *since_ms <= now_ms));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_types::mirror::FailureCause;

    #[test]
    fn settings_are_copied_at_intervals_for_new_topics_and_before_a_drain_ends() {
        let usual = Demand { size: 1, refresh_interval_ms: 60_000, is_paused: false, ends_drain: false };
        let mut supervision = Supervision::default();
        assert_eq!(supervision.due(usual, 0), Some(Discovery::Full));
        supervision.complete(Discovery::Full, usual, 0);
        for (demand, now_ms, expected) in [
            (usual, 2_999, None),
            (usual, 3_000, Some(Discovery::NewTopics)),
            (usual, 60_000, Some(Discovery::Full)),
            (Demand { size: 2, ..usual }, 1, Some(Discovery::Full)),
            (Demand { ends_drain: true, ..usual }, 1, Some(Discovery::Full)),
            (Demand { is_paused: true, ..usual }, 60_000, None),
        ] {
            assert_eq!(supervision.due(demand, now_ms), expected, "{demand:?} at {now_ms}");
        }
    }

    #[test]
    fn a_topic_fails_only_after_an_unbroken_suspicion() {
        let absent = || {
            vec![(TopicId::ZERO, Objection::Suspect(Failure::new(FailureCause::TopicDeleted, String::new())))]
        };
        let mut supervision = Supervision::default();
        for (now_ms, objections, failures) in [
            (0, absent(), 0),
            (5_000, Vec::new(), 0),
            (10_000, absent(), 0),
            (19_999, absent(), 0),
            (20_000, absent(), 1),
        ] {
            assert_eq!(supervision.judge(objections, now_ms).len(), failures, "at {now_ms}");
        }
    }
}
