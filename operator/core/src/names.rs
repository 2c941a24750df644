//! Names, labels and ports of a cluster's objects. A Cluster `prod` has these objects in its namespace:
//!
//! | object | name | purpose |
//! |---|---|---|
//! | StatefulSet | `prod` | brokers: pods `prod-0`, `prod-1`, ...; the ordinal is the broker's id |
//! | StatefulSet | `prod-<pool>` | a pool: pods `prod-<pool>-100`, ..., from its `firstId` |
//! | Service, headless | `prod-brokers` | a stable name for each broker: `prod-0.prod-brokers.<namespace>.svc` |
//! | Service | `prod-bootstrap` | the bootstrap address of clients |
//! | Service | `prod-console` | the web console, with `spec.console` |
//! | Service | `prod-sqs` | the SQS API, with `spec.sqs` |
//! | PersistentVolumeClaim | `data-prod-0` ... | a broker's records |
//! | ConfigMap | `prod-config` | `server.properties` |
//! | PodDisruptionBudget | `prod`, `prod-controllers` | at most one unavailable broker, and one dedicated controller |
//! | ServiceAccount | `prod-broker` | an identity without permissions |
//! | NetworkPolicy | `prod` | ingress to the listeners, the console, the SQS API and the HTTP port only |
//! | Service, Ingress, TLSRoute, Route | `prod-<listener>-bootstrap`, `prod-<listener>-0` ... | access from outside |
//! | Secret | `prod-cluster-ca`, `prod-clients-ca` | the certificate authorities |
//! | Secret | `prod-broker-tls` | the brokers' certificate and the CAs that they trust |
//! | Certificate, Secret | `prod-listener-tls` | the client listeners' certificate from cert-manager |
//! | ConfigMap | `prod-ca` | the CAs that clients trust |

use std::collections::BTreeMap;

/// The port of the inter-broker listener, which plaintext clients may share.
pub const KAFKA_PORT: i32 = 9092;
/// Name of [`KAFKA_PORT`] in pods and services.
pub const KAFKA_PORT_NAME: &str = "kafka";
/// The port of the metrics and health endpoints.
pub const HTTP_PORT: i32 = 9644;
/// Name of [`HTTP_PORT`] in pods and services.
pub const HTTP_PORT_NAME: &str = "http";
/// The port of the web console.
pub const CONSOLE_PORT: i32 = 9480;
/// The port of the SQS API.
pub const SQS_PORT: i32 = 9324;
/// The operator's name as field manager, as Event reporter, and in `app.kubernetes.io/managed-by`.
pub const MANAGER: &str = "ottla-operator";
/// The label on all objects of a cluster, whose value is the cluster's name.
pub const CLUSTER_LABEL: &str = "ottla.dev/cluster";
/// The label on the StatefulSet, the pods and the claims of a pool, whose value is the pool's name.
pub const POOL_LABEL: &str = "ottla.dev/pool";
/// Annotation of a StatefulSet. It tells a pool that has no brokers from one whose brokers are only stopped.
pub const EMPTY_POOL: &str = "ottla.dev/empty-pool";
/// Argo CD prunes an object that has this label with the name of an Application, unless the object has an owner.
pub const INSTANCE_LABEL: &str = "app.kubernetes.io/instance";
/// The pod annotation that holds [`crate::objects::restart_hash`].
pub const RESTART_HASH: &str = "ottla.dev/restart-hash";
/// The annotation that `kubectl rollout restart` sets on the pod template.
pub const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";
/// Finalizer that keeps a stopped pod from being recreated until the operator has decided about its volume.
pub const VOLUME_FINALIZER: &str = "ottla.dev/volume-replacement";
/// Annotation of the StatefulSet. Changing it ends the back-off of Kubernetes' controller after a failed pod
/// creation.
pub const RETRIED_AT: &str = "ottla.dev/retried-at";
/// The claim annotation that holds the last `spec.storage.size` that its volume satisfied.
pub const SPEC_SIZE: &str = "ottla.dev/spec-size";
/// The claim annotation that identifies a choice of nodes, none of which reaches its volume.
pub const UNREACHABLE_FROM: &str = "ottla.dev/unreachable-from";
/// On a pod that asks the scheduler, the label that names the cluster and the annotation that identifies the question.
pub const SCHEDULING_CHECK: &str = "ottla.dev/scheduling-check";
/// Path of the broker's binary in the image.
pub const BINARY: &str = "/ottla";
/// Path of the operator's binary in the image.
pub const OPERATOR_BINARY: &str = "/ottla-operator";
/// The pod annotation that holds a [`crate::objects::RecoveryTask`].
pub const RECOVERY_TASK: &str = "ottla.dev/recovery-task";
/// Name of the init container that inspects or recovers a volume.
pub const RECOVERY_CONTAINER: &str = "ottla-recovery";
/// Name of the init container that keeps a broker stopped during a recovery.
pub const RECOVERY_WAIT_CONTAINER: &str = "ottla-recovery-wait";
/// Name of the volume that is mounted at [`CONFIG_PATH`].
pub const CONFIG_VOLUME: &str = "config";
/// Name of the downward API volume that is mounted at [`POD_PATH`].
pub const POD_VOLUME: &str = "pod";
/// Name of the brokers' container.
pub const CONTAINER: &str = "broker";
/// Name of the brokers' volume.
pub const DATA_VOLUME: &str = "data";
/// Mount path of the data volume.
pub const DATA_PATH: &str = "/var/lib/ottla";
/// Mount path of the ConfigMap.
pub const CONFIG_PATH: &str = "/etc/ottla";
/// Name of the configuration file in [`CONFIG_PATH`].
pub const CONFIG_FILE: &str = "server.properties";
/// Mount path of the downward API volume.
pub const POD_PATH: &str = "/etc/ottla-pod";
/// Name of the client's properties in [`CONFIG_PATH`], with which the CLI in a broker pod connects.
pub const COMMAND_CONFIG_FILE: &str = "command.properties";
/// The directory below which Secrets are mounted.
pub const TLS_PATH: &str = "/etc/ottla-tls";
/// Prefix of the volumes that are mounted below [`TLS_PATH`].
pub const TLS_VOLUME_PREFIX: &str = "ottla-tls-";
/// The variable that holds the IP address of a broker's node.
pub const NODE_IP_VARIABLE: &str = "BROKER_NODE_IP";
/// Name of the default listener.
pub const PLAINTEXT_LISTENER: &str = "plaintext";
/// The label on the objects that expose a listener, whose value is the listener's type.
pub const LISTENER_TYPE_LABEL: &str = "ottla.dev/listener-type";
/// The pod annotation that holds the name of the inter-broker listener and its TLS mode.
pub const INTER_BROKER: &str = "ottla.dev/inter-broker-listener";
/// The pod annotation that identifies the current certificates. Changing it makes the kubelet update the
/// pod's volumes at once.
pub const CERTIFICATES_HASH: &str = "ottla.dev/certificates-hash";
/// Prefix of the principals of the brokers and the operator. The subject of a client certificate cannot map
/// to it, and neither can the name of a Kubernetes object.
pub const RESERVED_PRINCIPAL_PREFIX: &str = "User:ottla:";
/// Common name of the brokers' certificate.
pub const BROKER_IDENTITY: &str = "broker";
/// Common name of the operator's certificate.
pub const OPERATOR_IDENTITY: &str = "operator";

/// The name that the StatefulSet, the PodDisruptionBudget and the NetworkPolicy share.
#[must_use]
pub fn stateful_set(cluster: &str) -> String {
    cluster.to_owned()
}

/// The PodDisruptionBudget of the dedicated controllers, and that of all other pods.
#[must_use]
pub fn disruption_budgets(cluster: &str) -> [String; 2] {
    [format!("{cluster}-controllers"), stateful_set(cluster)]
}

#[must_use]
pub fn pool_set(cluster: &str, pool: &str) -> String {
    format!("{cluster}-{pool}")
}

#[must_use]
pub fn headless(cluster: &str) -> String {
    format!("{cluster}-brokers")
}

#[must_use]
pub fn bootstrap(cluster: &str) -> String {
    format!("{cluster}-bootstrap")
}

/// The Service of the [`crate::cluster::WebPort`] with this name.
#[must_use]
pub fn web_service(cluster: &str, port: &str) -> String {
    format!("{cluster}-{port}")
}

/// The DNS name of a Service, which pods resolve in any cluster domain.
#[must_use]
pub fn service_host(service: &str, namespace: &str) -> String {
    format!("{service}.{namespace}.svc")
}

/// The Service of an external listener for one broker, or for bootstrapping.
#[must_use]
pub fn listener_service(cluster: &str, listener: &str, broker: Option<i32>) -> String {
    match broker {
        Some(broker) => format!("{cluster}-{listener}-{broker}"),
        None => format!("{cluster}-{listener}-bootstrap"),
    }
}

/// Name of a listener's port in pods and Services. Service meshes read the protocol from the prefix.
#[must_use]
pub fn listener_port(listener: &str) -> String {
    format!("tcp-{listener}")
}

#[must_use]
pub fn cluster_ca(cluster: &str) -> String {
    format!("{cluster}-cluster-ca")
}

#[must_use]
pub fn clients_ca(cluster: &str) -> String {
    format!("{cluster}-clients-ca")
}

#[must_use]
pub fn broker_tls(cluster: &str) -> String {
    format!("{cluster}-broker-tls")
}

#[must_use]
pub fn listener_tls(cluster: &str) -> String {
    format!("{cluster}-listener-tls")
}

/// The ConfigMap whose `ca.crt` verifies the certificates of the client listeners.
#[must_use]
pub fn ca_bundle(cluster: &str) -> String {
    format!("{cluster}-ca")
}

/// The address of one broker, which resolves even while its pod is not ready.
#[must_use]
pub fn pod_address(cluster: &str, namespace: &str, pod: &str) -> String {
    format!("{pod}.{}.{namespace}.svc:{KAFKA_PORT}", headless(cluster))
}

/// The Cluster and the namespace in a broker's address or host name, if it has the form of [`pod_address`].
#[must_use]
pub fn cluster_of(address: &str) -> Option<(&str, &str)> {
    match address.split(['.', ':']).collect::<Vec<_>>()[..] {
        [_, service, namespace, "svc", ..] => Some((service.strip_suffix("-brokers")?, namespace)),
        _ => None,
    }
}

#[must_use]
pub fn config_map(cluster: &str) -> String {
    format!("{cluster}-config")
}

/// The configuration file of one pod in [`CONFIG_PATH`].
#[must_use]
pub fn broker_config_file(pod: &str) -> String {
    format!("{pod}.properties")
}

#[must_use]
pub fn service_account(cluster: &str) -> String {
    format!("{cluster}-broker")
}

#[must_use]
pub fn pod(set: &str, broker: i32) -> String {
    format!("{set}-{broker}")
}

/// The pod that checks a changed image before the brokers get it.
#[must_use]
pub fn image_check(cluster: &str) -> String {
    format!("{cluster}-image-check")
}

#[must_use]
pub fn claim(set: &str, broker: i32) -> String {
    format!("{DATA_VOLUME}-{set}-{broker}")
}

/// Parses the broker id from the name of a pod or a claim.
#[must_use]
pub fn broker_of(name: &str) -> Option<i32> {
    let (_, ordinal) = name.rsplit_once('-')?;
    ordinal.parse().ok().filter(|ordinal| *ordinal >= 0)
}

/// Labels that select a cluster's brokers.
#[must_use]
pub fn selector(cluster: &str) -> BTreeMap<String, String> {
    [("app.kubernetes.io/name", "ottla"), ("app.kubernetes.io/component", "broker"), (CLUSTER_LABEL, cluster)]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into()
}

/// Labels of everything that belongs to a cluster.
#[must_use]
pub fn labels(cluster: &str) -> BTreeMap<String, String> {
    let mut labels = selector(cluster);
    labels.insert(INSTANCE_LABEL.to_owned(), cluster.to_owned());
    labels.insert("app.kubernetes.io/part-of".to_owned(), "ottla".to_owned());
    labels.insert("app.kubernetes.io/managed-by".to_owned(), MANAGER.to_owned());
    labels
}

/// Formats [`selector`] as a label selector string.
#[must_use]
pub fn selector_text(cluster: &str) -> String {
    let each: Vec<String> = selector(cluster).iter().map(|(key, value)| format!("{key}={value}")).collect();
    each.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cluster_is_parsed_from_the_address_of_a_broker() {
        assert_eq!(cluster_of(&pod_address("prod", "shop", "prod-a-100")), Some(("prod", "shop")));
        assert_eq!(cluster_of("a-0.a-brokers.b.svc.cluster.local"), Some(("a", "b")));
        assert_eq!(cluster_of("kafka.example.com"), None);
    }

    #[test]
    fn the_broker_id_is_parsed_from_pod_and_claim_names() {
        assert_eq!(broker_of(&pod("my-cluster-2", 12)), Some(12));
        assert_eq!(broker_of(&claim("prod", 0)), Some(0));
        assert_eq!(broker_of("prod"), None);
        assert_eq!(broker_of("prod-x"), None);
    }
}
