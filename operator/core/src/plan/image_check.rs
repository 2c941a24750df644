//! Keeps a changed image out of the StatefulSet until it has proved that it supports the feature levels.
//!
//! Trying the image on one broker is not enough. That broker may be the only one, and every other pod that is
//! evicted meanwhile would return with the new image too.

use super::{Operation, OperationKind, Plan, Step, WaitReason};
use crate::cluster::ImageLevels;
use crate::objects::{self, StatefulSetShape};
use crate::observed::Observed;
use crate::status::RefusalReason;

/// A pod without a result is replaced after this time, since its node may be full or lost.
const RETRY_SECONDS: i64 = 300;

pub(super) fn plan(observed: &Observed<'_>, plan: &mut Plan) {
    let shape = plan.shapes.get(&observed.cluster.spec.main_pool());
    let (Some(shape), Some(features)) = (shape, &plan.features) else { return };
    let outdated = super::features::outdated(&features.levels).join(", ");
    // Without a pod, the cluster is stopped, and its first controller raises the levels.
    let rolls_image = !observed.pods.is_empty() && observed.sets.values().all(|set| set.image != shape.image);
    if rolls_image && !outdated.is_empty() {
        (plan.holds_pods, plan.holds_image) = (true, true);
        return plan.refusals.push(RefusalReason::FeatureUnsupported.with(format!(
            "the feature levels are too low for a rolling upgrade; set spec.features.minLevels to {{{outdated}}}, \
             as docs/operate/upgrade.md describes"
        )));
    }
    let (image, is_needed) = (&shape.image, is_needed(observed, shape));
    let current = observed.image_check.as_ref().filter(|check| {
        let age = observed.now.duration_since(check.created_at).as_secs();
        is_needed && check.hash == shape.hash && (check.levels.is_some() || age < RETRY_SECONDS)
    });
    match (&observed.image_check, current) {
        (Some(outdated), None) => plan.steps.push(Step::DeleteImageCheck { uid: outdated.uid.clone() }),
        (None, _) if is_needed => {
            let ready = observed.pods.values().filter(|pod| pod.is_ready);
            let nodes: Vec<_> = ready.filter_map(|pod| pod.node.clone()).collect();
            let attempt = usize::try_from(observed.now.as_second() / RETRY_SECONDS).unwrap_or(0);
            let node = nodes.get(attempt % nodes.len().max(1)).cloned();
            plan.steps.push(Step::CheckImage(Box::new(objects::image_check(observed.cluster, shape, node))));
        }
        _ => {}
    }
    if !is_needed {
        return;
    }
    let refusal = if let Some(highest) = current.and_then(|check| check.levels.clone()) {
        let Some(cause) = ImageLevels::new(image, highest).incompatibility(&features.levels) else { return };
        Some(RefusalReason::ImageIncompatible.with(format!("{cause}; set spec.image to a newer image")))
    } else {
        let remedy = "correct spec.image, or set spec.features.checkImage to false";
        let problem = current.and_then(|check| check.problem.as_ref());
        problem
            .map(|cause| RefusalReason::ImageUnchecked.with(format!("cannot run {image}: {cause}; {remedy}")))
    };
    let (wait, message) = match &refusal {
        Some(refusal) => (WaitReason::Refused, refusal.message.clone()),
        None => (WaitReason::PodMissing, format!("checking which feature levels {image} supports")),
    };
    (plan.holds_pods, plan.holds_image) = (true, true);
    plan.refusals.extend(refusal);
    plan.report(Operation::new(OperationKind::ImageCheck, None, Some(wait), message, 0));
}

fn is_needed(observed: &Observed<'_>, shape: &StatefulSetShape) -> bool {
    let cluster = observed.cluster;
    let is_disabled = cluster.spec.features.as_ref().is_some_and(|features| !features.check_image);
    if is_disabled || observed.pods.values().any(|pod| pod.is_ready && pod.image == shape.image) {
        return false;
    }
    let is_accepted = observed.sets.values().any(|set| set.image == shape.image)
        || cluster.status.as_ref().is_some_and(|status| status.image.as_ref() == Some(&shape.image));
    // Until the first broker runs the image, an administrator can still raise a level beyond it.
    let awaits_rollout = observed.image_check.as_ref().is_some_and(|check| check.hash == shape.hash)
        && !observed.pods.is_empty()
        && observed.pods.values().all(|pod| pod.hash.as_ref() != Some(&shape.hash));
    !is_accepted || awaits_rollout
}
