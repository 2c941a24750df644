//! Adds up the resources of a pod's containers, as the scheduler and a ResourceQuota do.

use crate::quantity;
use k8s_openapi::api::core::v1::Container;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use std::collections::BTreeMap;

/// Amounts by resource name, in thousandths of the resource's unit.
pub(crate) type Amounts = BTreeMap<String, f64>;

/// The resources of each container of a pod, by its name.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct PodResources(BTreeMap<String, ContainerResources>);

#[derive(Debug, Clone, PartialEq)]
struct ContainerResources {
    /// An init container ends before the others start, unless it is a native sidecar.
    runs_alone: bool,
    requests: Amounts,
    limits: Amounts,
}

pub(crate) fn thousandths(amount: &str) -> Option<f64> {
    quantity::bytes(amount).map(|amount| (amount * 1e3).round())
}

fn amounts(quantities: Option<BTreeMap<String, Quantity>>) -> Amounts {
    let all = quantities.into_iter().flatten();
    all.filter_map(|(name, amount)| Some((name, thousandths(&amount.0)?))).collect()
}

impl PodResources {
    pub(crate) fn new(containers: &[Container], init_containers: &[Container]) -> Self {
        let mut pod = Self::default();
        for container in containers {
            pod.add(container, false);
        }
        for container in init_containers {
            pod.add(container, container.restart_policy.as_deref() != Some("Always"));
        }
        pod
    }

    fn add(&mut self, container: &Container, runs_alone: bool) {
        let resources = container.resources.clone().unwrap_or_default();
        let limits = amounts(resources.limits);
        // Kubernetes takes a limit for a request that is left out.
        let mut requests = limits.clone();
        requests.extend(amounts(resources.requests));
        self.0.insert(container.name.clone(), ContainerResources { runs_alone, requests, limits });
    }

    pub(crate) fn requests(&self) -> Amounts {
        self.peak(|container| &container.requests)
    }

    pub(crate) fn limits(&self) -> Amounts {
        self.peak(|container| &container.limits)
    }

    fn peak(&self, select: fn(&ContainerResources) -> &Amounts) -> Amounts {
        let mut peak = Amounts::new();
        for (name, amount) in self.0.values().filter(|container| !container.runs_alone).flat_map(select) {
            *peak.entry(name.clone()).or_default() += amount;
        }
        for (name, amount) in self.0.values().filter(|container| container.runs_alone).flat_map(select) {
            let highest = peak.entry(name.clone()).or_default();
            *highest = highest.max(*amount);
        }
        peak
    }

    /// The requests that a node must have free beside `current`.
    pub(crate) fn increase_over(&self, current: &Self) -> Amounts {
        // Admission will again add what it has added to `current`, such as the proxy of a mesh.
        let mut comparable = current.clone();
        for (name, container) in &mut comparable.0 {
            let wanted = self.0.get(name);
            container
                .requests
                .retain(|resource, _| wanted.is_some_and(|wanted| wanted.requests.contains_key(resource)));
        }
        let before = comparable.requests();
        let mut increase = self.requests();
        for (name, amount) in &mut increase {
            *amount -= before.get(name).unwrap_or(&0.0);
        }
        increase.retain(|_, amount| *amount > 0.0);
        increase
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn container(name: &str, cpu: &str) -> Container {
        serde_json::from_value(json!({"name": name, "resources": {"requests": {"cpu": cpu}}})).unwrap()
    }

    #[test]
    fn sidecars_add_up_and_an_injected_proxy_hides_no_increase() {
        let broker = || container("broker", "1");
        let current = PodResources::new(&[broker(), container("proxy", "4")], &[]);
        let native = Container { restart_policy: Some("Always".to_owned()), ..container("logs", "500m") };
        for (containers, init_containers, increase) in [
            (vec![broker()], vec![], None),
            (vec![container("broker", "2")], vec![], Some(1000.0)),
            (vec![broker(), container("logs", "500m")], vec![], Some(500.0)),
            (vec![broker()], vec![native], Some(500.0)),
            (vec![broker()], vec![container("prepare", "500m")], None),
            (vec![broker()], vec![container("prepare", "3")], Some(2000.0)),
        ] {
            let wanted = PodResources::new(&containers, &init_containers);
            assert_eq!(wanted.increase_over(&current).get("cpu").copied(), increase, "{wanted:?}");
        }
    }
}
