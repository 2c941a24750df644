//! Converts the number, volumes and pods of the brokers. A Cluster has one kind of node, so pools are merged.

use crate::commands::import::manifest::{Converted, Manifest, compact, missing};
use serde_json::{Value, json};

const MAX_BROKERS: i64 = 100;
/// The fields of a Cluster that a pool determines, each with its origin.
const FIELDS: [(&str, &str); 3] =
    [("storage", "storage"), ("resources", "resources"), ("podTemplate", "template/pod")];

pub(super) fn convert(kafka: &mut Manifest, pools: Vec<&mut Manifest>) -> Converted<Value> {
    let defaults = nodes(kafka, "/spec/kafka")?;
    let (mut merged, mut replicas) = (None::<Value>, 0);
    for pool in pools {
        let own = of_pool(pool, &defaults).map_err(|error| format!("{pool}: {error}"))?;
        let Some(own) = own else { continue };
        replicas += own["replicas"].as_i64().unwrap_or(0);
        let first = merged.get_or_insert_with(|| own.clone());
        for (_, origin) in FIELDS.iter().filter(|(field, _)| own[field] != first[field]) {
            pool.omit(&format!("/spec/{origin}"), "all brokers are like those of the first pool");
        }
        first["replicas"] = replicas.into();
    }
    let spec = merged.unwrap_or(defaults);
    match spec["replicas"].as_i64() {
        Some(1..=MAX_BROKERS) => Ok(spec),
        Some(_) => Err(format!("a Cluster has from 1 to {MAX_BROKERS} brokers")),
        None => Err("it has no brokers; add its KafkaNodePools to the input".to_owned()),
    }
}

fn of_pool(pool: &mut Manifest, defaults: &Value) -> Converted<Option<Value>> {
    let mut has_brokers = false;
    for at in pool.items("/spec/roles")? {
        has_brokers |= pool.choice(&at, &[("broker", true), ("controller", false)])? == Some(true);
    }
    if !has_brokers || *pool.peek("/spec/replicas") == 0 {
        pool.skip("it has no brokers, and those of Ottla are also its controllers");
        return Ok(None);
    }
    let mut own = nodes(pool, "/spec")?;
    own["replicas"].as_i64().ok_or_else(|| missing("/spec/replicas"))?;
    for (field, _) in FIELDS.iter().filter(|(_, origin)| pool.peek(&format!("/spec/{origin}")).is_null()) {
        own[field] = defaults[field].clone();
    }
    Ok(Some(own))
}

fn nodes(manifest: &mut Manifest, at: &str) -> Converted<Value> {
    let mut quantities = |kind| manifest.strings(&format!("{at}/resources/{kind}"), |_, _| None);
    let resources = json!({"requests": quantities("requests")?, "limits": quantities("limits")?});
    Ok(json!({
        "replicas": manifest.integer(&format!("{at}/replicas"), 1..=MAX_BROKERS)?,
        "storage": storage(manifest, &format!("{at}/storage"))?,
        "resources": compact(resources),
        "podTemplate": pod(manifest, &format!("{at}/template/pod")),
    }))
}

fn storage(manifest: &mut Manifest, at: &str) -> Converted<Value> {
    if manifest.peek(at).is_null() {
        return Ok(Value::Null);
    }
    let of = |field| format!("{at}/{field}");
    manifest.take(&of("id"));
    manifest.take(&of("kraftMetadata"));
    match manifest.required(&of("type"))?.as_str() {
        "ephemeral" => Ok(json!({"ephemeral": true})),
        "persistent-claim" => {
            let deletes = manifest.flag(&of("deleteClaim"))? == Some(true);
            Ok(compact(json!({
                "size": manifest.required(&of("size"))?,
                "class": manifest.text(&of("class"))?,
                "retention": deletes.then(|| json!({"whenDeleted": "Delete", "whenScaled": "Delete"})),
            })))
        }
        "jbod" => {
            let mut volumes = manifest.items(&of("volumes"))?;
            volumes.sort_by_key(|volume| manifest.peek(volume)["type"] == "ephemeral");
            for other in volumes.iter().skip(1) {
                manifest.omit(other, "a broker has one volume; add this size to spec.storage.size");
            }
            storage(manifest, volumes.first().ok_or_else(|| missing(&of("volumes")))?)
        }
        _ => Err("the type of storage must be one of ephemeral, persistent-claim, jbod".to_owned()),
    }
}

fn pod(manifest: &mut Manifest, at: &str) -> Value {
    let mut copy = |field: &str| {
        let at = format!("{at}/{field}");
        let text = manifest.peek(&at).to_string();
        if text.contains("labelSelector") && (text.contains("strimzi") || text.contains("kafka")) {
            manifest.omit(&at, "it selects Strimzi's pods; those of Ottla have the label ottla.dev/cluster");
        }
        manifest.take(&at)
    };
    let affinity =
        ["nodeAffinity", "podAffinity", "podAntiAffinity"].map(|it| (it, copy(&format!("affinity/{it}"))));
    let fields = ["imagePullSecrets", "priorityClassName", "tolerations", "topologySpreadConstraints"];
    let mut template = Value::from_iter(fields.map(|field| (field, copy(field))));
    template["affinity"] = compact(Value::from_iter(affinity));
    compact(template)
}
