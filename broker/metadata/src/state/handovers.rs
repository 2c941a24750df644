//! The stored handovers of a mirror. Each has a topic, and no topic is in two, which bounds their number.

use super::{Image, MirrorImage};
use ottla_types::mirror::{Handover, Intent, Step};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Stores a [`Handover`], and takes its topics from all others.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MirrorHandover {
    #[prost(string, tag = "1")]
    pub mirror: String,
    #[prost(fixed32, tag = "2")]
    pub id: u32,
    #[prost(int32, tag = "3")]
    pub intent: i32,
    #[prost(int32, tag = "4")]
    pub step: i32,
    #[prost(int64, tag = "5")]
    pub step_ms: i64,
    #[prost(string, repeated, tag = "6")]
    pub topics: Vec<String>,
    #[prost(string, repeated, tag = "7")]
    pub groups: Vec<String>,
    #[prost(string, repeated, tag = "8")]
    pub queues: Vec<String>,
    #[prost(bool, tag = "9")]
    pub may_be_fenced: bool,
    #[prost(bool, tag = "10")]
    pub is_fenced: bool,
    #[prost(btree_map = "string, string", tag = "11")]
    pub unknown_loss: BTreeMap<String, String>,
}

impl MirrorHandover {
    #[must_use]
    pub fn new(mirror: &str, handover: Handover) -> Self {
        Self {
            mirror: mirror.to_owned(),
            id: handover.id,
            intent: handover.intent as i32,
            step: handover.step as i32,
            step_ms: handover.step_ms,
            topics: handover.topics.into_iter().collect(),
            groups: handover.groups,
            queues: handover.queues,
            may_be_fenced: handover.may_be_fenced,
            is_fenced: handover.is_fenced,
            unknown_loss: handover.unknown_loss,
        }
    }

    /// A new intent or step needs a new level, so the numbers are known.
    fn to_handover(&self) -> Handover {
        Handover {
            id: self.id,
            intent: Intent::ALL.into_iter().find(|intent| *intent as i32 == self.intent).unwrap_or_default(),
            step: Step::ALL.into_iter().find(|step| *step as i32 == self.step).unwrap_or_default(),
            step_ms: self.step_ms,
            topics: self.topics.iter().cloned().collect(),
            groups: self.groups.clone(),
            queues: self.queues.clone(),
            may_be_fenced: self.may_be_fenced,
            is_fenced: self.is_fenced,
            unknown_loss: self.unknown_loss.clone(),
        }
    }
}

impl MirrorImage {
    /// The handovers that have one of `topics`.
    #[must_use]
    pub fn handovers_of(&self, topics: &BTreeSet<String>) -> Vec<&Handover> {
        self.handovers
            .values()
            .map(AsRef::as_ref)
            .filter(|handover| !handover.topics.is_disjoint(topics))
            .collect()
    }

    pub(super) fn leave_handovers(&mut self, topics: &BTreeSet<String>) {
        let ids: Vec<u32> = self.handovers_of(topics).iter().map(|handover| handover.id).collect();
        for id in ids {
            let handover = Arc::make_mut(&mut self.handovers[&id]);
            let leaving: Vec<String> = handover.topics.intersection(topics).cloned().collect();
            for topic in &leaving {
                handover.topics.remove(topic);
                handover.unknown_loss.remove(topic);
            }
            if handover.topics.is_empty() {
                self.handovers.remove(&id);
            }
        }
    }
}

impl Image {
    pub(super) fn set_handover(&mut self, record: &MirrorHandover) {
        let Some(mirror) = self.mirrors.get_mut(&record.mirror) else { return };
        let handover = record.to_handover();
        mirror.handovers.remove(&handover.id);
        mirror.leave_handovers(&handover.topics);
        if !handover.topics.is_empty() {
            mirror.handovers.insert(handover.id, Arc::new(handover));
        }
    }
}
