//! Finds the differences between two specs that could admit a client that is now refused.
//!
//! Both specs have their defaults filled in. A difference that is not clearly a restriction counts.

use super::{items, text};
use serde_json::{Value, json};

/// A Cluster without `listeners` may configure ACLs through these settings.
const ACL_SETTINGS: [&str; 3] = ["authorizer.class.name", "super.users", "allow.everyone.if.no.acl.found"];

/// The fields of `target` that widen access compared with `current`.
pub(super) fn widened(kind: &str, current: &Value, target: &Value) -> Vec<&'static str> {
    let changes = |pointer| current.pointer(pointer) != target.pointer(pointer);
    let checks = match kind {
        "Cluster" => vec![
            ("listeners", opens_listener(current, target)),
            ("console", opens_console(&current["console"], &target["console"])),
            ("sqs", opens_sqs(&current["sqs"], &target["sqs"])),
            ("authorization", weakens_acls(&current["authorization"], &target["authorization"])),
            (
                "networkPolicy",
                changes("/networkPolicy/enabled") && target["networkPolicy"]["enabled"] == false
                    || opens_port(&current["networkPolicy"], &target["networkPolicy"], "metricsPeers"),
            ),
            ("teams", !is_subset(items(&target["teams"]), items(&current["teams"]))),
            ("tls", changes("/tls/clientsCa/secretName") || changes("/tls/clusterCa/secretName")),
            ("config", ACL_SETTINGS.iter().any(|key| current["config"][key] != target["config"][key])),
        ],
        "User" => vec![
            ("userName", changes("/userName")),
            ("authentication", changes("/authentication") && !target["authentication"].is_null()),
            (
                "acls",
                !is_subset(&acls(target, "Allow"), &acls(current, "Allow"))
                    || !is_subset(&acls(current, "Deny"), &acls(target, "Deny")),
            ),
        ],
        _ => Vec::new(),
    };
    checks.into_iter().filter_map(|(field, widens)| widens.then_some(field)).collect()
}

fn is_subset<T: PartialEq>(part: &[T], whole: &[T]) -> bool {
    part.iter().all(|item| whole.contains(item))
}

/// The list that is equivalent to a Cluster without `listeners`.
pub(super) fn default_listeners() -> Value {
    json!([crate::cluster::Listener::plaintext()])
}

fn opens_listener(current: &Value, target: &Value) -> bool {
    let default = default_listeners();
    let [current, target] = [current, target].map(|spec| items(spec.get("listeners").unwrap_or(&default)));
    !target.iter().all(|new| current.iter().any(|old| admits_no_more(new, old)))
}

fn opens_console(current: &Value, target: &Value) -> bool {
    target.is_object()
        && (current.is_null()
            || current["readOnly"] == true && target["readOnly"] != true
            || !is_subset(items(&target["hosts"]), items(&current["hosts"]))
            || !keeps_sources(target, current, "networkPolicyPeers"))
}

fn opens_sqs(current: &Value, target: &Value) -> bool {
    let encryption = |sqs: &Value| sqs["tls"].as_bool().map_or(0, |tls| if tls { 1 } else { -1 });
    target.is_object()
        && (current.is_null()
            || encryption(target) < encryption(current)
            || opens_port(current, target, "networkPolicyPeers"))
}

fn keeps_sources(new: &Value, old: &Value, field: &str) -> bool {
    let (new, old) = (items(&new[field]), items(&old[field]));
    old.is_empty() || !new.is_empty() && is_subset(new, old)
}

/// Compares the peers in `field` of a port that may admit only the Cluster's namespace by default.
fn opens_port(current: &Value, target: &Value, field: &str) -> bool {
    if current[field].is_null() {
        !is_own_namespace(&target[field])
    } else {
        !keeps_sources(target, current, field)
    }
}

/// True if `peers` admit no more than the default of a port without a login, which may be the Cluster's namespace.
fn is_own_namespace(peers: &Value) -> bool {
    let is_local = |peer: &Value| peer["namespaceSelector"].is_null() && peer["ipBlock"].is_null();
    peers.is_null() || !items(peers).is_empty() && items(peers).iter().all(is_local)
}

fn has_login(listener: &Value) -> bool {
    !matches!(text(&listener["authentication"]["type"]), "" | "none")
}

/// True if the spec leaves it to the operator who reaches a listener without a login.
fn has_default_sources(listener: &Value) -> bool {
    !has_login(listener)
        && listener["networkPolicyPeers"].is_null()
        && items(&listener["loadBalancerSourceRanges"]).is_empty()
}

fn admits_no_more(new: &Value, old: &Value) -> bool {
    let keeps_exposure = ["type", "className", "parentRefs"].iter().all(|field| new[field] == old[field])
        && keeps_sources(new, old, "loadBalancerSourceRanges");
    let peers = &new["networkPolicyPeers"];
    let stays_local = if peers.is_null() { has_default_sources(new) } else { is_own_namespace(peers) };
    (new["type"] == "Internal" || keeps_exposure)
        && keeps_sources(new, old, "networkPolicyPeers")
        && (new["tls"] == true || old["tls"] == false)
        && (new["authentication"] == old["authentication"] || !has_login(old))
        && (!has_default_sources(old) || has_login(new) || stays_local)
}

fn weakens_acls(current: &Value, target: &Value) -> bool {
    let is_enabled = |authorization: &Value| authorization.is_object() && authorization["enabled"] != false;
    let is_open = |authorization: &Value| authorization["allowEveryoneIfNoAclFound"] == true;
    is_enabled(current)
        && (!is_enabled(target)
            || is_open(target) && !is_open(current)
            || !is_subset(items(&target["superUsers"]), items(&current["superUsers"])))
}

/// One entry for each operation of the rules of one type.
fn acls<'a>(user: &'a Value, permission: &str) -> Vec<([&'a str; 4], &'a str)> {
    let expand = |rule: &'a Value| {
        let pattern = ["resource", "name", "patternType", "host"].map(|field| text(&rule[field]));
        items(&rule["operations"]).iter().map(move |operation| (pattern, text(operation)))
    };
    items(&user["acls"]).iter().filter(|rule| rule["type"] == permission).flat_map(expand).collect()
}
