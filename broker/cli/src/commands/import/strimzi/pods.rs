//! Converts the `template` of a Kafka or a KafkaNodePool to a `podTemplate`.

use ottla_strimzi::foreign_label;
use ottla_strimzi::manifest::{Converted, Manifest, compact};
use serde_json::Value;

pub(super) fn convert(manifest: &mut Manifest, at: &str) -> Converted<Value> {
    let mut template = copied_fields(manifest, &format!("{at}/pod"));
    template["labels"] = manifest.strings(&format!("{at}/pod/metadata/labels"), foreign_label)?;
    template["annotations"] =
        manifest.strings(&format!("{at}/pod/metadata/annotations"), foreign_annotation)?;
    template["containerSecurityContext"] = manifest.take(&format!("{at}/kafkaContainer/securityContext"));
    for field in ["securityContext", "containerSecurityContext"] {
        let context = &mut template[field];
        // Unlike Strimzi's pods, those of a Cluster do not start as root by default.
        if context["runAsUser"] == 0 && context["runAsNonRoot"].is_null() {
            context["runAsNonRoot"] = false.into();
        }
    }
    Ok(compact(template))
}

fn foreign_annotation(key: &str, value: &str) -> Option<String> {
    if key.starts_with("prometheus.io/") {
        return Some("Ottla serves its metrics on port 9644".to_owned());
    }
    foreign_label(key, value)
}

fn copied_fields(manifest: &mut Manifest, at: &str) -> Value {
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
    let fields = [
        "imagePullSecrets",
        "priorityClassName",
        "securityContext",
        "tolerations",
        "topologySpreadConstraints",
    ];
    let mut template = Value::from_iter(fields.map(|field| (field, copy(field))));
    template["affinity"] = compact(Value::from_iter(affinity));
    template
}
