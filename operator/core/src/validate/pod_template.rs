//! Additions to a pod must leave the broker's identity, settings, ports and data to the broker.

use super::FieldError;
use crate::cluster::Cluster;
use crate::names;
use k8s_openapi::api::core::v1::{Container, EnvVar, Volume, VolumeMount};
use std::path::{Component, Path};

const OWN_VOLUMES: [&str; 3] = [names::DATA_VOLUME, names::CONFIG_VOLUME, names::POD_VOLUME];

pub(super) fn check(cluster: &Cluster) -> Vec<FieldError> {
    let template = &cluster.spec.pod_template;
    [
        each("env", &template.env, variable),
        each("volumes", &template.volumes, |one| volume(one, cluster)),
        each("volumeMounts", &template.volume_mounts, |one| {
            broker_mount(one).or_else(|| mount(one, cluster))
        }),
        each("sidecars", &template.sidecars, |one| container(one, cluster)),
        each("initContainers", &template.init_containers, |one| container(one, cluster)),
    ]
    .concat()
}

fn each<T>(field: &str, items: &[T], check: impl Fn(&T) -> Option<String>) -> Vec<FieldError> {
    let invalid = |(index, item)| {
        Some(FieldError { field: format!("spec.podTemplate.{field}[{index}]"), reason: check(item)? })
    };
    items.iter().enumerate().filter_map(invalid).collect()
}

fn variable(EnvVar { name, .. }: &EnvVar) -> Option<String> {
    if name.starts_with("OTTLA_") || name.starts_with("KAFKA_") {
        return Some(format!("{name} would override a broker setting; use spec.config"));
    }
    matches!(name.as_str(), "POD_NAME" | "POD_NAMESPACE" | names::NODE_IP_VARIABLE)
        .then(|| format!("{name} is set by the operator"))
}

fn volume(volume: &Volume, cluster: &Cluster) -> Option<String> {
    if OWN_VOLUMES.contains(&volume.name.as_str()) || volume.name.starts_with(names::TLS_VOLUME_PREFIX) {
        return Some(format!("the name {} is reserved", volume.name));
    }
    let claim = &volume.persistent_volume_claim.as_ref()?.claim_name;
    (*claim == cluster.claim_name(names::broker_of(claim)?))
        .then(|| format!("{claim} belongs to a single broker"))
}

fn broker_mount(mount: &VolumeMount) -> Option<String> {
    let path = Path::new(&mount.mount_path);
    if !path.is_absolute() || path.components().any(|part| part == Component::ParentDir) {
        return Some("mountPath must be absolute and must not contain \"..\"".to_owned());
    }
    let own = [names::BINARY, names::DATA_PATH, names::CONFIG_PATH, names::POD_PATH, names::TLS_PATH];
    let overlap = own.into_iter().find(|own| path.starts_with(own) || Path::new(own).starts_with(path))?;
    Some(format!("{} overlaps {overlap}, which the broker uses", mount.mount_path))
}

/// Kubernetes may accept a StatefulSet with a dangling mount and refuse only its pods, after a broker has
/// been stopped.
fn mount(mount: &VolumeMount, cluster: &Cluster) -> Option<String> {
    match mount.name.as_str() {
        names::DATA_VOLUME if mount.read_only != Some(true) => {
            Some("the volume data can only be mounted with readOnly: true".to_owned())
        }
        names::DATA_VOLUME | names::CONFIG_VOLUME => None,
        name if cluster.spec.pod_template.volumes.iter().any(|volume| volume.name == name) => None,
        name => Some(format!("there is no volume {name} in spec.podTemplate.volumes")),
    }
}

fn container(container: &Container, cluster: &Cluster) -> Option<String> {
    if [names::CONTAINER, names::RECOVERY_CONTAINER, names::RECOVERY_WAIT_CONTAINER]
        .contains(&&*container.name)
    {
        return Some(format!("the name {} is reserved", container.name));
    }
    if container.image.as_deref().is_none_or(str::is_empty) {
        return Some("image is required".to_owned());
    }
    for port in container.ports.iter().flatten() {
        // Services and the PodMonitor select ports by name, in any container.
        if matches!(port.container_port, names::KAFKA_PORT | names::HTTP_PORT)
            || matches!(port.name.as_deref(), Some(names::KAFKA_PORT_NAME | names::HTTP_PORT_NAME))
            || cluster
                .spec
                .web_ports()
                .any(|web| port.container_port == web.number || port.name == Some(web.port_name()))
            || cluster.spec.listeners.iter().flatten().any(|listener| {
                port.container_port == listener.port
                    || port.name == Some(names::listener_port(&listener.name))
            })
        {
            return Some(format!(
                "port {} has the number or the name of a port of the broker",
                port.container_port
            ));
        }
    }
    container.volume_mounts.iter().flatten().find_map(|one| mount(one, cluster))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn reasons(template: &Value) -> String {
        let spec = serde_json::from_value(json!({"podTemplate": template})).unwrap();
        check(&Cluster::new("prod", spec)).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn additions_that_interfere_with_the_broker_are_refused() {
        let at =
            |path| json!({"volumes": [{"name": "v"}], "volumeMounts": [{"name": "v", "mountPath": path}]});
        let sidecar = |key: &str, item| json!({"sidecars": [{"name": "s", "image": "i", key: [item]}]});
        let claim = json!({"name": "v", "persistentVolumeClaim": {"claimName": "data-prod-1"}});
        for (template, expected) in [
            (json!({"env": [{"name": "OTTLA_NODE_ID"}]}), "spec.config"),
            (json!({"env": [{"name": "KAFKA_LOG_DIRS"}]}), "spec.config"),
            (json!({"env": [{"name": "POD_NAME"}]}), "set by the operator"),
            (json!({"volumes": [{"name": "data"}]}), "reserved"),
            (json!({"volumes": [claim]}), "single broker"),
            (json!({"initContainers": [{"name": "broker"}]}), "reserved"),
            (at("/var/lib"), "overlaps"),
            (at("/var//lib/./ottla/orders-0"), "overlaps"),
            (at("/tmp/../etc/ottla"), "must not contain"),
            (sidecar("ports", json!({"containerPort": 9092})), "port of the broker"),
            (sidecar("ports", json!({"containerPort": 80, "name": "http"})), "port of the broker"),
            (sidecar("volumeMounts", json!({"name": "data", "mountPath": "/d"})), "readOnly"),
            (sidecar("volumeMounts", json!({"name": "typo", "mountPath": "/d"})), "no volume typo"),
        ] {
            assert!(reasons(&template).contains(expected), "{template}");
        }
        assert_eq!(reasons(&at("/etc/ottla-extra")), "");
        let read_only = json!({"name": "data", "mountPath": "/d", "readOnly": true});
        assert_eq!(reasons(&sidecar("volumeMounts", read_only)), "");
    }
}
