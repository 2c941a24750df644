//! Decides whether the first member of a group may join here, or would repeat records that it has read at the source.
//!
//! A group waits without a limit only while the source says that it has members there. All times are monotonic.

use ottla_groups_core::coordinator::MirroredGroup;
use std::collections::BTreeMap;

/// A source that has not been reached for this long is not asked about unknown names.
const SILENCE_MS: u64 = 5_000;
/// A group waits this long for a source that does not respond, or for a copy that lags.
const PATIENCE_MS: u64 = 30_000;
/// A refused member repeats its request within this time.
const RETRY_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub struct Gate {
    /// Only groups that the source has.
    groups: BTreeMap<String, Arrival>,
    reached_ms: Option<u64>,
}

#[derive(Debug, Default)]
struct Arrival {
    refused_ms: Option<u64>,
    /// When the final offsets were requested from the source.
    read_ms: Option<u64>,
    incomplete_since_ms: Option<u64>,
}

/// The question for the source before a member joins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Inquiry {
    None,
    /// Without a response, the member joins.
    WhetherMirrored,
    /// Without a response, the member waits.
    WhetherDeparted,
}

/// The state of a group at the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Departure {
    HasMembers,
    /// The final offsets are not stored here yet.
    Incomplete,
    Complete,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    Join,
    JoinWithoutFinalOffsets,
    BeginWaiting,
    KeepWaiting,
}

impl Gate {
    /// Forgets the groups that have stopped asking. The first call begins the time for the source to respond.
    pub fn begin_round(&mut self, now_ms: u64) {
        let is_recent = |at_ms: u64| now_ms < at_ms + PATIENCE_MS;
        self.groups.retain(|_, arrival| arrival.refused_ms.max(arrival.read_ms).is_some_and(is_recent));
        self.reached_ms.get_or_insert(now_ms);
    }

    pub fn reach_source(&mut self, now_ms: u64) {
        self.reached_ms = Some(now_ms);
    }

    #[must_use]
    pub fn is_silent(&self, now_ms: u64) -> bool {
        self.reached_ms.is_some_and(|at_ms| now_ms > at_ms + SILENCE_MS)
    }

    #[must_use]
    pub fn inquiry(&self, group: &str, relation: MirroredGroup, has_topics: bool, now_ms: u64) -> Inquiry {
        match relation {
            MirroredGroup::Moved => Inquiry::None,
            MirroredGroup::Copied => Inquiry::WhetherDeparted,
            MirroredGroup::Unknown if self.groups.contains_key(group) => Inquiry::WhetherDeparted,
            MirroredGroup::Unknown if has_topics && !self.is_silent(now_ms) => Inquiry::WhetherMirrored,
            MirroredGroup::Unknown => Inquiry::None,
        }
    }

    /// Decides about a member that arrived at `asked_ms`. Members of one group can be decided in any order.
    pub fn decide(&mut self, group: &str, departure: Departure, asked_ms: u64, now_ms: u64) -> Admission {
        if departure == Departure::Complete {
            return Admission::Join;
        }
        let arrival = self.groups.entry(group.to_owned()).or_default();
        let is_first = arrival.refused_ms.is_none();
        arrival.refused_ms = arrival.refused_ms.max(Some(asked_ms));
        arrival.incomplete_since_ms =
            (departure == Departure::Incomplete).then(|| arrival.incomplete_since_ms.unwrap_or(asked_ms));
        let admission = match arrival.incomplete_since_ms {
            Some(since_ms) if now_ms >= since_ms + PATIENCE_MS => Admission::JoinWithoutFinalOffsets,
            _ if is_first => Admission::BeginWaiting,
            _ => Admission::KeepWaiting,
        };
        self.check();
        admission
    }

    pub fn read_final_offsets(&mut self, group: &str, requested_ms: u64) {
        let arrival = self.groups.entry(group.to_owned()).or_default();
        arrival.read_ms = arrival.read_ms.max(Some(requested_ms));
        self.check();
    }

    /// A round that began at `began_ms` must not replace offsets that were read later.
    #[must_use]
    pub fn has_read_since(&self, group: &str, began_ms: u64) -> bool {
        self.groups.get(group).is_some_and(|arrival| arrival.read_ms >= Some(began_ms))
    }

    /// The groups whose members were just refused.
    pub fn held_back(&self, now_ms: u64) -> impl Iterator<Item = &String> {
        self.groups.iter().filter_map(move |(group, arrival)| {
            let is_asking = now_ms < arrival.refused_ms? + RETRY_MS;
            (is_asking && arrival.refused_ms > arrival.read_ms).then_some(group)
        })
    }

    fn check(&self) {
        for (group, arrival) in self.groups.iter().filter(|_| cfg!(debug_assertions)) {
            assert!(
                arrival.refused_ms.or(arrival.read_ms).is_some(),
                "{group} is remembered without a reason"
            );
            assert!(arrival.incomplete_since_ms <= arrival.refused_ms, "{group} waits without a refusal");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_members_at_the_source_make_a_group_wait_without_a_limit() {
        let mut gate = Gate::default();
        for (now_ms, departure, expected) in [
            (0, Departure::Incomplete, Admission::BeginWaiting),
            (29_000, Departure::HasMembers, Admission::KeepWaiting),
            (58_000, Departure::HasMembers, Admission::KeepWaiting),
            (60_000, Departure::Incomplete, Admission::KeepWaiting),
            (89_999, Departure::Incomplete, Admission::KeepWaiting),
            (90_000, Departure::Incomplete, Admission::JoinWithoutFinalOffsets),
            (120_000, Departure::Incomplete, Admission::BeginWaiting),
            (120_001, Departure::Complete, Admission::Join),
        ] {
            gate.begin_round(now_ms);
            assert_eq!(gate.decide("g", departure, now_ms, now_ms), expected, "at {now_ms}");
        }
    }

    #[test]
    fn a_silent_source_delays_only_its_own_groups() {
        let mut gate = Gate::default();
        gate.begin_round(0);
        gate.decide("seen", Departure::HasMembers, 0, 0);
        assert_eq!(gate.inquiry("new", MirroredGroup::Unknown, true, 5_000), Inquiry::WhetherMirrored);
        assert_eq!(gate.inquiry("new", MirroredGroup::Unknown, true, 5_001), Inquiry::None);
        assert_eq!(gate.inquiry("seen", MirroredGroup::Unknown, true, 5_001), Inquiry::WhetherDeparted);
        assert_eq!(gate.inquiry("seen", MirroredGroup::Moved, true, 5_001), Inquiry::None);
    }
}
