//! Converts a Kafka and its KafkaNodePools to the spec of a Cluster.

use super::{listeners, nodes};
use ottla_strimzi::manifest::{Converted, Manifest, compact, scalar};
use ottla_strimzi::settings;
use serde_json::{Value, json};

/// The fields whose purpose Ottla serves in another way.
const REPLACED: [(&str, &str); 10] = [
    ("/spec/kafka/version", "spec.image selects the version of Ottla"),
    ("/spec/kafka/metadataVersion", "a new Cluster has the highest feature levels"),
    ("/spec/kafka/jvmOptions", "Ottla has no JVM"),
    ("/spec/kafka/metricsConfig", "brokers always serve Prometheus metrics"),
    (
        "/spec/kafka/tieredStorage",
        "Ottla needs no plugin; give spec.tieredStorage a new prefix, as in docs/kubernetes/tiered-storage.md",
    ),
    ("/spec/kafkaExporter", "brokers report the lag of groups themselves"),
    ("/spec/cruiseControl", "balancing is built in; see docs/operate/balance.md"),
    ("/spec/zookeeper", "the brokers form their own quorum"),
    (
        "/spec/entityOperator/topicOperator/watchedNamespace",
        "list it in spec.teams, and set clusterRef.namespace",
    ),
    (
        "/spec/entityOperator/userOperator/watchedNamespace",
        "list it in spec.teams, and set clusterRef.namespace",
    ),
];

pub(super) fn convert(kafka: &mut Manifest, pools: Vec<&mut Manifest>, cluster: &str) -> Converted<Value> {
    if cluster == kafka.name() {
        kafka.note("in the same namespace, a Cluster of this name collides with Strimzi's CA Secrets; change --cluster");
    }
    let templates = templates(kafka, &pools);
    let mut spec = nodes::convert(kafka, pools)?;
    spec["listeners"] = listeners::convert(kafka, &templates)?.into();
    spec["authorization"] = authorization(kafka)?;
    spec["config"] = kafka.strings("/spec/kafka/config", settings::of_broker)?;
    if nodes::brokers(&spec) > 2 && spec["config"]["min.insync.replicas"].is_null() {
        kafka.note("min.insync.replicas is not set, and defaults to 2 instead of 1");
    }
    if let Some(key) = kafka.text("/spec/kafka/rack/topologyKey")? {
        kafka.take("/spec/kafka/rack/type");
        spec["rack"] = json!({"topologyKey": key});
    }
    for (at, why) in REPLACED {
        kafka.omit(at, why);
    }
    kafka.take("/spec/entityOperator/userOperator/secretPrefix");
    for at in ["/spec/entityOperator/topicOperator", "/spec/entityOperator/userOperator"] {
        if *kafka.peek(at) == json!({}) {
            kafka.take(at);
        }
    }
    Ok(spec)
}

fn templates(kafka: &Manifest, pools: &[&mut Manifest]) -> listeners::Templates {
    let templates =
        pools.iter().map(|pool| pool.peek("/spec/template")).chain([kafka.peek("/spec/kafka/template")]);
    let mut services =
        templates.clone().flat_map(|it| [&it["perPodService"], &it["externalBootstrapService"]]);
    let mut routes = templates.flat_map(|it| [&it["perPodRoute"], &it["externalBootstrapRoute"]]);
    listeners::Templates {
        annotate_services: services.any(|service| service["metadata"]["annotations"].is_object()),
        mark_routes: routes.any(|route| route["metadata"].is_object()),
    }
}

fn authorization(kafka: &mut Manifest) -> Converted<Value> {
    let allows_everyone = scalar(&kafka.take("/spec/kafka/config/allow.everyone.if.no.acl.found"));
    if kafka.peek("/spec/kafka/authorization").is_null() {
        return Ok(Value::Null);
    }
    let is_simple = kafka.required("/spec/kafka/authorization/type")? == "simple";
    if !is_simple {
        kafka.omit("/spec/kafka/authorization/type", "Ottla uses ACLs, and denies what none of them allows");
    }
    let mut super_users = Vec::new();
    for at in kafka.items("/spec/kafka/authorization/superUsers")? {
        super_users.push(format!("User:{}", kafka.required(&at)?));
    }
    Ok(compact(json!({
        "allowEveryoneIfNoAclFound": is_simple && allows_everyone.is_some_and(|it| it.eq_ignore_ascii_case("true")),
        "superUsers": Some(super_users).filter(|all| !all.is_empty()),
    })))
}
