//! Plans updates of the cluster-wide dynamic settings.

use super::{Plan, Step};
use crate::config::Properties;
use crate::observed::Observed;

pub(super) fn plan(observed: &Observed<'_>, plan: &mut Plan) {
    let Ok(view) = &observed.brokers else { return };
    let wanted = &plan.config.dynamic;
    let recorded = observed.cluster.status.as_ref().map(|status| status.dynamic_config_keys.as_slice());
    let recorded = recorded.unwrap_or_default();
    let differs = |(key, value): &(&String, &String)| view.dynamic.get(*key) != Some(*value);
    let set: Properties =
        wanted.iter().filter(differs).map(|(key, value)| (key.clone(), value.clone())).collect();
    // Settings that an administrator applied directly are never deleted.
    let delete: Vec<String> = recorded
        .iter()
        .filter(|key| !wanted.contains_key(*key) && view.dynamic.contains_key(*key))
        .cloned()
        .collect();
    let keys: Vec<String> = wanted.keys().cloned().collect();
    if !set.is_empty() || !delete.is_empty() || keys != recorded {
        plan.steps.push(Step::AlterSettings { set, delete, keys });
    }
}
