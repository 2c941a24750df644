//! Finds the topics that a Topic resource must leave to a mirror.

use super::patterns::Selector;
use crate::dependent::Dependent;
use crate::mirror::Mirror;
use kube::ResourceExt;
use std::collections::BTreeSet;

/// The topics that are mirrored, or may be soon.
#[derive(Debug, Default)]
pub struct MirroredTopics {
    read_only: BTreeSet<String>,
    selections: Vec<TopicSelection>,
}

#[derive(Debug)]
struct TopicSelection {
    mirror: String,
    wanted: Selector,
    started: Selector,
}

impl MirroredTopics {
    /// Takes the topics that the brokers mirror, and the Mirrors that refer to their Cluster.
    #[must_use]
    pub fn new(read_only: BTreeSet<String>, resources: &[Mirror]) -> Self {
        let selection = |mirror: &Mirror| TopicSelection {
            mirror: mirror.name_any(),
            wanted: Selector::new(&mirror.spec.topics),
            started: mirror
                .status
                .as_ref()
                .and_then(|it| it.started.as_ref())
                .map(Selector::new)
                .unwrap_or_default(),
        };
        let active = resources.iter().filter(|mirror| !mirror.is_of_team() && !mirror.is_deleted());
        Self { read_only, selections: active.map(selection).collect() }
    }

    /// The reason why a topic must be neither created nor changed. Once a selection has started, the brokers
    /// decide about a new name, because only they know whether the source has it.
    pub(crate) fn wait_message(&self, topic: &str, exists: bool) -> Option<String> {
        if self.read_only.contains(topic) {
            return Some("a mirror copies the topic; this spec applies after its promotion".to_owned());
        }
        let pending = self
            .selections
            .iter()
            .find(|it| !exists && it.wanted.selects(topic) && !it.started.selects(topic))?;
        Some(format!("Mirror {} selects the topic and has not started; see its status", pending.mirror))
    }
}
