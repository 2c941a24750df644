//! Submits the entries of `spec.promote` as handovers, whose rules the brokers apply.
//!
//! A finished entry is recorded and never repeated. It would otherwise stop a topic that the source creates
//! later, or one that is mirrored again after a failback.

use super::status::{self, PROMOTED, Reason, Verdict};
use super::{Described, Fence, MirrorPlan, patterns};
use crate::decoding;
use crate::mirror::{Mirror, MirrorStatus, Promotion, PromotionStatus};
use ottla_types::mirror::{
    DEFAULT_QUIET_PERIOD_MS, HandoverMode, HandoverReport, HandoverRequest, Intent, MirrorState, Properties,
    StopReason, TopicStatus,
};
use std::collections::BTreeMap;

/// The request for one entry.
#[derive(Debug, Clone, PartialEq)]
pub struct HandoverPlan {
    pub request: HandoverRequest,
    /// The access to the source, for the topics that the brokers ask to fence.
    pub fence: Option<Fence>,
    entry: Promotion,
}

impl MirrorPlan {
    /// Takes the brokers' report. Returns the note for an Event if the topics have begun to drain or to stop.
    pub fn record(
        &mut self,
        mirror: &Mirror,
        handover: &HandoverPlan,
        report: &HandoverReport,
    ) -> Option<String> {
        let blocker = report.blockers.first().map(|blocker| ("Blocked", blocker));
        if let Some((reason, message)) = blocker.or(report.waiting_for.as_ref().map(|why| ("Waiting", why))) {
            status::set(&mut self.status, PROMOTED, false, reason, message);
            status::restore_times(&mut self.status, mirror);
            return None;
        }
        record(&mut self.status, &handover.entry, false);
        status::set(&mut self.status, PROMOTED, false, "Draining", "");
        status::restore_times(&mut self.status, mirror);
        let verb = if handover.entry.force { "failing over" } else { "promoting" };
        Some(format!("{verb} {}", handover.request.topics.join(", ")))
    }
}

/// The unfinished entries of one Mirror.
pub(super) struct Promotions<'a> {
    open: Vec<Open<'a>>,
    source_cluster_id: &'a str,
}

struct Open<'a> {
    entry: &'a Promotion,
    /// The matching topics that are not writable yet, or only for a drill.
    topics: BTreeMap<&'a str, &'a TopicStatus>,
    /// The patterns that match no topic of the mirror, which the brokers refuse.
    unmatched: Vec<&'a str>,
    has_drill: bool,
    has_failover: bool,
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
            let one = Open::new(entry, described, entries);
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
            open.entry.force && (open.is_before(MirrorState::Stopping) || open.has_drill) && !is_spent
        })?;
        let mut topics = due.entry.topics.clone();
        topics.retain(|pattern| !due.unmatched.contains(&pattern.as_str()));
        let verdict = Reason::Changing.because(format!("failing over {}", topics.join(", ")));
        let request = HandoverRequest {
            mode: HandoverMode::Run,
            intent: Some(Intent::Failover),
            topics,
            ..HandoverRequest::default()
        };
        plan.handovers.push(HandoverPlan { request, fence: None, entry: due.entry.clone() });
        Some(verdict)
    }

    /// The planned promotions to submit. An entry that is edited during its drain is sent again, which can add a fence.
    pub(super) fn moves(&self, status: &MirrorStatus, config: &Properties) -> Vec<HandoverPlan> {
        let due = self.open.iter().filter(|open| {
            let target = if open.has_begun(status) { MirrorState::Draining } else { MirrorState::Stopping };
            !open.entry.force && open.unmatched.is_empty() && (open.is_before(target) || open.has_drill)
        });
        let plan = |open: &Open<'_>| {
            let entry = open.entry.clone();
            let quiet_period_ms =
                entry.quiet_period_seconds.map(|seconds| u64::from(seconds.unsigned_abs()) * 1000);
            let request = HandoverRequest {
                mode: HandoverMode::Run,
                intent: Some(Intent::Move),
                topics: entry.topics.clone(),
                quiet_period_ms: quiet_period_ms.unwrap_or(DEFAULT_QUIET_PERIOD_MS),
                fence_source: entry.fence_source,
                // A declared failover has already accepted the loss of its topics.
                accept_stopped: open.has_failover && !open.has_drill,
                ..HandoverRequest::default()
            };
            let fence = Fence {
                config: config.clone(),
                cluster_id: self.source_cluster_id.to_owned(),
                topics: Vec::new(),
            };
            HandoverPlan { request, fence: entry.fence_source.then_some(fence), entry }
        };
        due.map(plan).collect()
    }
}

/// If the brokers do not know the intent of a stop, only the spec can declare it a failover.
fn is_in_drill(topic: &TopicStatus, entries: &[Promotion]) -> bool {
    let mut forced = entries.iter().filter(|entry| entry.force).flat_map(|entry| &entry.topics);
    let matches =
        |pattern: &String| patterns::compile(pattern).is_some_and(|regex| regex.is_match(&topic.name));
    let intent = topic.stop_reason.filter(|reason| *reason != StopReason::Kept);
    topic.has_failed_over && intent.map_or_else(|| !forced.any(matches), StopReason::is_drill)
}

impl<'a> Open<'a> {
    fn new(entry: &'a Promotion, described: &'a Described, entries: &[Promotion]) -> Self {
        let mut open = Self {
            entry,
            topics: BTreeMap::new(),
            unmatched: Vec::new(),
            has_drill: false,
            has_failover: false,
        };
        let mut has_existing = false;
        for pattern in &entry.topics {
            let regex = patterns::compile(pattern);
            let is_match = |topic: &&TopicStatus| regex.as_ref().is_some_and(|it| it.is_match(&topic.name));
            let mut matching = described.topics.iter().filter(is_match).peekable();
            if matching.peek().is_none() {
                open.unmatched.push(pattern);
            }
            for topic in matching {
                let is_in_drill = is_in_drill(topic, entries);
                open.has_drill |= is_in_drill;
                open.has_failover |= topic.has_failed_over && !is_in_drill;
                has_existing |= !topic.is_deleted_at_source();
                if is_in_drill || topic.state() != MirrorState::Stopped {
                    open.topics.insert(&topic.name, topic);
                }
            }
        }
        // The brokers leave these out of a move.
        if has_existing && !entry.force {
            open.topics.retain(|_, topic| !topic.is_deleted_at_source());
        }
        open
    }

    fn has_begun(&self, status: &MirrorStatus) -> bool {
        status.promotions.iter().any(|it| it.entry == *self.entry)
    }

    fn is_before(&self, state: MirrorState) -> bool {
        self.topics.values().any(|topic| topic.state() < state)
    }

    /// The reason and the message of the condition Promoted.
    fn progress(&self) -> (&'static str, String) {
        if self.topics.is_empty() || self.has_drill || self.is_before(MirrorState::Draining) {
            return match self.unmatched.first() {
                Some(pattern) => ("NoSuchTopic", format!("{pattern:?} matches no mirrored topic")),
                None => ("Waiting", String::new()),
            };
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
