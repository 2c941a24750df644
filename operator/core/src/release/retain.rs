//! The fields that keep their value when the values omit them, because the default could lose records,
//! remove capacity or widen access.

use super::{MANAGER, items};
use crate::cluster::WebPort;
use serde_json::Value;

const FIELDS: [&[&str]; 9] = [
    &["replicas"],
    &["image"],
    &["storage", "size"],
    &["storage", "class"],
    &["storage", "ephemeral"],
    &["partitions"],
    &["topicName"],
    &["groupId"],
    &["secretName"],
];
/// A listener without these fields may admit every client.
pub(super) const LISTENER_FIELDS: [&str; 2] = ["networkPolicyPeers", "loadBalancerSourceRanges"];
/// The chart sets this annotation on its administrator unless the values list the ACLs.
const DEFAULT_ACLS: &str = "ottla.dev/default-acls";

/// Completes a resource of the values from the `existing` one.
pub fn retain_omitted(resource: &mut Value, existing: &Value) {
    // The fields of a request that others have set stay, and are invalid without its id.
    let steers =
        |entry: &Value| entry["manager"] != MANAGER && entry["fieldsV1"]["f:spec"]["f:rebalance"].is_object();
    if resource["spec"]["rebalance"].is_null()
        && items(&existing["metadata"]["managedFields"]).iter().any(steers)
    {
        resource["spec"]["rebalance"]["id"] = existing["spec"]["rebalance"]["id"].clone();
    }
    let status = &existing["status"];
    let (has_default_acls, existing) =
        (resource["metadata"]["annotations"][DEFAULT_ACLS] == "true", &existing["spec"]);
    let spec = &mut resource["spec"];
    records(spec, existing);
    pools(spec, existing, status);
    for listener in spec.get_mut("listeners").and_then(Value::as_array_mut).into_iter().flatten() {
        let with_same =
            |key: &str| items(&existing["listeners"]).iter().find(|old| old[key] == listener[key]);
        if let Some(old) = with_same("name").or_else(|| with_same("port")) {
            restrictions(listener, old);
        }
    }
    for field in WebPort::NAMES {
        if let Some(port) = spec.get_mut(field).filter(|port| port.is_object()) {
            restrictions(port, &existing[field]);
        }
    }
    let metrics_peers = &existing["networkPolicy"]["metricsPeers"];
    if spec["networkPolicy"]["metricsPeers"].is_null() && !metrics_peers.is_null() {
        spec["networkPolicy"]["metricsPeers"] = metrics_peers.clone();
    }
    // Without the field, every team would lose its access.
    if spec["teams"].is_null() && !existing["teams"].is_null() {
        spec["teams"] = existing["teams"].clone();
    }
    if has_default_acls {
        spec["acls"] = items(&existing["acls"]).into();
    }
}

/// An omitted pool stays until it is empty, and a listed one keeps its volumes.
fn pools(spec: &mut Value, existing: &Value, status: &Value) {
    let mut pools = items(&spec["pools"]).to_vec();
    for old in items(&existing["pools"]) {
        let has_brokers =
            items(&status["pools"]).iter().any(|it| it["name"] == old["name"] && it["brokers"] != 0);
        match pools.iter_mut().find(|pool| pool["name"] == old["name"]) {
            Some(pool) => records(pool, old),
            None if old["replicas"] != 0 || has_brokers => pools.push(old.clone()),
            None => {}
        }
    }
    if !pools.is_empty() {
        spec["pools"] = pools.into();
    }
}

/// Retains the fields that protect records and capacity.
fn records(spec: &mut Value, existing: &Value) {
    for key in omitted_retention(spec, existing) {
        spec["config"][key] = existing["config"][key].clone();
    }
    for path in FIELDS {
        let pointer = format!("/{}", path.join("/"));
        if let (None, Some(value)) = (spec.pointer(&pointer), existing.pointer(&pointer)) {
            *path.iter().fold(&mut *spec, |parent, key| &mut parent[key]) = value.clone();
        }
    }
}

/// The retention and cleanup settings of `existing` that `spec` lacks.
pub(super) fn omitted_retention<'a>(spec: &Value, existing: &'a Value) -> Vec<&'a str> {
    // `log.retention.ms` would override a new `log.retention.hours`, so these count as one setting.
    fn setting(key: &str) -> &str {
        [".ms", ".minutes", ".hours"].iter().find_map(|unit| key.strip_suffix(unit)).unwrap_or(key)
    }
    fn keys(spec: &Value) -> impl Iterator<Item = &str> {
        spec["config"].as_object().into_iter().flatten().map(|(key, _)| key.as_str())
    }
    let retention =
        keys(existing).filter(|key| key.contains("retention.") || key.ends_with("cleanup.policy"));
    retention.filter(|key| !keys(spec).any(|named| setting(named) == setting(key))).collect()
}

fn restrictions(listener: &mut Value, existing: &Value) {
    if listener["authentication"]["type"].is_null() {
        for (key, value) in existing["authentication"].as_object().into_iter().flatten() {
            if listener["authentication"][key].is_null() {
                listener["authentication"][key] = value.clone();
            }
        }
    }
    for field in LISTENER_FIELDS {
        if listener[field].is_null() && !existing[field].is_null() {
            listener[field] = existing[field].clone();
        }
    }
}
