//! What a Cluster needs from Strimzi so that clients keep their certificates, and perhaps their manifests.

use ottla_strimzi::manifest::{Converted, Manifest, compact};
use ottla_strimzi::{settings, topic, user};
use serde_json::{Map, Value, json};

fn listeners(spec: &mut Value) -> impl Iterator<Item = &mut Value> {
    spec["listeners"].as_array_mut().into_iter().flatten()
}

/// Admits the certificates that Strimzi has issued.
pub(super) fn trust_clients_ca(spec: &mut Value, kafka: &mut Manifest) {
    let secret = format!("{}-clients-ca-cert", kafka.name());
    for listener in listeners(spec).filter(|listener| listener["authentication"]["type"] == "tls") {
        kafka.note(format!(
            "a listener trusts Secret {secret}; keep it with clientsCa.generateSecretOwnerReference: false"
        ));
        listener["authentication"]["caSecretName"] = secret.clone().into();
    }
}

/// Makes the Cluster serve the resources of `kafka`, on the same bootstrap ports and with the same CAs.
pub(super) fn extend(spec: &mut Value, kafka: &mut Manifest, cluster: &str) {
    let mut ports = Map::new();
    for listener in listeners(spec).filter(|listener| listener["type"] == "Internal") {
        let Some(name) = listener["name"].as_str() else { continue };
        let originals = || kafka.peek("/spec/kafka/listeners").as_array().into_iter().flatten();
        let named = |name: &str| originals().find(|original| original["name"] == name);
        // No other listener is renamed.
        let original = named(name).or_else(|| named("plaintext"));
        if let Some(original) = original.filter(|original| original["port"] != listener["port"]) {
            ports.insert(name.to_owned(), original["port"].clone());
        }
    }
    spec["strimzi"] = compact(json!({
        "cluster": kafka.name(),
        "secretPrefix": kafka.peek("/spec/entityOperator/userOperator/secretPrefix"),
        "bootstrapPorts": compact(ports.into()),
    }));
    if listeners(spec).any(|listener| listener["tls"] == true) {
        let [of_cluster, of_clients] =
            ["cluster", "clients"].map(|kind| format!("{cluster}-former-{kind}-ca"));
        kafka.note(format!(
            "copy its CAs to the Secrets {of_cluster} and {of_clients}; see docs/migrate/strimzi.md"
        ));
        spec["tls"] =
            json!({"clusterCa": {"secretName": of_cluster}, "clientsCa": {"secretName": of_clients}});
    }
}

/// Reports the fields of a KafkaTopic or a KafkaUser that the operator will not apply.
pub(super) fn check(manifest: &mut Manifest, kafka: &Value) -> Converted<()> {
    manifest.take("/metadata");
    if manifest.kind() == "KafkaUser" {
        super::user::note_super_user(manifest, kafka);
        user::convert(manifest).map(drop)
    } else {
        topic::convert(manifest, 1, settings::of_topic).map(drop)
    }
}
