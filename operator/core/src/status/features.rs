//! The conditions that show what the feature levels allow: new features, or the return to an earlier image.

use super::conditions::Verdict;
use crate::cluster::{FeatureLevel, FeaturesStatus};
use crate::observed::Observed;
use ottla_metadata::feature::{self, METADATA_VERSION, SHARE_VERSION, TRANSACTION_VERSION};

/// The capabilities that each level of a feature enables.
const CAPABILITIES: &[(&str, i32, &str)] = &[
    (METADATA_VERSION, feature::VOTE_PREFERENCES, "the choice of voters"),
    (METADATA_VERSION, feature::SECURITY_RECORDS, "Users, ACLs and quotas"),
    (METADATA_VERSION, feature::MOVE_PLANS, "throttled moves and spec.rebalance"),
    (METADATA_VERSION, feature::MIRRORS, "Mirrors"),
    (METADATA_VERSION, feature::PLACEMENT, "the repair of placement and stored racks of topics"),
    (METADATA_VERSION, feature::NETWORK_ACLS, "ACLs for networks"),
    (METADATA_VERSION, feature::TIERED_STORAGE, "tiered storage"),
    (SHARE_VERSION, feature::SHARE_GROUPS, "share groups"),
    (SHARE_VERSION, feature::DEAD_LETTERS, "dead-letter topics"),
    (SHARE_VERSION, feature::JOB_QUEUES, "job queues and spec.queue of Groups"),
    (TRANSACTION_VERSION, 2, "the transaction protocol of KIP-890"),
];

pub(super) fn held_back(status: &FeaturesStatus, observed: &Observed<'_>) -> Option<Verdict> {
    let describe = |FeatureLevel { name, level, supported, .. }: &FeatureLevel| {
        let missing = CAPABILITIES.iter().filter(|(of, at, _)| of == name && level < at && at <= supported);
        let missing: String = missing.map(|(_, at, what)| format!(", and {at} enables {what}")).collect();
        format!("{name} is at {level} of {supported}{missing}; ")
    };
    let behind: String = status.levels.iter().filter(|it| it.level < it.supported).map(describe).collect();
    let remedy = "set spec.features.minLevels once no rollback is needed";
    let dormant = observed.brokers.as_ref().ok().and_then(|view| view.dormant_acls.as_ref());
    let warning = dormant
        .map(|acls| format!("; first check the stored ACLs that would take effect: {acls}"))
        .unwrap_or_default();
    (!behind.is_empty()).then(|| (true, "LevelTooLow", format!("{behind}{remedy}{warning}")))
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
