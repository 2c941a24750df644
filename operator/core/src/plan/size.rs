//! Decides how many pods each pool has.
//!
//! A scale-down removes one broker at a time, the highest id of a pool first, and only after the cluster reports that
//! the broker hosts no replica and is not a voter. Restoring the spec cancels it at any point.

use super::scale_down::{self, Review, Verdict};
use super::{WaitReason, founding};
use crate::cluster::{Cluster, PoolId};
use crate::observed::{BrokerView, Observed};
use std::collections::{BTreeMap, BTreeSet};

/// Kafka's clients refresh their metadata every five minutes.
const DEFAULT_CLIENT_REFRESH_SECONDS: i64 = 330;

/// The size of the cluster in this reconciliation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Size {
    pub pools: BTreeMap<PoolId, PoolSize>,
    /// The ids of the brokers to drain and remove.
    pub leaving: Vec<i32>,
    /// Whether those brokers may leave.
    pub review: Review,
    pub removal: Option<Removal>,
    pub is_hibernating: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PoolSize {
    /// The number of brokers before this reconciliation.
    pub current: i32,
    /// The number of brokers after it, even if they hibernate.
    pub kept: i32,
}

/// The drained broker that is next to stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Removal {
    Now(i32),
    /// An idle client may know only this broker's pool, and would not find the others without it.
    AfterClientRefresh {
        broker: i32,
        seconds: i64,
    },
}

impl PoolSize {
    pub fn extent(self) -> i32 {
        self.current.max(self.kept)
    }
}

impl Size {
    /// The replica count to apply to a pool's StatefulSet.
    pub fn replicas(&self, pool: PoolId) -> i32 {
        self.pools.get(&pool).filter(|_| !self.is_hibernating).map_or(0, |size| size.kept)
    }

    /// The ids of the brokers for which a StatefulSet keeps a pod after this reconciliation.
    pub fn planned(&self) -> impl Iterator<Item = i32> {
        self.pools.keys().flat_map(|pool| pool.ids(self.replicas(*pool)))
    }

    /// The ids that need an address and a configuration.
    pub fn addressed(&self) -> impl Iterator<Item = i32> {
        self.pools.iter().flat_map(|(pool, size)| pool.ids(size.extent()))
    }

    /// The number of brokers for the default settings. It falls only as brokers are removed, and does not count
    /// both the leaving and the arriving brokers of a move.
    pub fn nominal_brokers(&self, cluster: &Cluster) -> i32 {
        let spec = &cluster.spec;
        let of_brokers = self.pools.iter().filter(|(pool, _)| !spec.is_controller_only(pool.first_id()));
        let wanted = of_brokers.clone().map(|(pool, _)| spec.replicas_of(*pool)).fold(0, i32::saturating_add);
        let current = of_brokers.map(|(_, size)| size.current).fold(0, i32::saturating_add);
        let before = cluster.status.as_ref().and_then(|status| status.nominal_brokers);
        before.filter(|_| !spec.pools.is_empty()).map_or(current, |before| before.min(current)).max(wanted)
    }
}

pub(super) fn decide(observed: &Observed<'_>) -> Size {
    let spec = &observed.cluster.spec;
    let can_shrink = founding::can_shrink(observed);
    let size_of = |pool: PoolId| {
        let wanted = spec.replicas_of(pool);
        // After hibernation or a deleted StatefulSet, the status supplies the size, so no undrained broker is dropped.
        let known = observed.size_of(pool).unwrap_or_else(|| last_known_size(observed, pool));
        let current = if can_shrink { known.min(wanted) } else { known };
        (pool, PoolSize { current, kept: current.max(wanted) })
    };
    let mut pools: BTreeMap<PoolId, PoolSize> = spec.pool_ids().map(size_of).collect();
    let current: BTreeSet<i32> = pools.iter().flat_map(|(pool, size)| pool.ids(size.current)).collect();
    // Registered brokers without a pod are removed too, or they would keep their seats in the quorum.
    let registered: BTreeSet<i32> =
        observed.brokers.iter().flat_map(|view| view.brokers.keys().copied()).collect();
    let leaving: Vec<i32> =
        current.union(&registered).copied().filter(|id| !observed.member(*id).is_wanted).collect();
    let review = scale_down::review(observed, &leaving);
    let may_remove = review.verdict == Verdict::Allowed && !spec.hibernate && !can_shrink;
    let removal = may_remove.then(|| next_removal(observed, &current)).flatten();
    if let Some(Removal::Now(broker)) = removal {
        let pool = PoolId::of(broker);
        pools.entry(pool).and_modify(|size| size.kept = broker - pool.first_id());
    }
    Size { pools, leaving, review, removal, is_hibernating: spec.hibernate }
}

/// The size that covers the pool's highest id among the pods and in the status, either of which may be forged.
fn last_known_size(observed: &Observed<'_>, pool: PoolId) -> i32 {
    let recorded = observed.cluster.status.iter().flat_map(|status| &status.brokers).map(|broker| broker.id);
    let known = recorded.chain(observed.pods.keys().copied()).filter(|id| pool.all_ids().contains(id));
    known.max().map_or(0, |highest| highest - pool.first_id() + 1)
}

/// Finds a pool's last broker that is cordoned and drained, unless another removal or a restart is in progress.
fn next_removal(observed: &Observed<'_>, current: &BTreeSet<i32>) -> Option<Removal> {
    let view = observed.brokers.as_ref().ok()?;
    // Brokers without a pod are unregistered first, so that the running voters keep their majority.
    let blocks_removal = |(id, broker): (&i32, &BrokerView)| {
        !current.contains(id) && (broker.is_voter || !broker.is_active && view.is_empty(*id))
    };
    if view.brokers.iter().any(blocks_removal) || observed.pods.values().any(|pod| pod.is_terminating) {
        return None;
    }
    let last_of_pools = observed.sets.iter().filter_map(|(pool, set)| pool.ids(set.replicas).next_back());
    let removable = last_of_pools.filter(|id| {
        let member = observed.member(*id);
        !member.is_wanted && member.registration.is_none_or(|broker| broker.is_cordoned) && view.is_empty(*id)
    });
    removable
        .map(|broker| time_removal(observed, broker))
        .min_by_key(|removal| !matches!(removal, Removal::Now(_)))
}

fn time_removal(observed: &Observed<'_>, broker: i32) -> Removal {
    let cluster = observed.cluster;
    let is_serving =
        observed.member(broker).registration.is_some_and(|it| it.is_active && !it.is_controller_only);
    let seconds = cluster.spec.rollout.client_refresh_seconds.unwrap_or(DEFAULT_CLIENT_REFRESH_SECONDS);
    let step = cluster.status.as_ref().and_then(|status| status.step.as_ref());
    let wait = step.filter(|step| step.waiting_for.as_deref() == Some(WaitReason::ClientRefresh.as_str()));
    let since = wait.and_then(|step| step.waiting_since.as_ref()).map_or(observed.now, |since| since.0);
    let has_waited = observed.now.duration_since(since).as_secs() >= seconds;
    if broker == PoolId::of(broker).first_id() && is_serving && !has_waited {
        Removal::AfterClientRefresh { broker, seconds }
    } else {
        Removal::Now(broker)
    }
}
