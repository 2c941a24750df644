//! The observed state of a cluster, in Kubernetes and at its brokers. A plan depends on nothing else.

use crate::certificates::CertificatesView;
use crate::cluster::{Cluster, FeatureLevel, ListenerType, PoolId, VolumeReport};
use crate::config::Properties;
use crate::listeners::{InterBroker, RouteState};
use crate::objects::{ClaimTemplate, ManagedMetadata, RecoveryTask};
use crate::scheduling::Requirements;
use k8s_openapi::jiff::Timestamp;
use ottla_metadata::diagnostics::Replication;
use ottla_types::move_plan::MovePlanStatus;
use ottla_types::tier::TierReport;
use ottla_types::tolerance::{Tolerance, TopicRules};
use std::collections::{BTreeMap, BTreeSet};

/// The input of [`crate::plan::next`] for one reconciliation.
#[derive(Debug, Clone)]
pub struct Observed<'a> {
    pub cluster: &'a Cluster,
    /// The broker image of new Clusters that do not set `spec.image`.
    pub default_image: &'a str,
    pub sets: BTreeMap<PoolId, StatefulSetView>,
    /// The StatefulSets of pools that the spec does not list.
    pub unlisted_sets: Vec<StatefulSetView>,
    /// The pods by broker id.
    pub pods: BTreeMap<i32, PodView>,
    /// The data claims by broker id.
    pub claims: BTreeMap<i32, ClaimView>,
    /// The state that the brokers report, or the error if they are unreachable.
    pub brokers: Result<BrokersView, String>,
    /// The Services of external listeners, by name.
    pub services: BTreeMap<String, ServiceView>,
    /// The certificates, or `None` if the cluster needs none or a Secret is unusable.
    pub certificates: Option<CertificatesView>,
    /// The pod that checks a changed image, if it exists.
    pub image_check: Option<ImageCheckView>,
    /// The pods that ask the scheduler, by name.
    pub scheduling_checks: BTreeMap<String, SchedulingCheckView>,
    /// The remedy, if a new pod or claim would not be admitted, or the pod would lack a Secret or a ConfigMap.
    pub template_faults: BTreeMap<PoolId, String>,
    /// The rules of the topics, or the error. They are costly to read, so this is `None` until a plan sets
    /// [`crate::plan::Plan::needs_topic_rules`].
    pub topic_rules: Option<Result<TopicRulesView, String>>,
    pub bucket: BucketView,
    /// The time of the observation.
    pub now: Timestamp,
}

/// The observed state of tiered storage.
#[derive(Debug, Clone, Default)]
pub struct BucketView {
    /// The reasons why a broker would not start with the Secrets of `spec.tieredStorage`.
    pub secret_faults: Vec<String>,
    /// The reports by broker id. A broker that did not answer, or has no bucket, is missing.
    pub reports: BTreeMap<i32, TierReport>,
    /// The active brokers that were asked for a report, and did not answer.
    pub silent: BTreeSet<i32>,
    /// These are read only for a [`Cluster::abandoned_bucket`], and while a broker cannot use the bucket. `None` if
    /// they are unknown.
    pub tiered_topics: Option<Vec<String>>,
    /// Some topic may have records in an abandoned bucket.
    pub is_in_use: bool,
}

/// Where the replicas of each topic may be, and how many of them it needs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TopicRulesView {
    /// The brokers' settings by topic.
    pub stored: BTreeMap<String, TopicRules>,
    /// The `spec.placement.racks` of the Topic resources, which the brokers may not have yet.
    pub declared: BTreeMap<String, Vec<String>>,
}

impl TopicRulesView {
    /// The racks that may receive replicas of `topic`; empty if all may.
    #[must_use]
    pub fn racks(&self, topic: &str) -> &[String] {
        let stored = || Some(&self.stored.get(topic)?.racks);
        self.declared.get(topic).or_else(stored).map(Vec::as_slice).unwrap_or_default()
    }
}

/// The observed state of the pod that checks a changed image.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ImageCheckView {
    pub uid: String,
    /// The restart hash of the pod template that is being checked.
    pub hash: String,
    pub created_at: Timestamp,
    /// The highest level of each feature that the image supports, once the pod has reported them.
    pub levels: Option<BTreeMap<String, i32>>,
    /// The reason why the pod cannot run.
    pub problem: Option<String>,
}

/// The observed state of a pod that asks the scheduler about a broker.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SchedulingCheckView {
    pub uid: String,
    /// The [`crate::objects::SchedulingQuestion::hash`] that it asks.
    pub hash: String,
    pub created_at: Timestamp,
    pub is_scheduled: bool,
    /// The kubelet has mounted the volumes, pulled the images and configured all containers.
    pub has_started: bool,
    /// The reason why the pod does not run.
    pub problem: Option<String>,
}

/// The observed state of a Service of an external listener.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ServiceView {
    pub uid: String,
    /// The type of the listener for which the Service was created.
    pub kind: Option<ListenerType>,
    pub node_port: Option<i32>,
    /// The DNS name or IP address of its load balancer, or the host of its OpenShift Route.
    pub load_balancer: Option<String>,
    /// The state of the Ingress, TLSRoute or Route that leads to it.
    pub route: RouteState,
}

/// The observed state of the StatefulSet.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StatefulSetView {
    pub name: String,
    pub uid: String,
    /// The value of the annotation [`crate::names::EMPTY_POOL`].
    pub is_empty_pool: bool,
    /// The desired number of pods, `spec.replicas`.
    pub replicas: i32,
    pub image: String,
    /// The restart hash of the pod template.
    pub hash: String,
    /// When `kubectl rollout restart` was last called.
    pub restarted_at: Option<String>,
    /// The StatefulSet controller has observed the current generation.
    pub is_settled: bool,
    /// The volume claim template, or `None` with ephemeral storage.
    pub claim: Option<ClaimTemplate>,
    /// The inter-broker listener of the pod template.
    pub inter_broker: InterBroker,
    /// The recovery task of the pod template.
    pub recovery: Option<RecoveryTask>,
    pub is_terminating: bool,
}

impl StatefulSetView {
    /// The number of brokers in the pool, or `None` if they are stopped.
    #[must_use]
    pub fn size(&self) -> Option<i32> {
        (self.replicas > 0 || self.is_empty_pool).then_some(self.replicas)
    }

    /// True if the StatefulSet controller would replace a deleted pod from the current template.
    pub(crate) fn is_active(&self) -> bool {
        self.is_settled && !self.is_terminating
    }
}

/// The observed state of a broker pod.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct PodView {
    pub name: String,
    /// Distinguishes this pod from a replacement with the same name.
    pub uid: String,
    /// Detects changes between the observation and a restart.
    pub resource_version: String,
    pub created_at: Timestamp,
    /// The restart hash of the template from which the pod was created.
    pub hash: Option<String>,
    /// The value of the annotation [`crate::names::RESTARTED_AT`].
    pub restarted_at: Option<String>,
    /// The image of the broker container.
    pub image: String,
    pub is_ready: bool,
    /// The time since which the pod has been unready or without a node.
    pub unready_since: Option<Timestamp>,
    /// The node's last report of the broker container. It stays true if the node is lost.
    pub is_container_ready: bool,
    /// The broker container is running.
    pub is_running: bool,
    /// The broker container has ended at least once.
    pub has_exited: bool,
    pub is_terminating: bool,
    /// The reason why the pod cannot be scheduled or started.
    pub problem: Option<String>,
    /// The node name, once the pod is scheduled.
    pub node: Option<String>,
    /// The IP address of that node.
    pub node_ip: Option<String>,
    /// The reason why that node would refuse the broker's next pod, if the operator may read nodes.
    pub node_obstacle: Option<String>,
    pub requirements: Requirements,
    /// The annotations that the pod has from `spec.podAnnotations`.
    pub metadata: ManagedMetadata,
    pub inter_broker: InterBroker,
    /// The value of the annotation [`crate::names::CERTIFICATES_HASH`].
    pub certificates_hash: Option<String>,
    /// The pod has the finalizer [`crate::names::VOLUME_FINALIZER`].
    pub has_volume_finalizer: bool,
    /// The value of the label `spec.rack.topologyKey`.
    pub rack: Option<String>,
    /// The rack of the pod's node, which is looked up only for a scheduled pod without `rack`.
    pub node_rack: Option<NodeRack>,
    /// The recovery task with which the pod was created.
    pub recovery: Option<RecoveryTask>,
    /// The result of that task, once the pod has done its part.
    pub volume_report: Option<VolumeReport>,
}

/// The label `spec.rack.topologyKey` of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeRack {
    Known(String),
    /// The node lacks the label.
    Unlabelled,
    /// The operator may not read nodes.
    Unreadable,
}

/// The observed state of a broker's PersistentVolumeClaim.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClaimView {
    pub name: String,
    pub uid: String,
    /// A precondition for deleting the claim.
    pub resource_version: String,
    /// The requested size, as a Kubernetes quantity.
    pub size: Option<String>,
    /// Size of the bound volume, which lags behind `size` during an expansion.
    pub capacity: Option<String>,
    /// The value of the annotation [`crate::names::SPEC_SIZE`].
    pub spec_size: Option<String>,
    /// The value of the annotation [`crate::names::UNREACHABLE_FROM`].
    pub unreachable_from: Option<String>,
    /// The time since which the volume has grown, but not its file system.
    pub resize_pending_since: Option<Timestamp>,
    /// Name of its storage class, if it has one.
    pub class: Option<String>,
    /// The creation time by the API server's clock, in whole seconds.
    pub created_at: Option<Timestamp>,
    /// The claim is older than the current StatefulSet, and thus stems from an earlier claim template.
    pub predates_set: bool,
    /// The claim names a volume or a data source, so it may hold records.
    pub is_bound: bool,
    /// Seconds for which its volume has been local to a node that is deleted or not ready.
    pub node_lost_seconds: Option<i64>,
    /// The claim is garbage-collected when the Cluster is deleted.
    pub is_owned: bool,
    pub metadata: ManagedMetadata,
    pub is_terminating: bool,
}

/// The cluster metadata that the brokers report.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BrokersView {
    pub cluster_id: String,
    /// The id of the active controller, or -1.
    pub controller: i32,
    /// The registered brokers by id.
    pub brokers: BTreeMap<i32, BrokerView>,
    /// All partitions, by topic and index.
    pub partitions: Vec<PartitionView>,
    /// The number of partitions below `min.insync.replicas`.
    pub under_min_isr: i32,
    /// The cluster-wide dynamic broker settings.
    pub dynamic: Properties,
    /// The feature levels. The supported ones are those of whichever broker responded.
    pub features: Vec<FeatureLevel>,
    /// The plans of the controller's reassignment executor.
    pub move_plans: Vec<MovePlanStatus>,
    /// `None` if the balancer did not answer.
    pub balance: Option<ottla_types::balance::Status>,
    /// The effect of each loss, or the error of that request. `None` until the brokers have been asked.
    pub tolerance: Option<Result<Tolerance, String>>,
    /// The limits that each broker is near. A broker that did not answer is missing.
    pub near_limits: BTreeMap<i32, Vec<LimitView>>,
}

/// A limit that a broker is near, or has reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LimitView {
    pub name: String,
    pub fails_clients: bool,
    pub remedy: String,
}

/// The state of a registered broker.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BrokerView {
    /// The broker epoch of the current registration.
    pub epoch: i64,
    /// The id of the metadata log directory.
    pub directory_id: String,
    pub version: String,
    pub rack: Option<String>,
    /// The broker is neither fenced nor in controlled shutdown.
    pub is_active: bool,
    /// All replicas on the broker are in sync.
    pub is_caught_up: bool,
    /// The broker cannot write to its volume, usually because that is full.
    pub is_full: bool,
    /// The broker is excluded from the placement of new replicas.
    pub is_cordoned: bool,
    /// The broker is a voter of the metadata quorum.
    pub is_voter: bool,
    /// The number of replicas that the broker hosts.
    pub replicas: i32,
    /// The number of partitions that the broker leads.
    pub leaders: i32,
    /// The epoch of the broker's restart permit, if it holds one.
    pub permit: Option<i64>,
    /// The scope of that permit, if the operator requested it and the broker has not restarted since.
    pub unused_permit: Option<PermitScope>,
    /// The node is a dedicated controller. Requests cannot be addressed to it.
    pub is_controller_only: bool,
    /// This is queried only for drains, volume replacements and growth.
    pub usage: Option<VolumeUsage>,
    /// The broker's `advertised.listeners`, which is queried only if the Cluster sets `spec.listeners`.
    pub advertised: Option<String>,
}

/// A broker's report of its volume.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VolumeUsage {
    /// The size of the file system.
    pub total_bytes: i64,
    pub free_bytes: i64,
    /// The size of each replica, by topic and partition.
    pub replica_bytes: BTreeMap<(String, i32), i64>,
}

impl BrokerView {
    /// The total size of the replicas, if it is known.
    #[must_use]
    pub fn bytes(&self) -> Option<i64> {
        let reported = self.usage.as_ref().map(|usage| usage.replica_bytes.values().sum());
        reported.or(self.is_controller_only.then_some(0))
    }
}

/// The brokers for which a restart permit was requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PermitScope {
    /// One broker, after the controller's availability checks.
    Broker,
    /// Every broker, because the whole cluster stops.
    Cluster,
}

/// The assignment and replication state of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PartitionView {
    pub topic: String,
    pub partition: i32,
    /// The id of the leader, or -1 if the partition is offline.
    pub leader: i32,
    /// The target replicas, preferred leader first. This excludes `removing`.
    pub replicas: Vec<i32>,
    /// Those of `replicas` that an ongoing reassignment adds.
    pub adding: Vec<i32>,
    /// The replicas that an ongoing reassignment removes.
    pub removing: Vec<i32>,
    pub isr: Vec<i32>,
    /// A reassignment is in progress.
    pub is_moving: bool,
}

impl Observed<'_> {
    #[must_use]
    pub fn set_of(&self, broker: i32) -> Option<&StatefulSetView> {
        self.sets.get(&PoolId::of(broker))
    }

    /// The StatefulSet that speaks for what all pools share, such as the image.
    #[must_use]
    pub fn main_set(&self) -> Option<&StatefulSetView> {
        self.sets.get(&self.cluster.spec.main_pool()).or_else(|| self.sets.values().next())
    }

    /// The number of brokers in a pool, unless its StatefulSet is missing or stopped.
    #[must_use]
    pub fn size_of(&self, pool: PoolId) -> Option<i32> {
        self.sets.get(&pool)?.size()
    }

    /// True if any StatefulSet keeps pods.
    #[must_use]
    pub fn is_awake(&self) -> bool {
        self.sets.values().any(|set| set.replicas > 0)
    }

    /// True if the brokers of this Cluster resource are known to have had a quorum.
    #[must_use]
    pub fn is_founded(&self) -> bool {
        self.brokers.is_ok() || self.cluster.status.as_ref().is_some_and(|status| status.cluster_id.is_some())
    }

    /// True if the broker's pod is ready, and the broker is in sync with all its replicas.
    #[must_use]
    pub fn is_available(&self, broker: i32) -> bool {
        let view = self.brokers.as_ref().ok().and_then(|view| view.brokers.get(&broker));
        self.pods.get(&broker).is_some_and(|pod| pod.is_ready) && view.is_some_and(|view| view.is_caught_up)
    }
}

impl PartitionView {
    /// Whether a replica is out of sync, as the brokers define it.
    #[must_use]
    pub fn is_under_replicated(&self) -> bool {
        let replicas = [&self.replicas[..], &self.removing].concat();
        Replication {
            has_leader: self.leader >= 0,
            replicas: &replicas,
            adding: &self.adding,
            isr: &self.isr,
        }
        .is_under_replicated()
    }

    /// True if the broker hosts a replica, including one that is being added or removed.
    #[must_use]
    pub fn is_on(&self, broker: i32) -> bool {
        self.replicas.contains(&broker) || self.removing.contains(&broker) || self.isr.contains(&broker)
    }
}

impl BrokersView {
    /// All nodes but the dedicated controllers.
    pub fn data_brokers(&self) -> impl Iterator<Item = (&i32, &BrokerView)> + Clone {
        self.brokers.iter().filter(|(_, broker)| !broker.is_controller_only)
    }

    /// The largest number of replicas of any partition, and its topic.
    #[must_use]
    pub fn largest_replication_factor(&self) -> Option<(usize, &str)> {
        // The replication factor of internal topics follows the size of the cluster.
        let of_users =
            self.partitions.iter().filter(|partition| !ottla_types::is_internal_topic(&partition.topic));
        let largest = of_users.max_by_key(|partition| partition.replicas.len())?;
        Some((largest.replicas.len(), &largest.topic))
    }

    /// True if the broker hosts no replica and is not a voter, so that it can be removed with its volume.
    #[must_use]
    pub fn is_empty(&self, broker: i32) -> bool {
        let holds = self.brokers.get(&broker).is_some_and(|view| view.replicas > 0 || view.is_voter);
        !holds && !self.partitions.iter().any(|partition| partition.is_on(broker))
    }

    /// The number of reassignments in progress.
    #[must_use]
    pub fn moving(&self) -> usize {
        self.partitions.iter().filter(|partition| partition.is_moving).count()
    }
}
