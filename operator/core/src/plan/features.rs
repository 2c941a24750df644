//! Plans raising the feature levels, and tracks which images can run at them.
//!
//! A raised metadata version cannot be lowered, so levels are raised only while every broker is in sync on
//! the image of the spec.

use super::{Operation, OperationKind, Plan, Step, WaitReason};
use crate::cluster::{FeatureLevel, FeatureUpgrade, FeaturesStatus, ImageLevels};
use crate::observed::{Observed, StatefulSetView};
use crate::status::RefusalReason;
use ottla_metadata::feature::{METADATA_VERSION, NETWORK_ACLS};

/// The number of images in `status.features.images`.
const KEPT_IMAGES: usize = 5;

impl FeatureLevel {
    /// True if raising this level as far as possible would bring the stored ACLs for networks into effect.
    #[must_use]
    pub fn can_enable_network_acls(&self) -> bool {
        self.name == METADATA_VERSION && self.level < NETWORK_ACLS && NETWORK_ACLS <= self.supported
    }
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
    // An admission webhook may rewrite the image of the StatefulSet, but leaves its hash.
    let Some(set) = uniform_set(observed).filter(|set| set.image == shape.image || set.hash == shape.hash)
    else {
        return;
    };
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
        let changes_access = feature.can_enable_network_acls() && view.dormant_acls.is_some();
        let wanted = match request.upgrade {
            FeatureUpgrade::Automatic if changes_access => named.unwrap_or(0).max(NETWORK_ACLS - 1),
            FeatureUpgrade::Automatic => feature.supported,
            FeatureUpgrade::Manual => named?,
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
