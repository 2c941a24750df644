//! The pod that asks a kubelet whether it would start the containers of a broker's next pod.
//!
//! It has their images, volumes and security contexts. No program of a sidecar runs, because its stand-in has a
//! command that does not exist: that fails only after the image was pulled and the container was configured.

use super::{SchedulingQuestion, StatefulSetShape, pod, scheduling_check};
use crate::cluster::Cluster;
use crate::observed::PodView;
use k8s_openapi::api::core::v1::{Container, ContainerStatus, Pod, VolumeMount};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

const NO_PROGRAM: &str = "/ottla-start-check";

/// Builds the pod for the broker that runs in `current`.
#[must_use]
pub fn start_check(
    cluster: &Cluster,
    shape: &StatefulSetShape,
    current: &PodView,
    question: &SchedulingQuestion,
) -> Pod {
    let template = &cluster.spec.pod_template;
    // The broker's own volumes stay out of reach.
    let mounts = |all: &[VolumeMount]| -> Vec<VolumeMount> {
        let extra =
            all.iter().filter(|mount| template.volumes.iter().any(|volume| volume.name == mount.name));
        extra.map(|mount| VolumeMount { sub_path_expr: None, ..mount.clone() }).collect()
    };
    let mut pod = scheduling_check(cluster, shape, current, question);
    let spec = pod.spec.get_or_insert_default();
    let mut own = spec.containers.pop().unwrap_or_default();
    own.name = crate::names::CONTAINER.to_owned();
    own.volume_mounts = Some(mounts(&template.volume_mounts));
    // The room on the node is the subject of another check.
    let mut resources = super::image_check::small_resources();
    resources.requests.iter_mut().flatten().for_each(|(_, amount)| *amount = Quantity("0".to_owned()));
    own.resources = Some(resources.clone());
    spec.containers.push(own);
    for container in template.sidecars.iter().chain(&template.init_containers).map(pod::additional) {
        spec.containers.push(Container {
            name: container.name,
            image: container.image,
            image_pull_policy: container.image_pull_policy,
            command: Some(vec![NO_PROGRAM.to_owned()]),
            security_context: container.security_context,
            volume_mounts: container.volume_mounts.as_deref().map(mounts),
            resources: Some(resources.clone()),
            ..Container::default()
        });
    }
    spec.volumes = Some(template.volumes.clone());
    pod
}

/// True if the kubelet has got as far as the command of a container. Some runtimes find a missing one earlier.
#[must_use]
pub fn has_reached_command(container: &ContainerStatus) -> bool {
    container.state.as_ref().is_some_and(|state| {
        let cause = state.waiting.as_ref().and_then(|waiting| waiting.message.as_deref());
        // A pod that is evicted before its start has terminated containers without an id.
        let has_ended = state.terminated.as_ref().is_some_and(|exit| exit.container_id.is_some());
        state.running.is_some() || has_ended || cause.is_some_and(|cause| cause.contains(NO_PROGRAM))
    })
}
