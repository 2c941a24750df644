//! Reviews a scale-down before any broker is cordoned, and again until its last broker is removed.
//!
//! The remaining brokers must be able to take every replica, within the racks that its topic allows. The
//! tolerance that the cluster would lose is reported, and forbids the scale-down if the spec asks for that.

use super::move_plans::DRAIN;
use super::room::{self, Shortage};
use super::{WaitReason, moves};
use crate::observed::{BrokersView, Observed, TopicRulesView};
use ottla_metadata::placement::PlacementError;
use ottla_metadata::tolerance::{self, Layout, Node, Partition, Topic, Vote};
use ottla_types::BrokerId;
use ottla_types::tolerance::{Tolerance, TopicRules};
use std::collections::BTreeMap;

/// The effect of a scale-down on the losses that the cluster survives, as a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ToleranceLoss {
    Known(String),
    Unknown(String),
}

/// The result of reviewing a scale-down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Review {
    pub verdict: Verdict,
    pub loss: Option<ToleranceLoss>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The brokers may be cordoned, drained and removed.
    Allowed,
    /// The brokers or the rules of the topics could not be read, so nothing is begun or undone.
    Undecided,
    /// No further broker is cordoned or drained until something has happened that needs no administrator.
    Waiting(WaitReason, String),
    /// The scale-down does not start, or is undone, until an administrator intervenes.
    Blocked(WaitReason, String),
}

pub(super) fn review(observed: &Observed<'_>, leaving: &[i32]) -> Review {
    let only = |verdict| Review { verdict, loss: None };
    let wanted = observed.cluster.spec.wanted_brokers().count();
    let blocked =
        |wait, cause: &str| Verdict::Blocked(wait, format!("cannot scale to {wanted} brokers: {cause}"));
    let Ok(view) = &observed.brokers else { return only(Verdict::Undecided) };
    // Brokers that never registered have no replica and no vote.
    if !leaving.iter().any(|broker| view.brokers.contains_key(broker)) {
        return only(Verdict::Allowed);
    }
    if let Some(cause) = too_many_replicas(observed, view) {
        return only(blocked(WaitReason::ReplicationFactor, &cause));
    }
    let Some(Ok(rules)) = &observed.topic_rules else { return only(Verdict::Undecided) };
    let ids: Vec<BrokerId> = leaving.iter().copied().map(BrokerId).collect();
    let loss = match tolerance::after_removing(&layout(observed, view, rules), &ids) {
        Err(PlacementError::TooFewAllowedBrokers { replication_factor, racks }) => {
            let cause = too_few_allowed(view, rules, replication_factor, &racks);
            return only(blocked(WaitReason::Placement, &cause));
        }
        Err(error) => Some(unknown(&error.to_string())),
        Ok(added) => describe(view, &added, leaving),
    };
    let verdict = match &loss {
        Some(ToleranceLoss::Known(message) | ToleranceLoss::Unknown(message))
            if observed.cluster.spec.rollout.keep_zone_tolerance =>
        {
            let remedy = "restore spec.replicas, or unset spec.rollout.keepZoneTolerance";
            blocked(WaitReason::ZoneTolerance, &format!("{remedy}: {message}"))
        }
        _ => match shortage(observed, view, rules, leaving) {
            None => Verdict::Allowed,
            Some(Shortage::Known(cause)) => blocked(WaitReason::Space, &cause),
            Some(Shortage::Unknown(broker)) => Verdict::Waiting(
                WaitReason::BrokersUnreachable,
                format!("broker {broker} has not reported the use of its volume"),
            ),
        },
    };
    Review { verdict, loss }
}

/// A drain that has begun is not checked again, because its unfinished copies would count twice.
fn shortage(
    observed: &Observed<'_>,
    view: &BrokersView,
    rules: &TopicRulesView,
    leaving: &[i32],
) -> Option<Shortage> {
    if DRAIN.unfinished(view).is_some_and(|stored| stored.reason == moves::drain_reason(observed)) {
        return None;
    }
    // The drain itself reports why it has no moves.
    let moves = moves::drain_moves(observed, view, rules, leaving).ok()?;
    room::check(view, &moves).err()
}

fn too_many_replicas(observed: &Observed<'_>, view: &BrokersView) -> Option<String> {
    let wanted = observed.cluster.spec.wanted_brokers().count();
    let (largest, topic) = view.largest_replication_factor()?;
    (largest > wanted).then(|| format!("topic {topic} has {largest} replicas; lower its replication factor"))
}

fn too_few_allowed(view: &BrokersView, rules: &TopicRulesView, factor: usize, racks: &[String]) -> String {
    let mut partitions = view.partitions.iter();
    let example = partitions.find(|it| it.replicas.len() == factor && rules.racks(&it.topic) == racks);
    format!(
        "topic {} needs {factor} brokers in the racks {}; restore spec.replicas, or change its placement",
        example.map_or("?", |partition| &partition.topic),
        racks.join(", ")
    )
}

fn unknown(cause: &str) -> ToleranceLoss {
    ToleranceLoss::Unknown(format!(
        "the effect on the tolerance of a zone's loss is unknown, because {cause}"
    ))
}

fn describe(view: &BrokersView, added: &Tolerance, leaving: &[i32]) -> Option<ToleranceLoss> {
    if let Some(finding) = tolerance::findings(&added.risks).first() {
        let message = format!("without brokers {leaving:?}, {}: {}", finding.summary, finding.detail);
        return Some(ToleranceLoss::Known(message));
    }
    let (broker, _) = view.brokers.iter().find(|(_, broker)| broker.rack.is_none())?;
    Some(unknown(&format!("broker {broker} has no rack; see spec.rack")))
}

/// The layout that the reassignments in progress lead to.
fn layout(observed: &Observed<'_>, view: &BrokersView, rules: &TopicRulesView) -> Layout {
    let recorded =
        observed.cluster.status.as_ref().map(|status| status.leaving.as_slice()).unwrap_or_default();
    let nodes = view.brokers.iter().map(|(&id, broker)| Node {
        is_active: broker.is_active,
        is_voter: broker.is_voter,
        // The operator uncordons the brokers that it cordoned for an earlier target.
        accepts_replicas: !broker.is_controller_only && (!broker.is_cordoned || recorded.contains(&id)),
        vote: if broker.is_controller_only { Vote::Exclusive } else { Vote::Eligible },
        ..Node::new(BrokerId(id), broker.rack.clone())
    });
    let ids = |brokers: &[i32]| brokers.iter().copied().map(BrokerId).collect();
    let mut partitions: BTreeMap<&str, Vec<Partition>> = BTreeMap::new();
    for partition in &view.partitions {
        partitions.entry(&partition.topic).or_default().push(Partition {
            index: partition.partition,
            replicas: ids(&partition.replicas),
            isr: ids(&partition.isr),
            ..Partition::default()
        });
    }
    let topics = partitions.into_iter().map(|(name, partitions)| {
        // The rules are read last, so a topic without any has been deleted.
        let stored = rules.stored.get(name);
        let min_insync_replicas = stored.map_or(1, |stored| stored.min_insync_replicas);
        let rules = TopicRules { min_insync_replicas, racks: rules.racks(name).to_vec(), is_weak: false };
        Topic { name: name.to_owned(), rules, is_hidden: false, partitions }
    });
    Layout { nodes: nodes.collect(), lost_voters: 0, topics: topics.collect() }
}
