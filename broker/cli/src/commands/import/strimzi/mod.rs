//! Converts Strimzi's resources into those of a Cluster that runs beside it.
//!
//! The result takes no name or address from the running cluster. Where a protection cannot be converted, the
//! result allows less than the original.

mod kafka;
mod listeners;
mod nodes;
mod pods;
mod takeover;
mod topic;
mod user;

use anyhow::ensure;
use ottla_strimzi::foreign_label;
use ottla_strimzi::manifest::{Converted, Manifest, compact};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const CLUSTER_LABEL: &str = "/metadata/labels/strimzi.io~1cluster";
const KINDS: [&str; 4] = ["Kafka", "KafkaNodePool", "KafkaTopic", "KafkaUser"];

#[derive(Clone, Copy)]
pub(super) struct Options<'a> {
    pub cluster: Option<&'a str>,
    pub keep_manifests: bool,
}

pub(super) fn cluster_name(name: &str) -> Result<String, String> {
    let is_plain = name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    if is_plain && name.len() <= 40 && name.starts_with(char::is_alphabetic) && !name.ends_with('-') {
        return Ok(name.to_owned());
    }
    Err("the name of a Cluster starts with a letter and has at most 40 of a-z, 0-9 and '-'".to_owned())
}

/// Returns the new resources, and leaves a report in each manifest.
pub(super) fn convert(manifests: &mut [Manifest], options: Options<'_>) -> anyhow::Result<Vec<Value>> {
    let supported = select(manifests);
    let names = Vec::from_iter(BTreeSet::from_iter(supported.iter().filter_map(|it| kafka_name(it))));
    ensure!(
        options.cluster.is_none() || names.len() < 2,
        "--cluster would merge the clusters {}; omit it, or import one at a time",
        names.join(", ")
    );
    let kafkas: Vec<_> =
        supported.iter().filter(|it| it.kind() == "Kafka").map(|it| it.original.clone()).collect();
    let (mut pools, others): (Vec<_>, Vec<_>) =
        supported.into_iter().partition(|it| it.kind() == "KafkaNodePool");
    let remedy = if options.keep_manifests {
        "list this one in the Cluster's spec.teams"
    } else {
        "move the result to the namespace of the Cluster"
    };
    let mut resources = Vec::new();
    for manifest in others {
        let kafka = kafkas.iter().find(|kafka| belongs_to(manifest, kafka)).unwrap_or(&Value::Null);
        if kafka.is_null() && kafkas.iter().any(|it| it["metadata"]["name"].as_str() == kafka_name(manifest))
        {
            manifest.note(format!("its Kafka is in another namespace; {remedy}"));
        }
        match resource(manifest, kafka, &mut pools, options) {
            Ok(resource) => resources.extend(resource),
            Err(error) => manifest.fail(&error),
        }
    }
    pools.into_iter().for_each(|pool| pool.skip("no converted Kafka matches its label strimzi.io/cluster"));
    Ok(resources)
}

/// Returns the manifests that can be converted, without the fields that Kubernetes maintains.
fn select(manifests: &mut [Manifest]) -> Vec<&mut Manifest> {
    let (mut supported, mut seen) = (Vec::new(), BTreeSet::new());
    for manifest in manifests {
        if !KINDS.contains(&manifest.kind()) {
            manifest.skip(&format!("the kind is none of {}", KINDS.join(", ")));
        } else if !matches!(
            manifest.peek("/apiVersion").as_str(),
            Some("kafka.strimzi.io/v1beta2" | "kafka.strimzi.io/v1")
        ) {
            manifest.fail("apiVersion must be kafka.strimzi.io/v1beta2 or kafka.strimzi.io/v1");
        } else if manifest.name().is_empty() {
            manifest.fail("metadata.name is missing or not a string");
        } else if !seen.insert(manifest.to_string()) {
            manifest.fail("it is defined twice, and only the first is converted; render overlays first");
        } else {
            take_bookkeeping(manifest);
            supported.push(manifest);
        }
    }
    supported
}

fn take_bookkeeping(manifest: &mut Manifest) {
    const METADATA: &str = "name namespace uid resourceVersion generation creationTimestamp managedFields finalizers \
        selfLink annotations/kubectl.kubernetes.io~1last-applied-configuration annotations/strimzi.io~1kraft \
        annotations/strimzi.io~1node-pools";
    for at in ["/apiVersion", "/kind", "/status", CLUSTER_LABEL] {
        manifest.take(at);
    }
    for field in METADATA.split(' ') {
        manifest.take(&format!("/metadata/{field}"));
    }
}

fn kafka_name(manifest: &Manifest) -> Option<&str> {
    if manifest.kind() == "Kafka" { Some(manifest.name()) } else { manifest.peek(CLUSTER_LABEL).as_str() }
}

fn belongs_to(manifest: &Manifest, kafka: &Value) -> bool {
    let namespaces = manifest.namespace().zip(kafka["metadata"]["namespace"].as_str());
    kafka_name(manifest) == kafka["metadata"]["name"].as_str() && namespaces.is_none_or(|(a, b)| a == b)
}

/// `kafka` is the Kafka to which the manifest belongs, or null if the input lacks it.
fn resource(
    manifest: &mut Manifest,
    kafka: &Value,
    pools: &mut Vec<&mut Manifest>,
    options: Options<'_>,
) -> Converted<Option<Value>> {
    let cluster = match (options.cluster, kafka_name(manifest)) {
        (Some(name), _) => name.to_owned(),
        (None, Some(name)) => {
            cluster_name(&format!("{name}-ottla")).map_err(|why| format!("{why}; use --cluster"))?
        }
        (None, None) => return Err("the label strimzi.io/cluster is missing; use --cluster".to_owned()),
    };
    let (kind, mut spec) = match manifest.kind() {
        "Kafka" => {
            let own = pools.extract_if(.., |pool| belongs_to(pool, kafka)).collect();
            let mut spec = kafka::convert(manifest, own, &cluster)?;
            if options.keep_manifests {
                takeover::extend(&mut spec, manifest, &cluster);
            } else {
                takeover::trust_clients_ca(&mut spec, manifest);
            }
            ("Cluster", spec)
        }
        _ if options.keep_manifests => return takeover::check(manifest, kafka).map(|()| None),
        "KafkaUser" => ("User", user::convert(manifest, kafka)?),
        _ if ottla_strimzi::topic::is_internal(manifest) => {
            manifest.skip("names that begin with __ are reserved for internal topics");
            return Ok(None);
        }
        _ => ("Topic", topic::convert(manifest, kafka)?),
    };
    let labels = manifest.strings("/metadata/labels", foreign_label)?;
    let mut metadata = json!({"name": manifest.name(), "namespace": manifest.namespace(), "labels": labels});
    match kind {
        "Cluster" => metadata["name"] = cluster.into(),
        _ => spec["clusterRef"] = json!({"name": cluster}),
    }
    Ok(Some(
        json!({"apiVersion": "ottla.dev/v1", "kind": kind, "metadata": compact(metadata), "spec": compact(spec)}),
    ))
}

/// The manual steps that the resources call for.
pub(super) fn next_steps(resources: &[Value]) -> impl Iterator<Item = &'static str> {
    const STEPS: [(&str, &str); 3] = [
        ("Cluster", "the Cluster has its own CA; add it to the trust stores of TLS clients before they move"),
        ("Topic", "apply the Mirror before the Topics, or they create empty topics that are never copied"),
        (
            "Topic",
            "deleting a KafkaTopic deletes its topic, unless it has the annotation strimzi.io/managed=false",
        ),
    ];
    STEPS
        .into_iter()
        .filter(|(kind, _)| resources.iter().any(|it| it["kind"] == *kind && it["spec"]["strimzi"].is_null()))
        .map(|(_, step)| step)
}
