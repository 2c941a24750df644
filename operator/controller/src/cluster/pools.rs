//! Finds the StatefulSets of a cluster's pools.

use crate::context::{Context, ReconcileError};
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt;
use kube::api::ListParams;
use ottla_operator_core::cluster::{Cluster, PoolId};
use ottla_operator_core::{names, objects};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Sets {
    pub listed: BTreeMap<PoolId, StatefulSet>,
    /// Those of pools that the spec omits, or lists with other ids.
    pub unlisted: Vec<StatefulSet>,
    /// The pools whose name belongs to another application.
    pub foreign: BTreeSet<PoolId>,
}

pub(super) async fn read(context: &Context, cluster: &Cluster) -> Result<Sets, ReconcileError> {
    let api = context.api::<StatefulSet>(cluster);
    let mut sets = Sets::default();
    for pool in cluster.spec.pool_ids() {
        match api.get_opt(&cluster.set_name(pool)).await? {
            Some(set) if !objects::is_managed(&set.metadata, cluster) => _ = sets.foreign.insert(pool),
            Some(set) if first_ordinal(&set) == pool.first_id() => _ = sets.listed.insert(pool, set),
            Some(set) => sets.unlisted.push(set),
            None => {}
        }
    }
    let name = cluster.name_any();
    let is_omitted = |set: &StatefulSet| {
        set.labels().get(names::POOL_LABEL).is_some_and(|pool| {
            set.name_any() == names::pool_set(&name, pool)
                && cluster.spec.pools.iter().all(|it| it.name != *pool)
        })
    };
    let labels = format!("{},{}", names::selector_text(&name), names::POOL_LABEL);
    let of_pools = api.list(&ListParams::default().labels(&labels)).await?.into_iter();
    sets.unlisted
        .extend(of_pools.filter(|set| is_omitted(set) && objects::is_managed(&set.metadata, cluster)));
    Ok(sets)
}

fn first_ordinal(set: &StatefulSet) -> i32 {
    set.spec.as_ref().and_then(|spec| spec.ordinals.as_ref()?.start).unwrap_or(0)
}
