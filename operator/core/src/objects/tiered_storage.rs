//! Passes `spec.tieredStorage` to a broker's container.
//!
//! The settings are arguments, so that they change together with the volumes. From the ConfigMap, they would also
//! reach a container that restarts in an older pod, where the files that they name are missing.

use crate::certificates::CA_CERTIFICATE;
use crate::cluster::TieredStorage;
use crate::names;
use k8s_openapi::api::core::v1::{Container, KeyToPath, SecretVolumeSource, Volume};
use std::collections::BTreeMap;

const CREDENTIALS: &str = "tier-credentials";
const CA: &str = "tier-ca";

/// The part of the restart hash. Renaming or reordering a field restarts every broker that has a bucket.
#[derive(serde::Serialize)]
pub(super) struct RestartInputs<'a> {
    settings: Vec<String>,
    secret: Option<&'a str>,
    ca_secret: Option<&'a str>,
    /// The webhooks of workload identity read these only when a pod is created.
    annotations: &'a BTreeMap<String, String>,
}

pub(super) fn restart_inputs(tier: &TieredStorage) -> RestartInputs<'_> {
    RestartInputs {
        settings: settings(tier),
        secret: tier.secret_name.as_deref(),
        ca_secret: tier.ca_secret_name.as_deref(),
        annotations: &tier.service_account_annotations,
    }
}

/// Returns the volumes that the container then needs.
pub(super) fn add_to(container: &mut Container, tier: &TieredStorage) -> Vec<Volume> {
    for setting in settings(tier) {
        container.args.get_or_insert_default().extend(["--set".to_owned(), setting]);
    }
    // The Secret of a CA may also have its private key.
    let certificate =
        KeyToPath { key: CA_CERTIFICATE.to_owned(), path: CA_CERTIFICATE.to_owned(), mode: None };
    let mut volumes = Vec::new();
    for (folder, secret, items) in
        [(CREDENTIALS, &tier.secret_name, None), (CA, &tier.ca_secret_name, Some(vec![certificate]))]
    {
        if secret.is_some() {
            let name = format!("{}{folder}", names::TLS_VOLUME_PREFIX);
            container.volume_mounts.get_or_insert_default().push(super::pod::mount(
                &name,
                &path(folder),
                true,
            ));
            let source =
                SecretVolumeSource { secret_name: secret.clone(), items, ..SecretVolumeSource::default() };
            volumes.push(Volume { name, secret: Some(source), ..Volume::default() });
        }
    }
    volumes
}

fn path(folder: &str) -> String {
    format!("{}/{folder}", names::TLS_PATH)
}

fn settings(tier: &TieredStorage) -> Vec<String> {
    let all = [
        ("ottla.tier.url", Some(tier.url.clone())),
        ("ottla.tier.endpoint", tier.endpoint.clone()),
        ("ottla.tier.region", tier.region.clone()),
        ("ottla.tier.allow.http", tier.allow_http.then(|| true.to_string())),
        ("ottla.tier.credentials.dir", tier.secret_name.as_ref().map(|_| path(CREDENTIALS))),
        (
            "ottla.tier.ca.file",
            tier.ca_secret_name.as_ref().map(|_| format!("{}/{CA_CERTIFICATE}", path(CA))),
        ),
        ("ottla.tier.restore.pending", tier.restore.as_ref().map(|_| true.to_string())),
    ];
    all.into_iter().filter_map(|(key, value)| Some(format!("{key}={}", value?))).collect()
}
