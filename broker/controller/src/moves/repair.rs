//! Moves displaced partitions to their intended replicas once the outage is over.
//!
//! The repair is an ordinary plan, so it is throttled, and can be paused and cancelled. It starts only while no
//! other plan is unfinished, and yields to those that are submitted later.
//!
//! Invariants:
//! - Only the controller's own placement creates an intention, so no other assignment is ever moved.
//! - Any other reassignment of a partition ends its intention.

use super::requests::Targets;
use crate::topics::{self, racks};
use crate::{Controller, Draft};
use ottla_metadata::placement::{self, AllowedRacks, Availability};
use ottla_metadata::record::IntendedReplicas;
use ottla_metadata::{Image, MovePlanImage};
use ottla_types::move_plan::{MAX_PLAN_MOVES, REPAIR_PLAN};
use ottla_types::settings::PLACEMENT_REPAIR;
use ottla_types::{BrokerId, TopicIdPartition, broker_key};
use std::collections::BTreeSet;

/// The time between two searches for repairs. It also lets brokers that return together share one plan.
const REPAIR_INTERVAL_MS: u64 = 5_000;

impl Controller {
    /// When [`Self::repair_placement`] has something to look at, monotonic milliseconds.
    pub(crate) fn repair_timeout(&self) -> Option<u64> {
        (!self.image.displaced().is_empty()).then_some(self.repair_at_ms)
    }

    pub(crate) fn repair_placement(&mut self, now_ms: u64, draft: &mut Draft) {
        if self.repair_timeout().is_none_or(|at_ms| now_ms < at_ms) {
            return;
        }
        self.repair_at_ms = now_ms + REPAIR_INTERVAL_MS;
        let is_enabled: bool =
            draft.image.broker_config(broker_key!(PLACEMENT_REPAIR), BrokerId::NONE, &self.config.file);
        ottla_types::fail_point!("skip-placement-repair", let is_enabled = false);
        if !is_enabled {
            // The intentions are kept, so the repair continues when it is enabled again.
            let running = draft.image.unfinished_plans().find(|plan| plan.name == REPAIR_PLAN);
            if let Some(id) = running.map(|plan| plan.id) {
                self.cancel_plan(draft, id);
            }
            return;
        }
        if draft.image.unfinished_plans().next().is_some() {
            return;
        }
        let targets = self.find_repairs(draft);
        if !targets.is_empty() {
            let reason = "place the replicas that belong on brokers that were missing".to_owned();
            let plan = MovePlanImage { name: REPAIR_PLAN.to_owned(), reason, ..MovePlanImage::default() };
            self.store_plan(draft, plan, targets);
        }
    }

    /// Returns the moves that can be made now, and drops the intentions that will never lead to one.
    fn find_repairs(&self, draft: &mut Draft) -> Targets {
        let image = draft.image.clone();
        let mut targets = Targets::new();
        let mut without_target = Vec::new();
        for (&key, intended) in image.displaced() {
            let Some(partition) = image.partition(key).filter(|partition| !partition.is_reassigning()) else {
                continue;
            };
            if !is_worth_reaching(&image, key, &partition.replicas, intended) {
                without_target.push((key, partition.replicas.to_vec()));
            } else if !partition.leader.is_none() && intended.iter().all(|broker| image.is_active(*broker)) {
                targets.insert(key, intended.clone());
            }
        }
        self.spread_instead(draft, without_target, &mut targets);
        targets.into_iter().take(MAX_PLAN_MOVES).collect()
    }

    /// Spreads partitions over the racks that exist now, because their intended brokers have left the cluster or
    /// were unknown. This waits for all brokers, so that the first of a rack does not receive every replica.
    fn spread_instead(
        &self,
        draft: &mut Draft,
        partitions: Vec<(TopicIdPartition, Vec<BrokerId>)>,
        targets: &mut Targets,
    ) {
        let brokers = topics::brokers(&draft.image, None);
        let is_outage = brokers.iter().any(|broker| broker.availability == Availability::Inactive);
        if is_outage || self.awaits_brokers(&draft.image) {
            return;
        }
        let (keys, sets): (Vec<TopicIdPartition>, Vec<Vec<BrokerId>>) = partitions.into_iter().unzip();
        let racks: Vec<Vec<String>> = keys.iter().map(|key| allowed_racks(&draft.image, *key)).collect();
        let allowed: AllowedRacks<'_> = racks.iter().map(Vec::as_slice).collect();
        for planned in placement::spread(&brokers, &sets, &allowed, self.config.seed) {
            // A partition with a replica on an unregistered broker is left to an administrator.
            if planned.replicas.iter().all(|broker| draft.image.broker(*broker).is_some()) {
                targets.insert(keys[planned.partition], planned.replicas);
            }
        }
        for key in keys.into_iter().filter(|key| !targets.contains_key(key)) {
            forget_intention(draft, key);
        }
    }
}

/// True if the `intended` brokers can still take the partition, and span the racks as well as the `current` ones.
fn is_worth_reaching(
    image: &Image,
    key: TopicIdPartition,
    current: &[BrokerId],
    intended: &[BrokerId],
) -> bool {
    let accepts_replicas = |id: &BrokerId| image.broker(*id).is_some_and(|broker| broker.accepts_replicas());
    let rack_count = |brokers: &[BrokerId]| {
        let racks: BTreeSet<_> = brokers.iter().filter_map(|id| Some(&image.broker(*id)?.rack)).collect();
        racks.len()
    };
    intended != current
        && intended.iter().all(accepts_replicas)
        && rack_count(intended) >= rack_count(current)
        && racks::check(image, &allowed_racks(image, key), intended.iter()).is_ok()
}

fn allowed_racks(image: &Image, key: TopicIdPartition) -> Vec<String> {
    image.topic(key.topic_id).map(|topic| image.allowed_racks(&topic.name)).unwrap_or_default()
}

/// Declares that a partition is where it belongs.
pub(crate) fn forget_intention(draft: &mut Draft, key: TopicIdPartition) {
    if draft.image.displaced().contains_key(&key) {
        draft.push(IntendedReplicas::new(key, &[]));
    }
}
