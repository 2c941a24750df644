//! Plans raising the feature levels, and tracks which images can run at them.
//!
//! A raised metadata version cannot be lowered, so levels are raised only while every broker is in sync on
//! the image of the spec.

use super::{Operation, OperationKind, Plan, Step, WaitReason};
use crate::cluster::{FeatureLevel, FeatureUpgrade, FeaturesStatus, ImageLevels};
use crate::observed::{Observed, StatefulSetView};
use crate::status::RefusalReason;
use ottla_metadata::feature;

/// The number of images in `status.features.images`.
const KEPT_IMAGES: usize = 5;

/// The features among `levels` that are too low for the brokers of this release, as in `share.version: 3`.
pub(super) fn outdated(levels: &[FeatureLevel]) -> Vec<String> {
    let level_of =
        |name: &str| levels.iter().find(|known| known.name == name).map_or(i32::MAX, |known| known.level);
    feature::outdated(level_of).iter().map(|lowest| format!("{}: {}", lowest.name, lowest.level)).collect()
}

/// A StatefulSet, if all brokers run their current template with its image. Any one then speaks for the others.
fn uniform_set<'a>(observed: &'a Observed<'_>) -> Option<&'a StatefulSetView> {
    let main = observed.main_set()?;
    let is_uniform = observed.pods.iter().all(|(broker, pod)| {
        observed.set_of(*broker).is_some_and(|set| pod.hash.as_ref() == Some(&set.hash))
    });
    (is_uniform && observed.sets.values().all(|set| set.image == main.image)).then_some(main)
}

/// The new value of `status.features`, for a spec that asks for `image`.
pub(super) fn status(observed: &Observed<'_>, image: &str) -> Option<FeaturesStatus> {
    let recorded = observed.cluster.status.as_ref().and_then(|status| status.features.clone());
    let Some(view) = observed.brokers.as_ref().ok().filter(|view| !view.features.is_empty()) else {
        return recorded;
    };
    let mut status = recorded.unwrap_or_default();
    let before = std::mem::replace(&mut status.levels, view.features.clone());
    let uniform = uniform_set(observed);
    if let Some(set) = uniform {
        let highest = view.features.iter().map(|feature| (feature.name.clone(), feature.supported));
        status.images.retain(|known| known.image != set.image);
        status.images.insert(0, ImageLevels::new(&set.image, highest.collect()));
        status.images.truncate(KEPT_IMAGES);
    } else {
        // During a rollout, the responding broker may support more than the others.
        for feature in &mut status.levels {
            let known = before.iter().find(|known| known.name == feature.name);
            let common = known.map_or(0, |known| known.supported.min(feature.supported));
            feature.supported = common.max(feature.level);
        }
    }
    let current = observed.main_set().map_or(image, |set| &set.image);
    let earlier = status.images.iter().filter(|known| known.image != current);
    let usable = earlier.filter(|known| known.incompatibility(&status.levels).is_none());
    status.rollback_to = usable.map(|known| known.image.clone()).collect();
    Some(status)
}

pub(super) fn plan(observed: &Observed<'_>, plan: &mut Plan) {
    let spec = &observed.cluster.spec;
    let shape = plan.shapes.get(&spec.main_pool());
    let (Some(request), Ok(view), Some(shape)) = (&spec.features, &observed.brokers, shape) else {
        return;
    };
    // The next image waits for the levels of an outdated cluster. Otherwise the levels wait for that image, which
    // an admission webhook may rewrite in the StatefulSet, but not its hash.
    let is_outdated = !outdated(&view.features).is_empty();
    let is_due = |set: &&StatefulSetView| is_outdated || set.image == shape.image || set.hash == shape.hash;
    let Some(set) = uniform_set(observed).filter(is_due) else { return };
    let unsupported = request.min_levels.iter().find_map(|(name, &wanted)| {
        let problem = match view.features.iter().find(|feature| feature.name == *name) {
            Some(feature) if feature.supported >= wanted => return None,
            Some(feature) => format!("supports only level {}", feature.supported),
            None => "has no such feature".to_owned(),
        };
        let remedy = "upgrade spec.image, or choose from status.features.levels";
        Some(format!("spec.features.minLevels[{name}]: {} {problem}; {remedy}", set.image))
    });
    if let Some(message) = unsupported {
        plan.refusals.push(RefusalReason::FeatureUnsupported.with(message));
        return;
    }
    let raise = |feature: &FeatureLevel| {
        let named = request.min_levels.get(&feature.name).copied();
        let wanted = match request.upgrade {
            // One of the outdated levels brings stored ACLs into effect, so the user must name it.
            FeatureUpgrade::Automatic if !is_outdated => feature.supported,
            _ => named?,
        };
        (wanted > feature.level).then(|| (feature.name.clone(), wanted))
    };
    let levels: Vec<_> = view.features.iter().filter_map(raise).collect();
    if levels.is_empty() || spec.hibernate {
        return;
    }
    let members = observed.members().all().filter(|member| member.is_in_set || member.registration.is_some());
    match members.map(|member| member.id).find(|id| !observed.is_available(*id)) {
        None => {
            let status = plan.features.get_or_insert_default();
            status.raise(&levels);
            plan.steps.push(Step::RaiseFeatures { levels, status: status.clone() });
        }
        Some(broker) => {
            let message = format!("the feature levels are raised once broker {broker} is ready");
            let wait = Some(WaitReason::BrokerNotBack);
            plan.report(Operation::new(OperationKind::FeatureUpgrade, Some(broker), wait, message, 0));
        }
    }
}
