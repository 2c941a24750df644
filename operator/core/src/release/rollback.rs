//! Predicts the request that a chart's Job sends for one resource during a rollback, and judges its result.

use super::{MANAGER, access, items, retain, text};
use crate::cluster::FeaturesStatus;
use crate::quantity::is_larger;
use serde_json::{Value, json};

/// The treatment of one resource of the revision's values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restore {
    /// The resource to apply, if any.
    pub resource: Option<Value>,
    /// Tells the user about each part that is not rolled back.
    pub notes: Vec<String>,
}

/// Whether the label `helm.sh/chart`, such as `ottla-0.3.0`, names a chart whose brokers cannot run at today's levels.
#[must_use]
pub fn is_outdated_chart(label: &str) -> bool {
    let version = label.split('-').find(|part| part.contains('.')).unwrap_or_default();
    matches!(version.get(..4), Some("0.1." | "0.2." | "0.3." | "0.4."))
}

/// Plans the rollback of `existing` to `resource`, for which the revision may have `remove: true`.
///
/// # Errors
/// With the reason, if the rollback would bring back a deleted Cluster, User or Mirror.
pub fn restore(mut resource: Value, is_removal: bool, existing: Option<&Value>) -> Result<Restore, String> {
    let mut notes = Vec::new();
    match existing {
        Some(_) if is_removal => notes.push("a rollback does not delete it".to_owned()),
        Some(existing) => {
            notes = omissions(&resource["spec"], &existing["spec"]);
            spell_out_defaults(&mut resource["spec"], existing);
            retain::retain_omitted(&mut resource, existing);
            notes.extend(keep_growth(&mut resource["spec"], existing));
        }
        None if !is_removal && !matches!(text(&resource["kind"]), "Topic" | "Group") => {
            return Err("it was deleted, and creating it again could widen access".to_owned());
        }
        None => {}
    }
    Ok(Restore { resource: (!is_removal).then_some(resource), notes })
}

/// The reasons why `existing` must not get `spec`.
#[must_use]
pub fn objections(kind: &str, existing: &Value, spec: &Value) -> Vec<String> {
    let current = &existing["spec"];
    let widened = access::widened(kind, current, spec).into_iter();
    let mut all: Vec<String> =
        widened.map(|field| format!("the revision's spec.{field} could widen access")).collect();
    all.extend(unreadable_level(spec, &existing["status"]));
    let omitted = retain::omitted_retention(spec, current).into_iter();
    all.extend(omitted.map(|key| format!("removing {key} could delete records")));
    if items(&spec["promote"]).iter().any(|entry| !items(&current["promote"]).contains(entry)) {
        all.push("the revision's spec.promote would make topics writable".to_owned());
    }
    if shrinks_volumes(spec, existing) && !is_storage_blocked(existing) {
        all.push("spec.storage.size cannot shrink".to_owned());
    }
    all
}

/// The revision's operator checks an image that the status does not list.
fn unreadable_level(spec: &Value, status: &Value) -> Option<String> {
    let features: FeaturesStatus = serde_json::from_value(status["features"].clone()).ok()?;
    let image = text(spec.get("image").unwrap_or(&status["defaultImage"]));
    features.images.iter().find(|known| known.image == image)?.incompatibility(&features.levels)
}

/// Notes on the retained fields that a user would expect a rollback to reset.
fn omissions(spec: &Value, current: &Value) -> Vec<String> {
    let omitted = ["image", "teams", "pools"]
        .into_iter()
        .filter(|field| spec[field].is_null() && !current[field].is_null());
    omitted.map(|field| format!("spec.{field} stays, because the revision does not set it")).collect()
}

/// The API server refuses the removal of these fields. One that the values never set is not being removed.
fn spell_out_defaults(spec: &mut Value, existing: &Value) {
    let managers = items(&existing["metadata"]["managedFields"]);
    let Some(ours) = managers.iter().find(|entry| entry["manager"] == MANAGER) else { return };
    for (field, default) in
        [("listeners", access::default_listeners()), ("authorization", json!({"enabled": false}))]
    {
        if spec[field].is_null() && ours["fieldsV1"]["f:spec"][format!("f:{field}")].is_object() {
            spec[field] = default;
        }
    }
    // Retaining a listener's restrictions would report a rollback that did not happen.
    for listener in spec.get_mut("listeners").and_then(Value::as_array_mut).into_iter().flatten() {
        let mut current = items(&existing["spec"]["listeners"]).iter();
        let Some(current) = current.find(|one| one["name"] == listener["name"]) else { continue };
        let lists = retain::LISTENER_FIELDS.map(|field| (field, json!([])));
        for (field, default) in lists.into_iter().chain([("authentication", json!({"type": "none"}))]) {
            if listener[field].is_null() && !current[field].is_null() {
                listener[field] = default;
            }
        }
    }
}

fn keep_growth(spec: &mut Value, existing: &Value) -> Vec<String> {
    let (current, mut notes) = (&existing["spec"], Vec::new());
    if spec["partitions"].as_i64() < current["partitions"].as_i64() {
        spec["partitions"] = current["partitions"].clone();
        notes.push(format!(
            "spec.partitions stays {}, because partitions cannot be removed",
            spec["partitions"]
        ));
    }
    if shrinks_volumes(spec, existing) && !is_storage_blocked(existing) {
        let size = text(&current["storage"]["size"]);
        spec["storage"]["size"] = size.into();
        notes.push(format!("spec.storage.size stays {size}, because volumes cannot shrink"));
    }
    let inherited = spec["storage"]["size"].clone();
    for pool in spec.get_mut("pools").and_then(Value::as_array_mut).into_iter().flatten() {
        let Some(old) = items(&current["pools"]).iter().find(|old| old["name"] == pool["name"]) else {
            continue;
        };
        let size = text(old["storage"].get("size").unwrap_or(&inherited));
        if is_larger(size, text(&pool["storage"]["size"])) && !is_storage_blocked(existing) {
            pool["storage"]["size"] = size.into();
            notes.push(format!(
                "the size in pool {} stays {size}, because volumes cannot shrink",
                pool["name"]
            ));
        }
    }
    notes
}

fn shrinks_volumes(spec: &Value, existing: &Value) -> bool {
    is_larger(text(&existing["spec"]["storage"]["size"]), text(&spec["storage"]["size"]))
}

/// Volumes that refused to grow still have their earlier size.
fn is_storage_blocked(cluster: &Value) -> bool {
    items(&cluster["status"]["conditions"]).iter().any(|condition| condition["reason"] == "StorageBlocked")
}
