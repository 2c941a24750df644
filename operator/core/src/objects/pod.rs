//! Builds the broker pod template and its restart hash.

use super::{ManagedMetadata, RecoveryTask, StatefulSetShape, schema_registry, tiered_storage};
use crate::cluster::{Cluster, ClusterSpec, PodTemplate, PoolId, Rack, SchemaRegistry, TlsMode};
use crate::config::{ClusterConfig, Properties, QUORUM_ONLY};
use crate::listeners::{self, InterBroker, SecretMount};
use crate::names;
use k8s_openapi::api::core::v1::{
    Capabilities, ConfigMapVolumeSource, Container, ContainerPort, DownwardAPIVolumeFile,
    DownwardAPIVolumeSource, EmptyDirVolumeSource, EnvVar, EnvVarSource, HTTPGetAction, KeyToPath,
    ObjectFieldSelector, PodSecurityContext, PodSpec, PodTemplateSpec, Probe, ResourceRequirements,
    SeccompProfile, SecretVolumeSource, SecurityContext, TopologySpreadConstraint, Volume, VolumeMount,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt;

/// The unprivileged user and group of the image.
const USER: i64 = 65532;

/// The file of the downward API volume that names the rack.
const RACK: &str = "rack";

/// After a recovery, elections wait this long for the logs of the other brokers, whose DNS caches may hold the
/// survivor's previous address for 30 seconds.
const RECOVERY_ELECTION_TIMEOUT: (&str, u32) = ("ottla.unclean.recovery.timeout.ms", 60_000);

/// The inputs of the restart hash. Renaming or reordering a field restarts every broker on operator upgrade.
#[derive(serde::Serialize)]
struct RestartInputs<'a> {
    config: &'a Properties,
    image: &'a str,
    pod: &'a PodTemplate,
    rack: &'a Option<Rack>,
    resources: &'a ResourceRequirements,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster_domain: Option<&'a str>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    secrets: &'a [SecretMount],
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_registry: Option<&'a SchemaRegistry>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tiered_storage: Option<tiered_storage::RestartInputs<'a>>,
}

/// Hashes the parts of the spec that take effect only after a broker restart.
#[must_use]
pub fn restart_hash(spec: &ClusterSpec, image: &str, config: &ClusterConfig) -> String {
    let inputs = RestartInputs {
        config: &config.restart,
        image,
        pod: &spec.pod_template,
        rack: &spec.rack,
        resources: &spec.resources,
        cluster_domain: spec.cluster_domain.as_deref(),
        secrets: &config.secrets,
        schema_registry: spec.schema_registry.as_ref(),
        tiered_storage: spec.tiered_storage.as_ref().map(tiered_storage::restart_inputs),
    };
    super::stable_hash(&serde_json::to_vec(&inputs).unwrap_or_default())
}

/// The template of a pool's pods.
pub(super) fn template(cluster: &Cluster, shape: &StatefulSetShape) -> PodTemplateSpec {
    let cluster = &*cluster.for_pool(shape.pool);
    let (name, extra) = (cluster.name_any(), &cluster.spec.pod_template);
    let mut labels = extra.labels.clone();
    labels.extend(names::labels(&name));
    labels.extend(cluster.pool_selector(shape.pool));
    let mut annotations = extra.annotations.clone();
    annotations.extend(ManagedMetadata::of_pods(&cluster.spec).stored_annotations());
    annotations
        .entry("kubectl.kubernetes.io/default-container".to_owned())
        .or_insert(names::CONTAINER.to_owned());
    annotations.insert(names::RESTART_HASH.to_owned(), shape.hash.clone());
    annotations.extend(shape.inter_broker.annotation().map(|value| (names::INTER_BROKER.to_owned(), value)));
    let (mut secret_volumes, secret_mounts) = secret_volumes(cluster, shape.inter_broker.mode);
    let mut broker = container(cluster, shape, secret_mounts);
    if let Some(registry) = &cluster.spec.schema_registry {
        secret_volumes.extend(schema_registry::add_to(&mut broker, registry));
    }
    if let Some(tier) = &cluster.spec.tiered_storage {
        secret_volumes.extend(tiered_storage::add_to(&mut broker, tier));
    }
    let mut init_containers: Vec<Container> = extra.init_containers.iter().map(additional).collect();
    if let Some(task) = &shape.recovery {
        annotations.insert(names::RECOVERY_TASK.to_owned(), task.to_json());
        init_containers.extend(task.containers(&broker, &config_file(cluster, shape)));
    }
    let spreads = extra.topology_spread_constraints.clone();
    PodTemplateSpec {
        metadata: Some(ObjectMeta {
            labels: Some(labels),
            annotations: Some(annotations),
            ..ObjectMeta::default()
        }),
        spec: Some(PodSpec {
            service_account_name: Some(names::service_account(&name)),
            automount_service_account_token: Some(needs_service_account_token(&cluster.spec)),
            enable_service_links: Some(false),
            termination_grace_period_seconds: Some(extra.termination_grace_period_seconds),
            security_context: Some(pod_security(extra)),
            affinity: extra.affinity.clone(),
            node_selector: non_empty(extra.node_selector.clone(), std::collections::BTreeMap::is_empty),
            tolerations: non_empty(extra.tolerations.clone(), Vec::is_empty),
            priority_class_name: extra.priority_class_name.clone(),
            image_pull_secrets: non_empty(extra.image_pull_secrets.clone(), Vec::is_empty),
            topology_spread_constraints: Some(spreads.unwrap_or_else(|| spread(cluster, shape.pool))),
            containers: [broker].into_iter().chain(extra.sidecars.iter().map(additional)).collect(),
            init_containers: non_empty(init_containers, Vec::is_empty),
            volumes: Some([volumes(cluster), secret_volumes].concat()),
            ..PodSpec::default()
        }),
    }
}

fn needs_service_account_token(spec: &ClusterSpec) -> bool {
    let mut oauth = spec.client_listeners().iter().flat_map(|listener| &listener.authentication.oauth);
    oauth.any(|oauth| oauth.use_service_account)
}

fn non_empty<T>(value: T, is_empty: impl Fn(&T) -> bool) -> Option<T> {
    Some(value).filter(|value| !is_empty(value))
}

/// Spreads the pods of each pool across zones and nodes on a best-effort basis.
fn spread(cluster: &Cluster, pool: PoolId) -> Vec<TopologySpreadConstraint> {
    let selects_other_pools = pool == PoolId::DEFAULT && !cluster.spec.pools.is_empty();
    let without_pool = LabelSelectorRequirement {
        key: names::POOL_LABEL.to_owned(),
        operator: "DoesNotExist".to_owned(),
        values: None,
    };
    ["topology.kubernetes.io/zone", "kubernetes.io/hostname"]
        .map(|key| TopologySpreadConstraint {
            max_skew: 1,
            topology_key: key.to_owned(),
            when_unsatisfiable: "ScheduleAnyway".to_owned(),
            label_selector: Some(LabelSelector {
                match_labels: Some(cluster.pool_selector(pool)),
                match_expressions: selects_other_pools.then(|| vec![without_pool.clone()]),
            }),
            ..TopologySpreadConstraint::default()
        })
        .into()
}

fn ports(cluster: &Cluster) -> Vec<ContainerPort> {
    let port = |name: &str, number| ContainerPort {
        name: Some(name.to_owned()),
        container_port: number,
        protocol: Some("TCP".to_owned()),
        ..ContainerPort::default()
    };
    let mut ports =
        vec![port(names::KAFKA_PORT_NAME, names::KAFKA_PORT), port(names::HTTP_PORT_NAME, names::HTTP_PORT)];
    let listeners = cluster.spec.client_listeners().iter().filter(|one| !one.shares_inter_broker_port());
    ports.extend(listeners.map(|listener| port(&names::listener_port(&listener.name), listener.port)));
    ports.extend(cluster.spec.web_ports().map(|web| port(&web.port_name(), web.number)));
    ports
}

pub(super) fn mount(volume: &str, path: &str, read_only: bool) -> VolumeMount {
    VolumeMount {
        name: volume.to_owned(),
        mount_path: path.to_owned(),
        read_only: Some(read_only),
        ..VolumeMount::default()
    }
}

fn container(cluster: &Cluster, shape: &StatefulSetShape, secret_mounts: Vec<VolumeMount>) -> Container {
    let mut mounts = vec![
        mount(names::DATA_VOLUME, names::DATA_PATH, false),
        mount(names::CONFIG_VOLUME, names::CONFIG_PATH, true),
    ];
    if cluster.spec.rack.is_some() {
        mounts.push(mount(names::POD_VOLUME, names::POD_PATH, true));
    }
    let extra = &cluster.spec.pod_template;
    mounts.extend(secret_mounts);
    mounts.extend_from_slice(&extra.volume_mounts);
    let mut security = restricted(extra.container_security_context.clone().unwrap_or_default());
    security.read_only_root_filesystem.get_or_insert(true);
    let mut args = vec!["broker".to_owned(), "--config".to_owned(), config_file(cluster, shape)];
    let (key, timeout_ms) = RECOVERY_ELECTION_TIMEOUT;
    if matches!(shape.recovery, Some(RecoveryTask::NewQuorum { has_other_logs: true, .. }))
        && !cluster.spec.config.contains_key(key)
    {
        args.extend(["--set".to_owned(), format!("{key}={timeout_ms}")]);
    }
    let mut ports = ports(cluster);
    if cluster.spec.is_controller_only(shape.pool.first_id()) {
        args.extend(["--set".to_owned(), format!("{QUORUM_ONLY}=true")]);
        // Services target ports by name, so they send no client to a pod without those names.
        ports.retain(|port| [names::HTTP_PORT, names::KAFKA_PORT].contains(&port.container_port));
        ports
            .iter_mut()
            .filter(|port| port.container_port == names::KAFKA_PORT)
            .for_each(|port| port.name = None);
    }
    Container {
        name: names::CONTAINER.to_owned(),
        image: Some(shape.image.clone()),
        command: Some(vec![names::BINARY.to_owned()]),
        args: Some(args),
        env: Some(environment(cluster, shape.inter_broker)),
        ports: Some(ports),
        resources: Some(cluster.spec.resources.clone()),
        volume_mounts: Some(mounts),
        liveness_probe: Some(probe("/livez", 10, 6)),
        readiness_probe: Some(probe("/readyz", 1, 2)),
        security_context: Some(security),
        // The operator copies the error of a broker that exits into the status of its Cluster.
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        ..Container::default()
    }
}

fn config_file(cluster: &Cluster, shape: &StatefulSetShape) -> String {
    if listeners::is_plaintext_only(cluster, shape.inter_broker) {
        config_path(names::CONFIG_FILE)
    } else {
        config_path(&names::broker_config_file("$(POD_NAME)"))
    }
}

fn config_path(file: &str) -> String {
    format!("{}/{file}", names::CONFIG_PATH)
}

pub(super) fn additional(container: &Container) -> Container {
    let mut container = container.clone();
    container.security_context.get_or_insert_with(|| restricted(SecurityContext::default()));
    container
}

/// Fills in what the restricted Pod Security Standard requires of a container.
fn restricted(mut context: SecurityContext) -> SecurityContext {
    context.allow_privilege_escalation.get_or_insert(false);
    context.capabilities.get_or_insert(Capabilities { drop: Some(vec!["ALL".to_owned()]), add: None });
    context
}

/// Derives the broker's id, advertised address and rack from the pod's metadata.
fn environment(cluster: &Cluster, inter_broker: InterBroker) -> Vec<EnvVar> {
    let field = |name: &str, path: &str| EnvVar {
        name: name.to_owned(),
        value: None,
        value_from: Some(EnvVarSource {
            field_ref: Some(ObjectFieldSelector { field_path: path.to_owned(), api_version: None }),
            ..EnvVarSource::default()
        }),
    };
    let fixed = |name: &str, value| EnvVar { name: name.to_owned(), value: Some(value), value_from: None };
    let domain = cluster.spec.cluster_domain.as_ref().map(|domain| format!(".{domain}")).unwrap_or_default();
    let address =
        format!("$(POD_NAME).{}.$(POD_NAMESPACE).svc{domain}", names::headless(&cluster.name_any()));
    let mut environment = vec![
        field("POD_NAME", "metadata.name"),
        field("POD_NAMESPACE", "metadata.namespace"),
        field("OTTLA_NODE_ID", "metadata.labels['apps.kubernetes.io/pod-index']"),
    ];
    if listeners::is_plaintext_only(cluster, inter_broker) {
        environment.push(fixed(
            "OTTLA_ADVERTISED_LISTENERS",
            format!("PLAINTEXT://{address}:{}", names::KAFKA_PORT),
        ));
    } else {
        environment.push(field(names::NODE_IP_VARIABLE, "status.hostIP"));
    }
    if inter_broker.mode >= TlsMode::Prefer {
        // With these, `kubectl exec` runs the CLI as the broker.
        environment.push(fixed("OTTLA_BOOTSTRAP", format!("{address}:{}", names::KAFKA_PORT)));
        environment.push(fixed("OTTLA_COMMAND_CONFIG", config_path(names::COMMAND_CONFIG_FILE)));
    }
    if let Some(rack) = &cluster.spec.rack {
        // The variable is fixed when the container starts. The file also reflects a label that is added
        // later.
        environment.push(field("OTTLA_BROKER_RACK", &rack_field(rack)));
        environment.push(fixed("OTTLA_RACK_FILE", format!("{}/{RACK}", names::POD_PATH)));
    }
    environment.extend_from_slice(&cluster.spec.pod_template.env);
    environment
}

fn rack_field(rack: &Rack) -> String {
    format!("metadata.labels['{}']", rack.topology_key)
}

fn probe(path: &str, period_seconds: i32, failures: i32) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.to_owned()),
            port: IntOrString::String(names::HTTP_PORT_NAME.to_owned()),
            scheme: Some("HTTP".to_owned()),
            ..HTTPGetAction::default()
        }),
        period_seconds: Some(period_seconds),
        timeout_seconds: Some(5),
        failure_threshold: Some(failures),
        ..Probe::default()
    }
}

fn pod_security(template: &PodTemplate) -> PodSecurityContext {
    let mut context = template.security_context.clone().unwrap_or(PodSecurityContext {
        run_as_user: Some(USER),
        run_as_group: Some(USER),
        fs_group: Some(USER),
        ..PodSecurityContext::default()
    });
    context.run_as_non_root.get_or_insert(true);
    context.fs_group_change_policy.get_or_insert("OnRootMismatch".to_owned());
    context
        .seccomp_profile
        .get_or_insert(SeccompProfile { type_: "RuntimeDefault".to_owned(), localhost_profile: None });
    context
}

fn volumes(cluster: &Cluster) -> Vec<Volume> {
    let mut volumes = vec![Volume {
        name: names::CONFIG_VOLUME.to_owned(),
        config_map: Some(ConfigMapVolumeSource {
            name: names::config_map(&cluster.name_any()),
            ..ConfigMapVolumeSource::default()
        }),
        ..Volume::default()
    }];
    if let Some(rack) = &cluster.spec.rack {
        let label = ObjectFieldSelector { field_path: rack_field(rack), api_version: None };
        let file = DownwardAPIVolumeFile {
            path: RACK.to_owned(),
            field_ref: Some(label),
            ..DownwardAPIVolumeFile::default()
        };
        let source =
            DownwardAPIVolumeSource { items: Some(vec![file]), ..DownwardAPIVolumeSource::default() };
        volumes.push(Volume {
            name: names::POD_VOLUME.to_owned(),
            downward_api: Some(source),
            ..Volume::default()
        });
    }
    if cluster.spec.storage.ephemeral {
        volumes.push(Volume {
            name: names::DATA_VOLUME.to_owned(),
            empty_dir: Some(EmptyDirVolumeSource::default()),
            ..Volume::default()
        });
    }
    volumes.extend_from_slice(&cluster.spec.pod_template.volumes);
    volumes
}

fn secret_volumes(cluster: &Cluster, mode: TlsMode) -> (Vec<Volume>, Vec<VolumeMount>) {
    let volume = |(index, secret): (usize, SecretMount)| {
        let name = format!("{}{index}", names::TLS_VOLUME_PREFIX);
        let only =
            secret.only_key().map(|key| KeyToPath { key: key.to_owned(), path: key.to_owned(), mode: None });
        let mount = mount(&name, &secret.path(), true);
        let source = SecretVolumeSource {
            secret_name: Some(secret.secret),
            items: only.map(|only| vec![only]),
            ..SecretVolumeSource::default()
        };
        (Volume { name, secret: Some(source), ..Volume::default() }, mount)
    };
    listeners::secret_mounts(cluster, mode).into_iter().enumerate().map(volume).unzip()
}
