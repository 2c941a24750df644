//! Converts the number, roles, volumes and pods of the nodes. A single pool becomes the Cluster's default pool.

use super::pods;
use ottla_strimzi::manifest::{Converted, Manifest, compact, missing};
use serde_json::{Value, json};

const MAX_REPLICAS: i64 = 100;
const MAX_POOLS: usize = 20;
const MAX_NAME_CHARS: usize = 11;
/// With fewer dedicated controllers, brokers vote too.
const MIN_CONTROLLERS: i64 = 3;
/// The fields of `podTemplate` that all pools of a Cluster share.
const SHARED_FIELDS: [&str; 3] = ["imagePullSecrets", "securityContext", "containerSecurityContext"];

struct Pool<'a> {
    manifest: &'a mut Manifest,
    /// The fields as a Cluster would have them.
    spec: Value,
    has_brokers: bool,
    has_votes: bool,
}

pub(super) fn convert(kafka: &mut Manifest, manifests: Vec<&mut Manifest>) -> Converted<Value> {
    let defaults = nodes(kafka, "/spec/kafka")?;
    let mut pools = Vec::new();
    for manifest in manifests {
        let name = manifest.to_string();
        pools.extend(of_pool(manifest, &defaults).map_err(|error| format!("{name}: {error}"))?);
    }
    pools.sort_by_key(|pool| !pool.has_brokers);
    let spec = match pools.as_mut_slice() {
        [] | [Pool { has_brokers: false, .. }] => defaults,
        [only] => only.spec.take(),
        all if all.len() > MAX_POOLS => return Err(format!("a Cluster has at most {MAX_POOLS} pools")),
        all => with_pools(all),
    };
    if brokers(&spec) == 0 {
        return Err("it has no brokers; add its KafkaNodePools to the input".to_owned());
    }
    Ok(spec)
}

/// The number of brokers in the spec of a Cluster.
pub(super) fn brokers(spec: &Value) -> i64 {
    let pools =
        spec["pools"].as_array().into_iter().flatten().filter(|pool| pool["roles"] != json!(["controller"]));
    pools.chain([spec]).filter_map(|pool| pool["replicas"].as_i64()).sum()
}

fn of_pool<'a>(manifest: &'a mut Manifest, defaults: &Value) -> Converted<Option<Pool<'a>>> {
    let mut roles = Vec::new();
    for at in manifest.items("/spec/roles")? {
        roles.extend(manifest.choice(&at, &["broker", "controller"].map(|role| (role, role)))?);
    }
    if roles.is_empty() || *manifest.peek("/spec/replicas") == 0 {
        manifest.skip("it has no nodes");
        return Ok(None);
    }
    let mut spec = nodes(manifest, "/spec")?;
    spec["replicas"].as_i64().ok_or_else(|| missing("/spec/replicas"))?;
    for field in ["storage", "resources"].into_iter().filter(|field| manifest.peek("/spec")[field].is_null())
    {
        spec[field] = defaults[field].clone();
    }
    // Strimzi inherits the templates of the pod and of the container separately, each as a whole.
    for (field, inherited) in defaults["podTemplate"].as_object().into_iter().flatten() {
        let origin = if field == "containerSecurityContext" { "kafkaContainer" } else { "pod" };
        if manifest.peek("/spec/template")[origin].is_null() {
            spec["podTemplate"][field] = inherited.clone();
        }
    }
    Ok(Some(Pool {
        manifest,
        spec,
        has_brokers: roles.contains(&"broker"),
        has_votes: roles.contains(&"controller"),
    }))
}

/// The default pool stays empty, because the others would inherit its fields.
fn with_pools(pools: &mut [Pool<'_>]) -> Value {
    let storage = ["ephemeral", "retention"].map(|field| (field, common_storage(pools, field)));
    let template = SHARED_FIELDS.map(|field| (field, shared_template(pools, field)));
    let controllers: i64 =
        pools.iter().filter(|pool| !pool.has_brokers).filter_map(|pool| pool.spec["replicas"].as_i64()).sum();
    let mut entries: Vec<Value> = Vec::new();
    for (pool, number) in pools.iter_mut().zip(1..) {
        let roles = match (pool.has_brokers, pool.has_votes) {
            (false, _) => json!(["controller"]),
            (true, false) if controllers >= MIN_CONTROLLERS => json!(["broker"]),
            (true, false) => {
                pool.manifest
                    .note("its brokers may vote, because there are fewer than three dedicated controllers");
                Value::Null
            }
            (true, true) => Value::Null,
        };
        entries.push(compact(json!({
            "name": name(pool.manifest, number),
            "firstId": number * MAX_REPLICAS,
            "replicas": pool.spec["replicas"],
            "roles": roles,
            "resources": pool.spec["resources"],
            "storage": compact(pool.spec["storage"].take()),
            "podTemplate": compact(pool.spec["podTemplate"].take()),
        })));
    }
    json!({
        "replicas": 0,
        "pools": entries,
        "storage": compact(Value::from_iter(storage)),
        "podTemplate": compact(Value::from_iter(template)),
    })
}

/// Takes a field that gives up data. It applies only if all pools have it.
fn common_storage(pools: &mut [Pool<'_>], field: &str) -> Value {
    let is_common = pools.iter().all(|pool| !pool.spec["storage"][field].is_null());
    let mut common = Value::Null;
    for pool in pools {
        let own = pool.spec["storage"][field].take();
        if is_common {
            common = own;
        } else if !own.is_null() {
            pool.manifest.note("its volumes are persistent and retained, because other pools differ from it");
        }
    }
    common
}

/// Takes a field from all pools, and returns the value of the first.
fn shared_template(pools: &mut [Pool<'_>], field: &str) -> Value {
    let mut first = None;
    for pool in pools {
        let own = pool.spec["podTemplate"][field].take();
        if *first.get_or_insert_with(|| own.clone()) != own {
            pool.manifest.note(format!("its pods get the {field} of the first pool with brokers"));
        }
    }
    first.unwrap_or_default()
}

fn name(pool: &mut Manifest, number: i64) -> String {
    if pool.name().len() <= MAX_NAME_CHARS && super::cluster_name(pool.name()).is_ok() {
        return pool.name().to_owned();
    }
    let name = format!("pool-{}", number * MAX_REPLICAS);
    pool.note(format!(
        "it is renamed to {name}, because a pool's name is a word of up to {MAX_NAME_CHARS} characters"
    ));
    name
}

fn nodes(manifest: &mut Manifest, at: &str) -> Converted<Value> {
    let mut quantities = |kind| manifest.strings(&format!("{at}/resources/{kind}"), |_, _| None);
    let resources = json!({"requests": quantities("requests")?, "limits": quantities("limits")?});
    Ok(json!({
        "replicas": manifest.integer(&format!("{at}/replicas"), 1..=MAX_REPLICAS)?,
        "storage": storage(manifest, &format!("{at}/storage"))?,
        "resources": compact(resources),
        "podTemplate": pods::convert(manifest, &format!("{at}/template"))?,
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
                manifest.omit(other, "a broker has one volume; add this size to its storage.size");
            }
            storage(manifest, volumes.first().ok_or_else(|| missing(&of("volumes")))?)
        }
        _ => Err("the type of storage must be one of ephemeral, persistent-claim, jbod".to_owned()),
    }
}
