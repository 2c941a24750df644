//! Reads from the status of an Ingress, a TLSRoute or a Route whether its proxy forwards clients.

use crate::objects::{Route, TlsRoute};
use k8s_openapi::api::networking::v1::Ingress;
use serde_json::Value;

/// The proxy's verdict on a route.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum RouteState {
    /// The route does not exist, or no controller has reported on it.
    #[default]
    Pending,
    /// A Gateway or a router refuses the route, for this cause.
    Refused(String),
    Accepted,
}

impl RouteState {
    #[must_use]
    pub fn of_ingress(ingress: &Ingress) -> Self {
        let addresses = ingress.status.iter().filter_map(|it| it.load_balancer.as_ref()?.ingress.as_ref());
        let has_address = addresses.flatten().any(|it| it.ip.is_some() || it.hostname.is_some());
        if has_address { Self::Accepted } else { Self::Pending }
    }

    /// One router that admits the current host is enough, because each shard of OpenShift's routers decides alone.
    #[must_use]
    pub fn of_route(route: &Route) -> Self {
        let reports = route.status.iter().flat_map(|status| items(&status["ingress"]));
        let current = reports.filter(|report| report["host"].as_str() == route.spec.host.as_deref());
        let mut verdicts =
            current.flat_map(|report| items(&report["conditions"])).filter(|it| it["type"] == "Admitted");
        if verdicts.clone().any(|verdict| verdict["status"] == "True") {
            return Self::Accepted;
        }
        verdicts.find(|verdict| verdict["status"] == "False").map_or(Self::Pending, |refusal| {
            let [reason, message] =
                ["reason", "message"].map(|key| refusal[key].as_str().unwrap_or_default());
            Self::Refused(format!("the router reports {reason}: {message:.300}"))
        })
    }

    /// Every Gateway of the spec must accept the route and find its backend (`RouteConditionType`).
    #[must_use]
    pub fn of_tls_route(route: &TlsRoute) -> Self {
        let namespace = route.metadata.namespace.as_deref();
        let mut state = Self::Accepted;
        for gateway in &route.spec.parent_refs {
            let reports = route.status.iter().flat_map(|status| items(&status["parents"])).filter(|report| {
                let parent = &report["parentRef"];
                parent["name"] == gateway.name
                    && parent["namespace"].as_str().or(namespace)
                        == gateway.namespace.as_deref().or(namespace)
                    && parent["sectionName"]
                        .as_str()
                        .is_none_or(|it| Some(it) == gateway.section_name.as_deref())
            });
            let conditions = reports.flat_map(|report| items(&report["conditions"])).filter(|condition| {
                condition["observedGeneration"]
                    .as_i64()
                    .is_none_or(|it| Some(it) >= route.metadata.generation)
            });
            let find =
                |kind, status| conditions.clone().find(|it| it["type"] == kind && it["status"] == status);
            if let Some(refusal) = find("Accepted", "False").or_else(|| find("ResolvedRefs", "False")) {
                let [kind, reason, message] =
                    ["type", "reason", "message"].map(|key| refusal[key].as_str().unwrap_or_default());
                return Self::Refused(format!(
                    "Gateway {} reports {kind}=False, {reason}: {message:.300}",
                    gateway.name
                ));
            }
            if find("Accepted", "True").is_none() {
                state = Self::Pending;
            }
        }
        state
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn state(reports: &[(&str, &str, &str, i64)]) -> RouteState {
        let report = |(name, kind, status, generation): &(&str, &str, &str, i64)| {
            let condition =
                json!({"type": kind, "status": status, "reason": "R", "observedGeneration": generation});
            json!({"parentRef": {"name": name, "namespace": "shop"}, "conditions": [condition]})
        };
        let route = json!({
            "metadata": {"namespace": "shop", "generation": 2},
            "spec": {"parentRefs": [{"name": "a"}, {"name": "b"}]},
            "status": {"parents": reports.iter().map(report).collect::<Vec<_>>()},
        });
        RouteState::of_tls_route(&serde_json::from_value(route).unwrap())
    }

    #[test]
    fn every_current_gateway_must_accept_the_current_route() {
        let [a, b] = ["a", "b"].map(|name| (name, "Accepted", "True", 2));
        assert_eq!(state(&[a, b, ("former", "Accepted", "False", 2)]), RouteState::Accepted);
        assert_eq!(state(&[a]), RouteState::Pending);
        assert_eq!(state(&[a, ("b", "Accepted", "False", 1)]), RouteState::Pending);
        assert!(matches!(state(&[("b", "Accepted", "False", 2)]), RouteState::Refused(_)));
        assert!(matches!(state(&[a, b, ("b", "ResolvedRefs", "False", 2)]), RouteState::Refused(_)));
    }
}
