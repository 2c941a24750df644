//! The PodDisruptionBudgets. Each pod has exactly one, because Kubernetes refuses to evict a pod that two select.

use super::meta;
use crate::cluster::{Cluster, Role};
use crate::names;
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt;
use ottla_metadata::quorum::selection::MIN_SPREAD_SEATS;

/// Each budget allows at most one unavailable pod. A broker is ready only while all its replicas are in sync, so an
/// eviction waits until the previous broker has caught up.
///
/// Dedicated controllers have a budget of their own. Otherwise, a node with a controller and a broker on local volumes
/// could never be drained. That budget is first, so that it is in place before the other one lets go of its pods.
#[must_use]
pub fn disruption_budgets(cluster: &Cluster) -> Vec<PodDisruptionBudget> {
    let spec = &cluster.spec;
    let [of_controllers, of_brokers] = names::disruption_budgets(&cluster.name_any());
    if spec.disruption_budget.as_ref().is_some_and(|budget| !budget.enabled) {
        return Vec::new();
    }
    // With fewer dedicated controllers, brokers vote too, and must not be evicted beside a controller.
    if spec.wanted_ids().filter(|id| spec.is_controller_only(*id)).count() < MIN_SPREAD_SEATS {
        return vec![budget_of_all_pods(cluster)];
    }
    let controller_pools = spec.pools.iter().filter(|pool| !pool.has_role(Role::Broker));
    let pool_is = |operator: &str| LabelSelectorRequirement {
        key: names::POOL_LABEL.to_owned(),
        operator: operator.to_owned(),
        values: Some(controller_pools.clone().map(|pool| pool.name.clone()).collect()),
    };
    vec![
        budget(cluster, of_controllers, Some(pool_is("In"))),
        budget(cluster, of_brokers, Some(pool_is("NotIn"))),
    ]
}

/// The brokers' budget, in the form that also covers dedicated controllers.
#[must_use]
pub fn budget_of_all_pods(cluster: &Cluster) -> PodDisruptionBudget {
    let [_, of_brokers] = names::disruption_budgets(&cluster.name_any());
    budget(cluster, of_brokers, None)
}

fn budget(cluster: &Cluster, name: String, pools: Option<LabelSelectorRequirement>) -> PodDisruptionBudget {
    let wanted = cluster.spec.disruption_budget.clone().unwrap_or_default();
    let mut metadata = meta(cluster, name);
    metadata.labels.get_or_insert_default().extend(wanted.labels);
    metadata.annotations = Some(wanted.annotations).filter(|all| !all.is_empty());
    let selector = LabelSelector {
        match_labels: Some(names::selector(&cluster.name_any())),
        match_expressions: pools.map(|requirement| vec![requirement]),
    };
    PodDisruptionBudget {
        metadata,
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(IntOrString::Int(wanted.max_unavailable)),
            selector: Some(selector),
            unhealthy_pod_eviction_policy: Some(format!("{:?}", wanted.unhealthy_pod_eviction_policy)),
            ..PodDisruptionBudgetSpec::default()
        }),
        status: None,
    }
}
