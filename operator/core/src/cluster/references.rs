//! Finds the Secrets and ConfigMaps without which the kubelet starts no pod of `spec.podTemplate`.

use super::PodTemplate;
use k8s_openapi::api::core::v1::{EnvFromSource, EnvVar, KeyToPath, Volume};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReferenceKind {
    Secret,
    ConfigMap,
}

/// The required keys of each required object.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct References(pub BTreeMap<(ReferenceKind, String), BTreeSet<String>>);

impl References {
    #[must_use]
    pub fn of(template: &PodTemplate) -> Self {
        let mut all = Self::default();
        template.volumes.iter().for_each(|volume| all.add_volume(volume));
        template.env.iter().for_each(|variable| all.add_variable(variable));
        for container in template.sidecars.iter().chain(&template.init_containers) {
            container.env.iter().flatten().for_each(|variable| all.add_variable(variable));
            container.env_from.iter().flatten().for_each(|source| all.add_variables(source));
        }
        all
    }

    fn add(&mut self, kind: ReferenceKind, name: &str, optional: Option<bool>, keys: Vec<String>) {
        // The API server refuses a pod with any other name, which would not be safe in a URL.
        let is_name = name.split('.').all(|label| {
            !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        });
        if is_name && optional != Some(true) {
            self.0.entry((kind, name.to_owned())).or_default().extend(keys);
        }
    }

    fn add_volume(&mut self, volume: &Volume) {
        let keys =
            |items: &Option<Vec<KeyToPath>>| items.iter().flatten().map(|item| item.key.clone()).collect();
        if let Some(secret) = &volume.secret {
            let name = secret.secret_name.as_deref().unwrap_or_default();
            self.add(ReferenceKind::Secret, name, secret.optional, keys(&secret.items));
        }
        if let Some(map) = &volume.config_map {
            self.add(ReferenceKind::ConfigMap, &map.name, map.optional, keys(&map.items));
        }
        for source in volume.projected.iter().flat_map(|projected| projected.sources.iter().flatten()) {
            if let Some(secret) = &source.secret {
                self.add(ReferenceKind::Secret, &secret.name, secret.optional, keys(&secret.items));
            }
            if let Some(map) = &source.config_map {
                self.add(ReferenceKind::ConfigMap, &map.name, map.optional, keys(&map.items));
            }
        }
    }

    fn add_variable(&mut self, variable: &EnvVar) {
        let Some(source) = &variable.value_from else { return };
        if let Some(secret) = &source.secret_key_ref {
            self.add(ReferenceKind::Secret, &secret.name, secret.optional, vec![secret.key.clone()]);
        }
        if let Some(map) = &source.config_map_key_ref {
            self.add(ReferenceKind::ConfigMap, &map.name, map.optional, vec![map.key.clone()]);
        }
    }

    fn add_variables(&mut self, source: &EnvFromSource) {
        if let Some(secret) = &source.secret_ref {
            self.add(ReferenceKind::Secret, &secret.name, secret.optional, Vec::new());
        }
        if let Some(map) = &source.config_map_ref {
            self.add(ReferenceKind::ConfigMap, &map.name, map.optional, Vec::new());
        }
    }
}
