//! Derives the Topic or User of a served source.

use super::{COUNTERPART_LABEL, Kind, State, annotation};
use crate::cluster::{Cluster, Strimzi};
use crate::launch::is_part_of;
use crate::objects::stable_hash;
use crate::topic::DeletionPolicy;
use kube::ResourceExt;
use kube::core::DynamicObject;
use ottla_strimzi::manifest::{Converted, Manifest, compact, scalar};
use ottla_strimzi::{settings, topic, user};
use serde_json::{Value, json};

/// The annotation that identifies what the operator has last applied.
const APPLIED_HASH: &str = "ottla.dev/applied-hash";

#[derive(Debug, PartialEq)]
pub enum Decision {
    Serve {
        /// The counterpart for a server-side apply, unless the existing one is up to date.
        changed: Option<Value>,
        /// The fields that are not applied.
        warnings: Vec<String>,
    },
    /// The counterpart keeps its spec.
    Leave(State),
}

#[must_use]
pub fn decide(
    kind: Kind,
    source: &DynamicObject,
    existing: Option<&DynamicObject>,
    cluster: &Cluster,
    strimzi: &Strimzi,
) -> Decision {
    if let Some(state) = exemption(kind, source) {
        return Decision::Leave(state);
    }
    let mut manifest = manifest_of(source);
    if existing.is_some_and(|existing| !existing.labels().contains_key(COUNTERPART_LABEL)) {
        let message =
            format!("another {} has this name; delete that resource or this one", kind.of_counterpart());
        return Decision::Leave(State::failed("ResourceConflict", message));
    }
    let present = existing.map_or(&Value::Null, |existing| &existing.data);
    let converted = match kind {
        Kind::Topic => topic_spec(&mut manifest, present, cluster),
        Kind::User => user_spec(&mut manifest, present, strimzi),
    };
    let wanted = match converted {
        Ok(spec) => resource(kind, source, spec, cluster, strimzi),
        Err(message) => return Decision::Leave(State::failed("NotSupported", message)),
    };
    let applied = existing.and_then(|existing| annotation(existing, APPLIED_HASH));
    let is_current = applied == wanted["metadata"]["annotations"][APPLIED_HASH].as_str()
        && is_part_of(&wanted["spec"], &present["spec"])
        && acl_count(&wanted) == acl_count(present);
    if cluster.spec.paused && !is_current {
        let message = format!("spec.paused is set in the Cluster {}", cluster.name_any());
        return Decision::Leave(State::Waiting { reason: "ClusterPaused".to_owned(), message });
    }
    manifest.take("/metadata");
    manifest.take("/status");
    Decision::Serve { changed: (!is_current).then_some(wanted), warnings: manifest.report() }
}

/// An ACL that was added by hand leaves the wanted spec a part of the present one.
fn acl_count(resource: &Value) -> usize {
    resource["spec"]["acls"].as_array().map_or(0, Vec::len)
}

fn manifest_of(source: &DynamicObject) -> Manifest {
    Manifest::new(
        json!({"metadata": {"name": source.name_any()}, "spec": source.data["spec"], "status": source.data["status"]}),
        "".as_ref(),
    )
}

/// The state of a source that is not to be applied.
pub(super) fn exemption(kind: Kind, source: &DynamicObject) -> Option<State> {
    let has_value =
        |key, value: &str| annotation(source, key).is_some_and(|it| it.eq_ignore_ascii_case(value));
    if has_value("strimzi.io/pause-reconciliation", "true") {
        return Some(State::Paused);
    }
    let is_unmanaged = kind == Kind::Topic
        && (has_value("strimzi.io/managed", "false") || topic::is_internal(&manifest_of(source)));
    is_unmanaged.then_some(State::Unmanaged)
}

fn topic_spec(manifest: &mut Manifest, present: &Value, cluster: &Cluster) -> Converted<Value> {
    let mut config = manifest.peek("/spec/config").as_object().into_iter().flatten();
    if let Some((key, _)) = config.find(|(_, value)| !value.is_null() && scalar(value).is_none()) {
        return Err(format!("spec.config[{key}] must be a string, a number, a boolean or a list of those"));
    }
    // Strimzi creates a topic without the field with the brokers' default, and never changes its partitions. A topic
    // that has existed starts with the least number, until its Topic has reported the real one.
    let is_new = manifest.peek("/status/topicName").is_null();
    let configured = cluster.spec.config.get("num.partitions").and_then(|text| text.parse().ok());
    let known = present["spec"]["partitions"].as_i64().max(present["status"]["partitions"]["count"].as_i64());
    let default = known.or(configured.filter(|_| is_new)).unwrap_or(1);
    let mut spec = topic::convert(manifest, default, settings::of_served_topic)?;
    // A Topic cannot gain or lose the field later.
    if spec["topicName"].is_null() {
        spec["topicName"] = manifest.name().into();
    }
    Ok(spec)
}

fn user_spec(manifest: &mut Manifest, present: &Value, strimzi: &Strimzi) -> Converted<Value> {
    let mut spec = user::convert(manifest)?;
    let kept = present["spec"]["secretName"].as_str().map(str::to_owned);
    spec["secretName"] = kept.unwrap_or_else(|| user::secret_name(manifest, &strimzi.secret_prefix)).into();
    spec["pkcs12"] = (spec["authentication"]["type"] == "tls").into();
    // As with Strimzi, the Secret decides which password the user has.
    spec["adoptionPolicy"] = "Adopt".into();
    Ok(spec)
}

fn resource(
    kind: Kind,
    source: &DynamicObject,
    mut spec: Value,
    cluster: &Cluster,
    strimzi: &Strimzi,
) -> Value {
    let other_namespace = cluster.namespace().filter(|_| cluster.namespace() != source.namespace());
    spec["clusterRef"] = compact(json!({"name": cluster.name_any(), "namespace": other_namespace}));
    // The deletion of a namespace should end its users' access. A Topic gets `Delete` only once its source is deleted.
    spec["deletionPolicy"] =
        if kind == Kind::User { json!(strimzi.user_policy()) } else { json!(DeletionPolicy::Retain) };
    let mut resource = json!({
        "apiVersion": "ottla.dev/v1",
        "kind": kind.of_counterpart(),
        "metadata": {"name": source.name_any(), "labels": {COUNTERPART_LABEL: strimzi.cluster}},
        "spec": compact(spec),
    });
    // A server-side apply replaces only the lists that it has.
    if kind == Kind::User && acl_count(&resource) == 0 {
        resource["spec"]["acls"] = json!([]);
    }
    resource["metadata"]["annotations"][APPLIED_HASH] = stable_hash(resource.to_string().as_bytes()).into();
    resource
}
