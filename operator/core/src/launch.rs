//! Decides whether a pod template needs something from the kubelet that a running pod has not shown to work.
//!
//! This only raises a doubt. The kubelet has the last word: see [`crate::objects::start_check`].

use crate::cluster::PodTemplate;
use crate::names;
use k8s_openapi::api::core::v1::{Container, PodSecurityContext, PodSpec, Volume};
use serde_json::{Value, json};

/// The images, volumes and security contexts of a pod. The broker's image has a check of its own.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Launch(Value);

impl Launch {
    pub fn wanted(template: &PodTemplate) -> Self {
        let broker = Container {
            name: names::CONTAINER.to_owned(),
            security_context: template.container_security_context.clone(),
            volume_mounts: Some(template.volume_mounts.clone()),
            ..Container::default()
        };
        let containers = template.sidecars.iter().chain(&template.init_containers).chain([&broker]);
        Self::new(containers, &template.volumes, template.security_context.as_ref())
    }

    pub fn observed(pod: &PodSpec) -> Self {
        let containers = pod.containers.iter().chain(pod.init_containers.iter().flatten());
        Self::new(containers, pod.volumes.as_deref().unwrap_or_default(), pod.security_context.as_ref())
    }

    fn new<'a>(
        containers: impl Iterator<Item = &'a Container>,
        volumes: &[Volume],
        security: Option<&PodSecurityContext>,
    ) -> Self {
        let describe = |container: &Container| {
            let Container { name, image, security_context, volume_mounts, .. } = container;
            json!({"name": name, "image": image, "security": security_context, "mounts": volume_mounts})
        };
        let containers: Vec<Value> = containers.map(describe).collect();
        Self(json!({"containers": containers, "volumes": volumes, "security": security}))
    }

    pub fn adds_to(&self, current: &Self) -> bool {
        !is_part_of(&self.0, &current.0)
    }
}

/// The operator, the API server and admission add to what a template has. The API server also drops `false`.
pub(crate) fn is_part_of(part: &Value, whole: &Value) -> bool {
    match part {
        Value::Null => true,
        Value::Bool(false) => whole != &Value::Bool(true),
        Value::Object(fields) => {
            fields.iter().all(|(key, value)| is_part_of(value, whole.get(key).unwrap_or(&Value::Null)))
        }
        Value::Array(items) => items
            .iter()
            .all(|item| whole.as_array().into_iter().flatten().any(|other| is_part_of(item, other))),
        scalar => scalar == whole,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_running_pod_lacks_raises_a_doubt() {
        let running = json!({
            "containers": [{"name": "broker", "image": "ottla:1"}, {"name": "logs", "image": "logs:1"}],
            "volumes": [{"name": "data"}, {"name": "keys", "secret": {"secretName": "a", "defaultMode": 420}}],
            "securityContext": {"runAsUser": 5, "runAsNonRoot": true},
        });
        let current = Launch::observed(&serde_json::from_value(running).unwrap());
        for (template, expected) in [
            (json!({}), false),
            (json!({"sidecars": [{"name": "logs", "image": "logs:1"}]}), false),
            (json!({"sidecars": [{"name": "logs", "image": "logs:2"}]}), true),
            (json!({"initContainers": [{"name": "prepare", "image": "logs:1"}]}), true),
            (json!({"volumes": [{"name": "keys", "secret": {"secretName": "a"}}]}), false),
            (json!({"volumes": [{"name": "keys", "persistentVolumeClaim": {"claimName": "a"}}]}), true),
            (json!({"securityContext": {"runAsUser": 5}}), false),
            (json!({"containerSecurityContext": {"runAsUser": 0}}), true),
        ] {
            let wanted = Launch::wanted(&serde_json::from_value(template.clone()).unwrap());
            assert_eq!(wanted.adds_to(&current), expected, "{template}");
        }
    }
}
