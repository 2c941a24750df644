//! The status of the pools, and the condition `VolumeLimitReached`.

use super::count;
use crate::cluster::{Cluster, ClusterStatus, Pool, PoolStatus};
use crate::conditions::{find, set, set_or_unknown};
use crate::names;
use crate::observed::Observed;
use crate::plan::{GrowthLimit, Plan};
use kube::ResourceExt;

pub(super) fn of(observed: &Observed<'_>, plan: &Plan) -> Vec<PoolStatus> {
    let status = |pool: &Pool| {
        let members = || pool.id().all_ids().map(|id| observed.member(id));
        let present =
            members().filter(|member| member.pod.is_some() || member.registration.is_some()).count();
        let planned = plan.pool_sizes.get(&pool.id()).copied().unwrap_or(0);
        PoolStatus {
            name: pool.name.clone(),
            brokers: count(present).max(planned),
            ready: count(members().filter(|member| member.has_ready_pod()).count()),
        }
    };
    observed.cluster.spec.pools.iter().map(status).collect()
}

/// Selects the pods that `kubectl scale` counts.
pub(super) fn default_selector(cluster: &Cluster) -> String {
    let all = names::selector_text(&cluster.name_any());
    if cluster.spec.pools.is_empty() { all } else { format!("{all},!{}", names::POOL_LABEL) }
}

pub(super) fn update_growth(status: &mut ClusterStatus, plan: &Plan) {
    const KIND: &str = "VolumeLimitReached";
    let generation = status.observed_generation;
    match &plan.growth_limit {
        GrowthLimit::Reached(message) => {
            set(&mut status.conditions, KIND, true, "CannotGrow", message, generation)
        }
        GrowthLimit::NotReached => status.conditions.retain(|condition| condition.type_ != KIND),
        GrowthLimit::Unknown if find(&status.conditions, KIND).is_some() => {
            let message = "a volume could not grow, and not all volumes have been measured since";
            set_or_unknown(&mut status.conditions, KIND, None, "NotMeasured", message, generation);
        }
        GrowthLimit::Unknown => {}
    }
}
