//! The pod that asks an image for its feature levels. It mounts nothing, and no Service selects it.
//!
//! Its container reports the levels as a JSON object in its termination message.

use super::{StatefulSetShape, meta, pod};
use crate::cluster::Cluster;
use crate::names;
use k8s_openapi::api::core::v1::{Affinity, Container, Pod, PodSpec, ResourceRequirements};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::ResourceExt;
use std::collections::BTreeMap;

const LEVELS_CONTAINER: &str = "levels";

/// Builds the pod from the brokers' template, so that the same policies and pull secrets apply. With a `node`
/// it bypasses the scheduler, because the brokers' anti-affinity may match its labels on every node.
#[must_use]
pub fn image_check(cluster: &Cluster, shape: &StatefulSetShape, node: Option<String>) -> Pod {
    let template = pod::template(cluster, shape);
    let (of_brokers, spec) = (template.metadata.unwrap_or_default(), template.spec.unwrap_or_default());
    let mut metadata = meta(cluster, names::image_check(&cluster.name_any()));
    (metadata.labels, metadata.annotations) = (of_brokers.labels, of_brokers.annotations);
    let labels = metadata.labels.get_or_insert_default();
    labels.insert("app.kubernetes.io/component".to_owned(), "image-check".to_owned());
    let broker = spec.containers.first().cloned().unwrap_or_default();
    let container = Container {
        name: LEVELS_CONTAINER.to_owned(),
        image: broker.image.clone(),
        image_pull_policy: broker.image_pull_policy.clone(),
        command: Some(vec![names::OPERATOR_BINARY.to_owned(), "feature-levels".to_owned()]),
        resources: Some(small_resources()),
        security_context: broker.security_context.clone(),
        termination_message_policy: broker.termination_message_policy.clone(),
        ..Container::default()
    };
    let spec = PodSpec {
        containers: vec![container],
        init_containers: None,
        volumes: None,
        automount_service_account_token: Some(false),
        restart_policy: Some("Never".to_owned()),
        termination_grace_period_seconds: Some(0),
        // The same change of the spec may move the brokers away from `node`.
        node_selector: spec.node_selector.filter(|_| node.is_none()),
        affinity: spec
            .affinity
            .filter(|_| node.is_none())
            .map(|all| Affinity { node_affinity: all.node_affinity, ..Affinity::default() }),
        topology_spread_constraints: None,
        node_name: node,
        ..spec
    };
    Pod { metadata, spec: Some(spec), status: None }
}

pub(super) fn small_resources() -> ResourceRequirements {
    let amounts = |cpu: &str| {
        Some([("cpu", cpu), ("memory", "64Mi")].map(|(key, it)| (key.into(), Quantity(it.into()))).into())
    };
    ResourceRequirements { requests: amounts("10m"), limits: amounts("200m"), claims: None }
}

/// The highest level of each feature that the pod's image supports, once its container has reported.
#[must_use]
pub fn checked_levels(pod: &Pod) -> Option<BTreeMap<String, i32>> {
    let containers = pod.status.as_ref()?.container_statuses.as_ref()?;
    let status = containers.iter().find(|container| container.name == LEVELS_CONTAINER)?;
    let exit = status.state.as_ref()?.terminated.as_ref().filter(|exit| exit.exit_code == 0)?;
    serde_json::from_str(exit.message.as_ref()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_metadata::feature::METADATA_VERSION;
    use serde_json::json;

    #[test]
    fn only_a_successful_report_proves_a_level() {
        let level = |code: i32, message: &str| {
            let state = json!({"terminated": {"exitCode": code, "message": message}});
            let status = json!({"containerStatuses": [{"name": "levels", "state": state}]});
            let pod = serde_json::from_value(json!({"status": status})).unwrap();
            checked_levels(&pod).map(|levels| levels[METADATA_VERSION])
        };
        let report = r#"{"ottla.metadata.version": 9}"#;
        assert_eq!([level(0, report), level(0, "hello"), level(2, report)], [Some(9), None, None]);
    }
}
