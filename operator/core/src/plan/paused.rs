//! Finds the change of the spec that `spec.paused` holds back.

use super::Step;
use crate::observed::Observed;

/// The change that the operator would make now without the pause, apart from routine work.
pub(super) fn held_back(observed: &Observed<'_>) -> Option<String> {
    let mut cluster = observed.cluster.clone();
    cluster.spec.paused = false;
    let plan = super::next(&Observed { cluster: &cluster, ..observed.clone() });
    let is_routine = |step: &Step| {
        matches!(
            step,
            Step::ElectPreferred(_)
                | Step::RetryPodCreation(_)
                | Step::RefreshVolumes { .. }
                | Step::AnnotateClaim { .. }
                | Step::ReleasePermit { .. }
        )
    };
    let change = match &plan.operation {
        Some(operation) => format!("the operation {}", operation.kind.as_str()),
        None if plan.recreates_set.is_some() || plan.storage_blocked.is_some() => {
            "a change of spec.storage".to_owned()
        }
        None if plan.disruption.is_none() && plan.steps.iter().all(is_routine) => return None,
        None => "a change".to_owned(),
    };
    Some(format!("{change} waits until spec.paused is unset"))
}
