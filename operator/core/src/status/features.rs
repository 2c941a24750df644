//! The conditions that show what the feature levels allow: new features, or the return to an earlier image.

use super::conditions::Verdict;
use crate::cluster::{FeatureLevel, FeaturesStatus};
use crate::observed::Observed;

pub(super) fn held_back(status: &FeaturesStatus) -> Option<Verdict> {
    let describe = |FeatureLevel { name, level, supported, .. }: &FeatureLevel| {
        format!("{name} is at {level} of {supported}; ")
    };
    let behind: String = status.levels.iter().filter(|it| it.level < it.supported).map(describe).collect();
    let remedy = "set spec.features.minLevels once no rollback is needed";
    (!behind.is_empty()).then(|| (true, "LevelTooLow", format!("{behind}{remedy}")))
}

/// Whether the image before the current one can still run.
pub(super) fn rollback(status: &FeaturesStatus, observed: &Observed<'_>) -> Option<Verdict> {
    let current = &observed.main_set()?.image;
    let previous = status.images.iter().find(|known| known.image != *current)?;
    Some(match previous.incompatibility(&status.levels) {
        Some(cause) => (false, "LevelRaised", cause),
        None => {
            (true, "LevelsCompatible", format!("the feature levels allow a return to {}", previous.image))
        }
    })
}
