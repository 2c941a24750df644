//! Translates `spec.placement` into the brokers that may receive replicas, and into the topic's setting.
//!
//! The racks are stored in the topic, where the controller and the CLI find them.

use super::owners;
use crate::config::Properties;
use crate::dependent::Dependent;
use crate::observed::BrokersView;
use crate::plan::placement_brokers;
use crate::teams::Team;
use crate::topic::{AdoptionPolicy, Topic};
use ottla_metadata::placement::Broker;
use ottla_types::settings::PLACEMENT_RACKS;
use std::collections::BTreeMap;

/// The racks of each topic whose resource has a `spec.placement`, by topic name.
#[must_use]
pub fn declared_racks(resources: &[&Topic], teams: &[Team]) -> BTreeMap<String, Vec<String>> {
    let managers = owners(resources, teams).into_values().filter_map(|index| resources.get(index));
    let declaring = managers.filter(|topic| !topic.is_deleted() && !refuses_to_adopt(topic));
    declaring
        .filter_map(|topic| {
            Some((topic.topic_name().to_owned(), topic.spec.placement.as_ref()?.racks.clone()))
        })
        .collect()
}

/// True if the resource would leave an existing topic of its name alone.
pub(super) fn refuses_to_adopt(topic: &Topic) -> bool {
    let is_own = topic.status.as_ref().is_some_and(|status| status.creating || status.topic_id.is_some());
    topic.spec.adoption_policy == AdoptionPolicy::Refuse && !is_own
}

/// The reason why `spec.placement` cannot be stored as a setting, if there is one.
pub(super) fn check(topic: &Topic) -> Option<String> {
    let placement = topic.spec.placement.as_ref()?;
    if topic.spec.config.contains_key(PLACEMENT_RACKS) {
        return Some(format!(
            "spec.config[{PLACEMENT_RACKS}]: the operator derives this from spec.placement"
        ));
    }
    let is_name = |rack: &&String| !rack.is_empty() && !rack.contains(',') && rack.trim() == *rack;
    let invalid = placement.racks.iter().find(|rack| !is_name(rack))?;
    Some(format!("spec.placement.racks: {invalid:?} is not the name of one rack"))
}

/// True if the resource has set the topic's setting.
pub(super) fn is_recorded(topic: &Topic) -> bool {
    topic.status.as_ref().is_some_and(|status| status.config_keys.iter().any(|key| key == PLACEMENT_RACKS))
}

/// `spec.config`, and the setting for `spec.placement`.
pub(super) fn wanted_config(topic: &Topic) -> Properties {
    let mut config = topic.spec.config.clone();
    if let Some(placement) = &topic.spec.placement {
        config.insert(PLACEMENT_RACKS.to_owned(), placement.racks.join(","));
    }
    config
}

/// True if the controller cannot be left to place new partitions, because `config` lacks the wanted racks.
pub(super) fn needs_assignments(topic: &Topic, config: Option<&Properties>) -> bool {
    let stored = config.and_then(|config| config.get(PLACEMENT_RACKS));
    topic.spec.placement.as_ref().is_some_and(|placement| stored != Some(&placement.racks.join(",")))
}

/// The brokers that may receive replicas of a topic with the overrides `config`.
pub(super) fn allowed(brokers: &BrokersView, topic: &Topic, config: Option<&Properties>) -> Vec<Broker> {
    let setting = topic.spec.config.get(PLACEMENT_RACKS).or_else(|| config?.get(PLACEMENT_RACKS));
    let racks: Vec<&str> = match (&topic.spec.placement, setting) {
        (Some(placement), _) => placement.racks.iter().map(String::as_str).collect(),
        (None, Some(list)) => list.split(',').map(str::trim).filter(|rack| !rack.is_empty()).collect(),
        (None, None) => Vec::new(),
    };
    let mut candidates = placement_brokers(brokers, &[]);
    if !racks.is_empty() {
        candidates.retain(|broker| broker.rack.as_deref().is_some_and(|rack| racks.contains(&rack)));
    }
    candidates
}
