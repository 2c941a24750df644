//! Lets the brokers of one zone restart together, if `spec.rollout.restartBy` asks for it.
//!
//! The controller decides which brokers may stop together, through their permits. This module only turns that
//! policy on, and groups the candidates. Wherever it does not apply, brokers restart one at a time.

use super::Plan;
use crate::cluster::RestartUnit;
use crate::config::PERMIT_SAME_RACK;
use crate::observed::Observed;
use crate::status::RefusalReason;

/// Adds the brokers' setting to the desired ones, or reports why zones cannot restart together.
pub(super) fn plan(observed: &Observed<'_>, plan: &mut Plan) {
    let spec = &observed.cluster.spec;
    if spec.rollout.restart_by != RestartUnit::Zone {
        return;
    }
    if spec.rack.is_none() {
        let message =
            "spec.rollout.restartBy: Zone needs spec.rack; until then, brokers restart one at a time";
        return plan.refusals.push(RefusalReason::RackUnknown.with(message));
    }
    plan.config.dynamic.insert(PERMIT_SAME_RACK.to_owned(), "true".to_owned());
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
