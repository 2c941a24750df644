//! The rules of handovers. [`check`] returns the blockers, the loss and the next step of a request, and
//! [`current_step`] the steps that need no request.
//!
//! Invariants:
//! - A plan with a blocker changes neither cluster.
//! - Only a fence of all topics begins a fenced drain, and the fence of a topic that has stopped is never lifted.
//! - What could not be observed is named, and never taken for absent.

mod cancel;
mod discard;
mod promotion;
mod promotion_rules;
mod remainder;
mod stop;
#[cfg(test)]
mod tests;

pub use discard::{Discard, Permission, check_discards, permission_to_discard};
pub use remainder::{ahead_here, left_at_source, remainder};
pub use stop::is_source_serving;

use crate::{HandoverChange, Transition};
use ottla_metadata::record::MirrorPhase;
use ottla_metadata::{Image, MirrorImage, MirrorTopicImage};
use ottla_types::mirror::{
    Handover, HandoverMode, HandoverReport, HandoverRequest, Intent, MirrorStatus, Step, StopReason,
    TopicStatus,
};
use ottla_types::{Offset, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// A message names this many topics or groups.
const MAX_NAMES: usize = 20;

/// The observations on which a plan is based.
#[derive(Debug)]
pub struct Facts<'a> {
    pub image: &'a Image,
    pub mirror: &'a MirrorImage,
    pub status: &'a MirrorStatus,
    /// The topics of the mirror that the request matches.
    pub selected: BTreeSet<String>,
    /// The source's matching topics that lack a copy of some partition, or `None` if no broker has listed them.
    pub unmirrored: Option<Vec<String>>,
    /// The partitions whose leader is silent or has not reached the source, so that `status` may omit missing offsets.
    pub unknown_starts: BTreeSet<TopicPartition>,
    /// The reason, if the source was not asked or has not answered.
    pub source: Result<SourceFacts, String>,
    /// The id for a new handover.
    pub new_id: u32,
}

#[derive(Debug, Clone, Default)]
pub struct SourceFacts {
    pub readers: Vec<Reader>,
    /// The readers in this cluster, in the topics that are still copies.
    pub local_readers: Vec<Reader>,
    pub local_readers_error: Option<String>,
    /// The reason why `readers` may be incomplete.
    pub readers_error: Option<String>,
    /// A coordinator was loading its groups, or had just moved. A switch can cause that itself, because the opposite
    /// mirror creates the source's offsets topic.
    pub awaits_coordinator: bool,
    /// The first offset of each copy that lacks the source's oldest records.
    pub copy_starts: BTreeMap<TopicPartition, Offset>,
    /// The topics that the source copies from this cluster,
    pub mirrored_back: BTreeSet<String>,
    /// and those that it has copied, and then made writable.
    pub taken_over: BTreeSet<String>,
    /// A partition that would keep fenced producers waiting.
    pub delay: Option<String>,
    /// A partition that the source does not serve. Read only for a stop without an intent.
    pub unserved: Option<String>,
    /// Read only for a switch.
    pub opposite: Opposite,
    /// The condition that keeps the positions of groups and queues from being copied, before a fence or after the stop.
    pub positions_obstacle: Option<String>,
}

/// A consumer group or a share group that uses one of the topics in a cluster.
#[derive(Debug, Clone, Default)]
pub struct Reader {
    pub id: String,
    pub is_queue: bool,
    /// The topics that it has members for.
    pub active_in: BTreeSet<String>,
    pub positions: BTreeMap<TopicPartition, Offset>,
}

impl Reader {
    /// A queue has no position in a partition that was added to its topic, and starts at the first record there.
    fn position_in(&self, at: &TopicPartition) -> Option<Offset> {
        let first_of_topic = self.positions.range(TopicPartition::new(&at.topic, 0)..).next();
        let uses_topic = first_of_topic.is_some_and(|(first, _)| first.topic == at.topic);
        self.positions.get(at).copied().or((self.is_queue && uses_topic).then_some(0))
    }
}

/// The source's mirror of this cluster.
#[derive(Debug, Clone, Default)]
pub enum Opposite {
    #[default]
    Unsupported,
    Missing,
    Found {
        name: String,
        is_paused: bool,
        /// The topics of the request that its filters refuse.
        unselected: BTreeSet<String>,
        /// The retention settings that it copies, although this mirror does not.
        copied_retention: Vec<&'static str>,
    },
}

#[derive(Debug, Default)]
pub struct Plan {
    pub report: HandoverReport,
    pub change: Option<HandoverChange>,
}

#[derive(Debug, Clone, Copy)]
struct Topic<'a> {
    name: &'a String,
    status: &'a TopicStatus,
    copy: &'a MirrorTopicImage,
}

/// Plans a move, a switch, a drill or a failover. The topics of a failback are not in the mirror yet, so that has
/// [`check_discards`].
#[must_use]
pub fn check(request: &HandoverRequest, facts: &Facts<'_>) -> Plan {
    let mut plan = match request.intent {
        _ if request.mode == HandoverMode::Cancel => cancel::check(request, facts),
        Some(intent @ (Intent::Move | Intent::Switch)) => promotion::check(request, intent, facts),
        Some(Intent::Drill | Intent::Failover) | None => stop::check(request, facts),
        Some(Intent::Failback) => {
            let blockers = vec!["a failback begins with `ottla mirror start --topics`".to_owned()];
            Plan { report: HandoverReport { blockers, ..HandoverReport::default() }, change: None }
        }
    };
    let makes_writable =
        request.mode != HandoverMode::Cancel && facts.topics().any(|topic| !topic.copy.record.has_ended());
    if makes_writable {
        plan.report.warnings.extend(remainder::traces(facts));
    }
    if !plan.report.blockers.is_empty() || request.mode == HandoverMode::Check {
        plan.change = None;
        plan.report.source_task = None;
    }
    plan
}

/// The step that a handover has reached with the states that its topics have in `image`.
#[must_use]
pub fn current_step(handover: &Handover, image: &Image) -> Step {
    let any = |holds: fn(&MirrorTopicImage) -> bool| {
        handover.topics.iter().filter_map(|name| image.mirror_topic_by_name(name)).any(holds)
    };
    match handover.step {
        Step::CatchUp | Step::Fence | Step::Unfence | Step::Cancelled | Step::Done => handover.step,
        Step::Align
            if any(|copy| copy.partitions.values().any(|partition| partition.shared_end.is_some())) =>
        {
            Step::Align
        }
        Step::Align => Step::Done,
        // A pause cancels a drain too.
        _ if any(|copy| matches!(copy.record.phase(), MirrorPhase::Mirroring | MirrorPhase::Paused)) => {
            if handover.may_be_fenced {
                Step::Unfence
            } else {
                Step::Cancelled
            }
        }
        _ if any(|copy| !copy.record.has_ended()) => Step::Drain,
        _ if any(|copy| !copy.is_writable()) => Step::Stop,
        _ if handover.intent == Intent::Switch && any(|copy| !copy.record.is_reversed) => Step::Reverse,
        _ if handover.intent == Intent::Drill && any(|copy| copy.record.is_in_drill()) => Step::Test,
        _ => Step::Done,
    }
}

impl<'a> Facts<'a> {
    fn all_topics(&self) -> impl Iterator<Item = Topic<'a>> {
        self.status.topics.iter().filter_map(|status| {
            let copy = self.image.mirror_topic_by_name(&status.name)?;
            Some(Topic { name: &status.name, status, copy })
        })
    }

    fn topics(&self) -> impl Iterator<Item = Topic<'a>> {
        self.all_topics().filter(|topic| self.selected.contains(topic.name))
    }

    /// The unfinished moves and switches of the selected topics.
    fn open_promotions(&self) -> Vec<&'a Handover> {
        let mut found = self.mirror.handovers_of(&self.selected);
        found.retain(|handover| {
            matches!(handover.intent, Intent::Move | Intent::Switch) && !handover.step.is_final()
        });
        found
    }

    fn change(
        &self,
        handover: Handover,
        transition: Option<Transition>,
        stop_reasons: Vec<(TopicId, StopReason)>,
    ) -> Option<HandoverChange> {
        handover.topics.first()?;
        let replaces =
            self.mirror.handovers_of(&handover.topics).iter().map(|old| (old.id, old.step)).collect();
        let topics = handover.topics.iter().filter_map(|name| self.image.topic_id(name)).collect();
        Some(HandoverChange { handover, replaces, topics, transition, stop_reasons })
    }
}

fn names_of(topics: &[Topic<'_>], holds: impl Fn(&Topic<'_>) -> bool) -> BTreeSet<String> {
    topics.iter().filter(|topic| holds(topic)).map(|topic| topic.name.clone()).collect()
}

/// Joins names for a message, or returns `None` if there is none. Clients choose them, so they are escaped.
fn list(names: impl IntoIterator<Item = impl AsRef<str>>) -> Option<String> {
    let mut names = names.into_iter();
    let first: Vec<String> =
        names.by_ref().take(MAX_NAMES).map(|name| name.as_ref().escape_debug().to_string()).collect();
    first.first()?;
    Some(match names.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    })
}
