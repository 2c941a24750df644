//! Pools and the growth of their volumes. No field may be accepted that has no effect.

use super::{FieldError, metadata};
use crate::cluster::{AutoGrow, ClusterSpec, Pool, Role, Storage};
use crate::quantity::is_larger;

/// With fewer dedicated controllers, brokers get the remaining votes.
const MIN_CONTROLLERS: usize = 3;
/// A cluster of 100 brokers can move, and have dedicated controllers.
const MAX_TOTAL_REPLICAS: i32 = 210;

pub(super) fn check(spec: &ClusterSpec) -> Vec<FieldError> {
    let error = |field: &str, reason: String| FieldError { field: field.to_owned(), reason };
    let growth = spec.storage.auto_grow.as_ref().and_then(|growth| idle_growth(growth, &spec.storage));
    let mut errors = Vec::from_iter(growth.map(|reason| error("spec.storage", reason)));
    if spec.wanted_brokers().next().is_none() {
        errors.push(error("spec.replicas", "must be at least 1, unless a pool has brokers".to_owned()));
    }
    if spec.total_replicas() > MAX_TOTAL_REPLICAS {
        errors
            .push(error("spec.pools", format!("all pools together can have {MAX_TOTAL_REPLICAS} replicas")));
    }
    for pool in &spec.pools {
        let field = format!("spec.pools[{}]", pool.name);
        let reasons = [roles(spec, pool), storage(spec, pool), annotations(spec, pool)];
        errors.extend(reasons.into_iter().flatten().map(|reason| error(&field, reason)));
        if let Some(labels) = pool.pod_template.as_ref().and_then(|template| template.labels.as_ref()) {
            errors.extend(metadata::object(&format!("{field}.podTemplate"), labels, &[].into()));
        }
    }
    errors
}

fn roles(spec: &ClusterSpec, pool: &Pool) -> Option<String> {
    let controllers = spec.wanted_ids().filter(|id| spec.is_controller_only(*id)).count();
    (pool.replicas > 0 && !pool.has_role(Role::Controller) && controllers < MIN_CONTROLLERS).then(|| {
        format!("its brokers would vote: add {MIN_CONTROLLERS} dedicated controllers, or the role controller")
    })
}

fn storage(spec: &ClusterSpec, pool: &Pool) -> Option<String> {
    let own = pool.storage.as_ref()?;
    if spec.storage.ephemeral {
        return Some("storage has no effect with spec.storage.ephemeral".to_owned());
    }
    if !pool.has_role(Role::Broker) {
        return own
            .auto_grow
            .is_some()
            .then(|| "the volumes of dedicated controllers do not grow".to_owned());
    }
    let storage = &spec.for_pool(pool.id()).storage;
    idle_growth(storage.auto_grow.as_ref()?, storage)
}

fn idle_growth(growth: &AutoGrow, storage: &Storage) -> Option<String> {
    if storage.ephemeral {
        return Some("ephemeral storage cannot grow".to_owned());
    }
    is_larger(&storage.size, &growth.limit)
        .then(|| format!("autoGrow.limit is below the size {}", storage.size))
}

fn annotations(spec: &ClusterSpec, pool: &Pool) -> Option<String> {
    let own = pool.pod_template.as_ref()?.annotations.as_ref()?;
    let key = own.keys().find(|key| spec.pod_annotations.contains_key(*key))?;
    Some(format!("spec.podAnnotations has the key {key} too"))
}
