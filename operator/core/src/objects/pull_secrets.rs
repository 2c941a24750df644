//! The pull secrets that accompany the operator's default image.
//!
//! The restart hash does not cover them: a running pod already has its image.

use crate::cluster::Cluster;
use k8s_openapi::api::core::v1::{LocalObjectReference, PodSpec};

/// The names of the Secrets with which the repository of the default image can be read.
#[derive(Debug, Clone, Default)]
pub struct PullSecrets {
    repository: String,
    names: Vec<String>,
}

impl PullSecrets {
    #[must_use]
    pub fn new(default_image: &str, names: &[String]) -> Self {
        let names = names.iter().map(|name| name.trim().to_owned()).filter(|name| !name.is_empty());
        Self { repository: repository(default_image).to_owned(), names: names.collect() }
    }

    /// Adds the secrets to a pod of `cluster`, unless `spec.image` names another repository.
    pub fn add_to(&self, cluster: &Cluster, pod: &mut PodSpec) {
        if cluster.spec.image.as_deref().is_some_and(|image| repository(image) != self.repository) {
            return;
        }
        for name in &self.names {
            let secrets = pod.image_pull_secrets.get_or_insert_default();
            if !secrets.iter().any(|secret| secret.name == *name) {
                secrets.push(LocalObjectReference { name: name.clone() });
            }
        }
    }
}

/// Strips the digest and the tag, but not the port of the registry.
fn repository(image: &str) -> &str {
    let tagged = image.split_once('@').map_or(image, |(tagged, _)| tagged);
    tagged.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(tagged, |(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_version_of_the_default_image_gets_its_secrets_once() {
        let secrets = PullSecrets::new("host:5000/ottla:1", &["own".into(), String::new(), "default".into()]);
        for (image, expected) in [
            (None, 2),
            (Some("host:5000/ottla"), 2),
            (Some("host:5000/ottla:2@sha256:ab"), 2),
            (Some("host:5000/other:1"), 1),
        ] {
            let cluster = Cluster::new("a", serde_json::from_value(json!({"image": image})).unwrap());
            let mut pod = serde_json::from_value(json!({"imagePullSecrets": [{"name": "own"}]})).unwrap();
            secrets.add_to(&cluster, &mut pod);
            assert_eq!(pod.image_pull_secrets.unwrap().len(), expected, "{image:?}");
        }
    }
}
