//! Passes `spec.schemaRegistry` to a broker's container. Variables reach both the broker and the CLI in it.

use crate::cluster::SchemaRegistry;
use crate::names;
use k8s_openapi::api::core::v1::{
    Container, EnvVar, KeyToPath, ProjectedVolumeSource, SecretProjection, Volume, VolumeProjection,
};

const LOGIN_KEYS: [&str; 5] = ["username", "password", "token", "tls.crt", "tls.key"];

/// Returns the volume that the container then needs.
pub(super) fn add_to(container: &mut Container, registry: &SchemaRegistry) -> Option<Volume> {
    let mut set = |name: &str, value: &str| {
        let variable = EnvVar { name: name.to_owned(), value: Some(value.to_owned()), value_from: None };
        container.env.get_or_insert_default().push(variable);
    };
    set("OTTLA_SCHEMA_REGISTRY_URL", &registry.url);
    let login = registry.secret_name.iter().map(|secret| projection(secret, &LOGIN_KEYS));
    let ca = registry.ca_secret_name.iter().map(|secret| projection(secret, &["ca.crt"]));
    let sources = Vec::from_iter(login.chain(ca));
    if sources.is_empty() {
        return None;
    }
    let name = format!("{}schema-registry", names::TLS_VOLUME_PREFIX);
    let path = format!("{}/schema-registry", names::TLS_PATH);
    set("OTTLA_SCHEMA_REGISTRY_CREDENTIALS_DIR", &path);
    container.volume_mounts.get_or_insert_default().push(super::pod::mount(&name, &path, true));
    let projected = ProjectedVolumeSource { sources: Some(sources), ..ProjectedVolumeSource::default() };
    Some(Volume { name, projected: Some(projected), ..Volume::default() })
}

/// The Secret and its keys are optional, so that a mistake stops only the decoding, and no broker.
fn projection(secret: &str, keys: &[&str]) -> VolumeProjection {
    let items = keys.iter().map(|&key| KeyToPath { key: key.to_owned(), path: key.to_owned(), mode: None });
    let secret =
        SecretProjection { name: secret.to_owned(), items: Some(items.collect()), optional: Some(true) };
    VolumeProjection { secret: Some(secret), ..VolumeProjection::default() }
}
