//! Lets the brokers of one zone restart together, if `spec.rollout.restartBy` asks for it.
//!
//! The controller decides which brokers may stop together, through their permits. This module only turns that
//! policy on, and groups the candidates. Wherever it does not apply, brokers restart one at a time.

use super::Plan;
use crate::cluster::RestartUnit;
use crate::config::PERMIT_SAME_RACK;
use crate::observed::Observed;
use crate::status::RefusalReason;
use ottla_metadata::feature::{METADATA_VERSION, PLACEMENT};

/// Adds the brokers' setting to the desired ones, or reports why zones cannot restart together.
pub(super) fn plan(observed: &Observed<'_>, plan: &mut Plan) {
    let spec = &observed.cluster.spec;
    if spec.rollout.restart_by != RestartUnit::Zone {
        return;
    }
    let refusal = |reason: RefusalReason, need: &str| {
        reason.with(format!(
            "spec.rollout.restartBy: Zone needs {need}; until then, brokers restart one at a time"
        ))
    };
    if spec.rack.is_none() {
        plan.refusals.push(refusal(RefusalReason::RackUnknown, "spec.rack"));
        return;
    }
    // The setting came with this level, but does not need it to be raised.
    let mut levels = plan.features.iter().flat_map(|features| &features.levels);
    match levels.find(|feature| feature.name == METADATA_VERSION) {
        Some(feature) if feature.supported >= PLACEMENT => {
            plan.config.dynamic.insert(PERMIT_SAME_RACK.to_owned(), "true".to_owned());
        }
        Some(_) => {
            let need = format!("a spec.image that supports {METADATA_VERSION} {PLACEMENT} on every broker");
            plan.refusals.push(refusal(RefusalReason::FeatureUnsupported, &need));
        }
        // The brokers of a new cluster have not responded yet.
        None => {}
    }
}

/// The rack with which `broker` may restart, or `None` if it restarts alone.
pub(super) fn zone(observed: &Observed<'_>, plan: &Plan, broker: i32) -> Option<String> {
    let is_requested = observed.cluster.spec.rollout.restart_by == RestartUnit::Zone;
    if !is_requested || !plan.config.dynamic.contains_key(PERMIT_SAME_RACK) {
        return None;
    }
    let registered = observed.brokers.as_ref().ok()?.brokers.get(&broker)?.rack.as_ref()?;
    observed.pods.get(&broker)?.rack.clone().filter(|rack| rack == registered)
}
