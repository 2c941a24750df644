//! Plans updates of the cluster-wide dynamic settings.

use super::{Plan, Step};
use crate::cluster::ClusterSpec;
use crate::config::Properties;
use crate::observed::Observed;
use ottla_metadata::MIN_INSYNC_REPLICAS;
use ottla_types::settings::CLEANUP_PAUSED;

pub(super) fn plan(observed: &Observed<'_>, plan: &mut Plan) {
    let Ok(view) = &observed.brokers else { return };
    let recorded = observed.cluster.status.as_ref().map(|status| status.dynamic_config_keys.as_slice());
    let recorded = recorded.unwrap_or_default();
    let mut wanted = plan.config.dynamic.clone();
    if leaves_minimum_to_brokers(&observed.cluster.spec, recorded) {
        wanted.remove(MIN_INSYNC_REPLICAS);
    }
    let differs = |(key, value): &(&String, &String)| view.dynamic.get(*key) != Some(*value);
    let set: Properties =
        wanted.iter().filter(differs).map(|(key, value)| (key.clone(), value.clone())).collect();
    let request = observed.cluster.spec.recovery.as_ref();
    let ends_recovery =
        request.is_some_and(|it| it.accept_plan.is_some() && it.resume_cleanup == it.accept_plan);
    let ends_restore = super::has_paused_cleanup(observed.cluster)
        && observed.cluster.spec.restore().is_some_and(|restore| restore.resume_cleanup);
    let resumes = ends_recovery || ends_restore;
    // Other settings that an administrator applied directly are never deleted.
    let is_managed = |key: &String| recorded.contains(key) || (resumes && key == CLEANUP_PAUSED);
    let delete: Vec<String> =
        view.dynamic.keys().filter(|key| is_managed(key) && !wanted.contains_key(*key)).cloned().collect();
    let keys: Vec<String> = wanted.keys().cloned().collect();
    if !set.is_empty() || !delete.is_empty() || keys != recorded {
        plan.steps.push(Step::AlterSettings { set, delete, keys });
    }
}

/// The brokers derive each new topic's minimum ISR from its replicas, which a cluster-wide value would override. But
/// the topics of a Cluster that has such a value rely on it, and a chosen image may be too old to derive one.
fn leaves_minimum_to_brokers(spec: &ClusterSpec, recorded: &[String]) -> bool {
    spec.image.is_none()
        && !spec.config.contains_key(MIN_INSYNC_REPLICAS)
        && !recorded.iter().any(|key| key == MIN_INSYNC_REPLICAS)
}
