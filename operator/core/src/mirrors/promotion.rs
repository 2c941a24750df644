//! Carries out the entries of `spec.promote`.
//!
//! A finished entry is recorded and never repeated. It would otherwise stop a topic that the source creates
//! later, or one that is mirrored again after a failback.

use super::status::{self, PROMOTED, Verdict};
use super::{Described, Fence, MirrorPlan, patterns, progress};
use crate::decoding;
use crate::mirror::{Mirror, MirrorStatus, Promotion, PromotionStatus};
use ottla_types::mirror::{DEFAULT_QUIET_PERIOD_MS, MirrorAction, MirrorState, Properties, TopicStatus};
use std::collections::BTreeMap;

/// The unfinished entries of one Mirror.
pub(super) struct Promotions<'a> {
    open: Vec<Open<'a>>,
    source_cluster_id: &'a str,
}

struct Open<'a> {
    entry: &'a Promotion,
    /// The matching topics that are not writable yet.
    topics: BTreeMap<&'a str, &'a TopicStatus>,
    /// The patterns that match no topic of the mirror, which the brokers refuse.
    unmatched: Vec<&'a str>,
}

impl<'a> Promotions<'a> {
    /// Records the entries that have finished, and reports on the first of the others.
    pub(super) fn observe(mirror: &'a Mirror, described: &'a Described, status: &mut MirrorStatus) -> Self {
        let entries = &mirror.spec.promote;
        // An unreadable list looks empty, which must not erase the record.
        status.promotions.retain(|it| entries.contains(&it.entry) || decoding::spec_error(mirror).is_some());
        let is_started = status.started.as_ref() == Some(&mirror.spec.topics);
        let mut open = Vec::new();
        for entry in entries {
            if status.promotions.iter().any(|it| it.done && it.entry == *entry) {
                continue;
            }
            let one = Open::new(entry, described);
            // A selection that has not started may add topics to a planned promotion.
            if one.topics.is_empty() && one.unmatched.is_empty() && (is_started || entry.force) {
                record(status, entry, true);
            } else {
                open.push(one);
            }
        }
        if let Some((reason, message)) = open.first().map(Open::progress) {
            status::set(status, PROMOTED, false, reason, &message);
        }
        Self { open, source_cluster_id: &described.source_cluster_id }
    }

    /// Stops the topics of an entry with `force`. A mistake in one pattern does not hold up the others.
    pub(super) fn fail_over(&self, plan: &mut MirrorPlan) -> Option<Verdict> {
        let due = self.open.iter().find(|open| {
            // An entry with such a mistake never finishes, and must not stay in force.
            let is_spent = !open.unmatched.is_empty() && open.has_begun(&plan.status);
            open.entry.force && open.is_before(MirrorState::Stopping) && !is_spent
        })?;
        let mut topics = due.entry.topics.clone();
        topics.retain(|pattern| !due.unmatched.contains(&pattern.as_str()));
        record(&mut plan.status, due.entry, false);
        let message = format!("failing over {}", topics.join(", "));
        Some(plan.send(MirrorAction::Stop { topics }, message))
    }

    /// Begins a planned promotion. An entry that is edited during its drain is sent again, which can add a fence.
    pub(super) fn drain(&self, plan: &mut MirrorPlan, config: &Properties) -> Option<Verdict> {
        let due = self.open.iter().find(|open| {
            let has_begun = open.has_begun(&plan.status);
            let target = if has_begun { MirrorState::Draining } else { MirrorState::Stopping };
            !open.entry.force && open.is_before(target) && open.obstacle().is_none()
        })?;
        plan.fence = due.entry.fence_source.then(|| Fence {
            config: config.clone(),
            cluster_id: self.source_cluster_id.to_owned(),
            topics: due.topics.keys().map(|&name| name.to_owned()).collect(),
        });
        record(&mut plan.status, due.entry, false);
        let Promotion { topics, quiet_period_seconds, .. } = due.entry.clone();
        let quiet_period_ms =
            quiet_period_seconds.map_or(DEFAULT_QUIET_PERIOD_MS, |it| u64::from(it.unsigned_abs()) * 1000);
        let message = format!("promoting {}", topics.join(", "));
        Some(plan.send(MirrorAction::Promote { topics, quiet_period_ms }, message))
    }
}

impl<'a> Open<'a> {
    fn new(entry: &'a Promotion, described: &'a Described) -> Self {
        let mut open = Self { entry, topics: BTreeMap::new(), unmatched: Vec::new() };
        for pattern in &entry.topics {
            let regex = patterns::compile(pattern);
            let is_match = |topic: &&TopicStatus| regex.as_ref().is_some_and(|it| it.is_match(&topic.name));
            let mut matching = described.topics.iter().filter(is_match).peekable();
            if matching.peek().is_none() {
                open.unmatched.push(pattern);
            }
            open.topics
                .extend(matching.filter(|it| it.state() != MirrorState::Stopped).map(|it| (&*it.name, it)));
        }
        open
    }

    fn has_begun(&self, status: &MirrorStatus) -> bool {
        status.promotions.iter().any(|it| it.entry == *self.entry)
    }

    fn is_before(&self, state: MirrorState) -> bool {
        self.topics.values().any(|topic| topic.state() < state)
    }

    /// After a fence, producers can write nowhere until the copy is complete, so it has to be nearly so.
    fn obstacle(&self) -> Option<String> {
        let mut needed =
            self.topics.values().filter(|it| self.entry.fence_source || it.state() < MirrorState::Mirroring);
        let unmatched =
            self.unmatched.first().map(|pattern| format!("{pattern:?} matches no mirrored topic"));
        unmatched.or_else(|| needed.find_map(|topic| progress::delay(topic)))
    }

    /// The reason and the message of the condition Promoted.
    fn progress(&self) -> (&'static str, String) {
        if self.topics.is_empty() || self.is_before(MirrorState::Draining) {
            let reason = if self.unmatched.is_empty() { "Waiting" } else { "NoSuchTopic" };
            return (reason, self.obstacle().unwrap_or_default());
        }
        let mut waits = self.topics.values().flat_map(|topic| {
            topic.partitions.iter().filter_map(|it| {
                Some(format!("{}-{}: {}", topic.name, it.partition, it.waiting_for.as_ref()?))
            })
        });
        ("Draining", waits.next().unwrap_or_default())
    }
}

fn record(status: &mut MirrorStatus, entry: &Promotion, done: bool) {
    status.promotions.retain(|it| it.entry != *entry);
    status.promotions.push(PromotionStatus { entry: entry.clone(), done });
}
