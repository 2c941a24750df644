//! Applies `spec.podAnnotations` to the existing pods. New pods get them from their template.

use super::{Plan, Step};
use crate::objects::ManagedMetadata;
use crate::observed::Observed;

pub(super) fn plan(observed: &Observed<'_>, plan: &mut Plan) {
    let wanted = ManagedMetadata::of_pods(&observed.cluster.spec);
    for pod in observed.pods.values().filter(|pod| !pod.is_terminating && pod.metadata != wanted) {
        plan.steps.push(Step::AnnotatePod { pod: pod.name.clone(), patch: wanted.patch(&pod.metadata) });
    }
}
