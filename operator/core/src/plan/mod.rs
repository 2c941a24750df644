//! Plans the next steps for a cluster, as a pure function of its observed state.
//!
//! A plan holds any number of non-disruptive steps, followed by at most one disruption. A serving broker is
//! restarted only with a permit from the cluster. The operator may crash between any two steps, because the
//! next plan starts from a fresh observation.

mod certificates;
mod claims;
mod comeback;
mod deleted_claims;
mod features;
mod founding;
mod growth;
mod image_check;
mod listener_faults;
mod listeners;
mod move_away;
mod move_plans;
mod moves;
mod operation;
mod paused;
mod pod_annotations;
mod pools;
mod racks;
mod rebalance;
mod recovery;
mod replace;
mod restore;
mod roll;
mod room;
mod scale_down;
mod scaling;
mod scheduling_checks;
mod settings;
mod size;
#[cfg(test)]
mod tests;
mod tiered_storage;
mod zone_restarts;

pub use growth::GrowthLimit;
pub use listener_faults::ListenerFault;
pub use move_plans::{limits as move_limits, weighing};
pub(crate) use moves::placement_brokers;
pub use operation::{Operation, OperationKind, WaitReason};
pub use ottla_types::move_plan::PlannedMove as Move;
pub use restore::RestoreStep;
pub(crate) use restore::has_paused_cleanup;
pub use scale_down::ToleranceLoss;

use crate::certificates::CaKind;
use crate::cluster::{FeaturesStatus, PoolId, RebalanceStatus, RecoveryStatus, SingleReplica, TlsMode};
use crate::config::{self, ClusterConfig, ConfigInputs, Properties};
use crate::listeners::Listeners;
use crate::objects::{self, Certificate, ExternalObjects, StatefulSetShape};
use crate::observed::{ClaimView, Observed, PermitScope, TopicRulesView};
use crate::status::Refusal;
use crate::validate::{self, FieldError};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use ottla_types::move_plan::{MovePlanAction, NewMovePlan};
use std::collections::{BTreeMap, BTreeSet};

/// The actions of one reconciliation, and the progress to report.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Plan {
    /// Validation errors. If there are any, the spec is not applied.
    pub invalid: Vec<FieldError>,
    /// The reason why volumes cannot match `spec.storage` until an administrator intervenes.
    pub storage_blocked: Option<String>,
    /// The warning about claims that were deleted under their pods.
    pub deleted_claims: Option<String>,
    /// The tolerance that the requested scale-down costs, unless it is known to cost none.
    pub tolerance_loss: Option<ToleranceLoss>,
    /// Steps were left out for lack of [`Observed::topic_rules`]. The caller reads those and plans again.
    pub needs_topic_rules: bool,
    /// The incident to report in the status.
    pub recovery: Option<RecoveryStatus>,
    /// The decision or repair for which the recovery from that incident waits.
    pub recovery_blocked: Option<Refusal>,
    /// The other parts of the spec that cannot be realized until an administrator intervenes.
    pub refusals: Vec<Refusal>,
    /// The feature levels to report in the status.
    pub features: Option<FeaturesStatus>,
    /// The progress of a rebalancing to report in the status.
    pub rebalance: Option<RebalanceStatus>,
    pub balance: Option<crate::cluster::BalanceStatus>,
    /// The StatefulSets to apply; none if the Cluster is paused, invalid or being deleted.
    pub shapes: BTreeMap<PoolId, StatefulSetShape>,
    /// This pool's StatefulSet is deleted without its pods and created again, because its claim template is
    /// immutable.
    pub recreates_set: Option<PoolId>,
    pub config: ClusterConfig,
    pub listeners: Listeners,
    /// The reasons why clients cannot use the listeners as they are specified.
    pub listener_faults: Vec<ListenerFault>,
    pub external: ExternalObjects,
    /// The request to cert-manager, if it issues the certificate of the client listeners.
    pub certificate: Option<Certificate>,
    /// The CAs that the clients of each TLS listener need to trust, if the cluster has certificates.
    pub ca_bundle: Option<BTreeMap<String, String>>,
    /// New pods could not serve clients, so the configuration and the StatefulSet stay as they are.
    pub holds_pods: bool,
    /// The image of `shapes` has not passed its check. This implies `holds_pods`.
    pub holds_image: bool,
    /// The non-disruptive steps, in order of execution.
    pub steps: Vec<Step>,
    pub disruption: Option<Disruption>,
    /// The operation to report in the status.
    pub operation: Option<Operation>,
    /// The change that `spec.paused` holds back.
    pub held_back: Option<String>,
    /// The ids of brokers that need a restart, each with the reason.
    pub restarts: Vec<(i32, String)>,
    /// The number of brokers for which the default settings are chosen.
    pub nominal_brokers: i32,
    /// The number of brokers in each pool, including those that are stopped or about to start.
    pub pool_sizes: BTreeMap<PoolId, i32>,
    pub growth_limit: GrowthLimit,
    /// Whether each broker that a planner wanted to stop would come back.
    comebacks: BTreeMap<i32, comeback::Comeback>,
    /// The names of the pods whose answers from the scheduler this plan uses or waits for.
    scheduling_checks: BTreeSet<String>,
}

/// An action that stops no serving broker.
#[derive(Debug, Clone, PartialEq)]
pub enum Step {
    /// Makes the StatefulSet controller retry the creation of a missing pod or claim.
    RetryPodCreation(BTreeSet<PoolId>),
    /// Deletes the StatefulSet of a removed pool, which has no replicas.
    DeleteSet { name: String, uid: String },
    /// Removes [`crate::names::VOLUME_FINALIZER`] from a pod.
    RemoveFinalizer { pod: String },
    /// Deletes the pod of a lost node without waiting for its kubelet.
    ForceDeletePod {
        pod: String,
        /// Precondition of the deletion.
        uid: String,
    },
    /// Releases the restart permit with this epoch, for a stop that did not happen.
    ReleasePermit { broker: i32, epoch: i64 },
    /// Adds or removes the owner reference through which a claim is deleted with its Cluster.
    SetClaimOwner { name: String, owned: bool },
    /// Replaces the labels and annotations that a claim has from the spec.
    SetClaimMetadata { claim: ClaimView, metadata: objects::ManagedMetadata },
    /// Sets or removes one of the operator's annotations on a claim.
    AnnotateClaim { claim: ClaimView, key: &'static str, value: Option<String> },
    /// Changes the size that a claim requests.
    ResizeClaim { name: String, size: String },
    /// Does the same for `autoGrow`.
    GrowClaim { name: String, size: String },
    /// Deletes a claim that holds no record that is needed.
    DeleteClaim {
        /// The deletion applies only if the claim is still in this state.
        claim: ClaimView,
        /// The cause of the deletion, for the Event.
        reason: &'static str,
    },
    /// Sets and deletes cluster-wide dynamic settings.
    AlterSettings {
        set: Properties,
        delete: Vec<String>,
        /// The new value of `status.dynamicConfigKeys`.
        keys: Vec<String>,
    },
    /// Raises these features to these levels, all or none.
    RaiseFeatures {
        levels: Vec<(String, i32)>,
        /// The value of `status.features`, which is stored first.
        status: FeaturesStatus,
    },
    /// Takes the next step of `spec.tieredStorage.restore`.
    Restore(Box<RestoreStep>),
    /// Creates the pod that asks a changed image for its feature levels.
    CheckImage(Box<Pod>),
    /// Deletes the pod of an image check.
    DeleteImageCheck { uid: String },
    /// Creates a pod that asks the scheduler whether a broker would get a node.
    CheckScheduling(Box<Pod>),
    /// Deletes such a pod.
    DeleteSchedulingCheck { name: String, uid: String },
    /// Cordons or uncordons a broker. A cordoned broker is assigned no new replicas.
    Cordon { broker: i32, cordoned: bool },
    /// Permits all brokers to stop at once, for hibernation.
    PermitAll,
    /// Stores the ids of draining brokers in `status.leaving`.
    RecordLeaving(Vec<i32>),
    /// Stores the ids of new brokers in `status.spreading`.
    RecordSpreading(Vec<i32>),
    /// Hands reassignments to the controller's executor, in place of any plan with the same name.
    SubmitMoves(NewMovePlan),
    /// Runs a proposal of the brokers' balancer.
    Approve(ottla_types::balance::Approval),
    /// Pauses, resumes, cancels or throttles a plan of the executor.
    AlterMoves { name: &'static str, action: MovePlanAction },
    /// Starts these partition reassignments, on brokers without the executor or ahead of a restart.
    Move(Vec<Move>),
    /// Triggers a preferred leader election for these partitions.
    ElectPreferred(Vec<(String, i32)>),
    /// Unregisters a drained broker that no longer has a pod.
    Unregister { broker: i32 },
    /// Applies `spec.podAnnotations` with this JSON merge patch.
    AnnotatePod { pod: String, patch: serde_json::Value },
    /// Copies the rack label from a node to its pod.
    LabelRack {
        pod: String,
        /// Precondition of the change, because a replacement of the pod may run in another rack.
        uid: String,
        rack: String,
    },
    /// Deletes the Service of a removed broker or listener, and with it its route.
    DeleteService { name: String, uid: String },
    /// Creates a CA, or takes the next step of its replacement.
    AdvanceCa(CaKind),
    /// Adds or removes the owner reference through which a CA is deleted with its Cluster.
    SetCaOwner(CaKind),
    /// Issues the brokers' certificate for these DNS names and IP addresses.
    IssueBrokerCertificate { hosts: BTreeSet<String> },
    /// Sets the annotation [`crate::names::CERTIFICATES_HASH`] of a pod.
    RefreshVolumes { pod: String, hash: String },
}

/// An action that stops brokers. A plan has at most one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Disruption {
    /// Restarts the first of these candidates that gets a permit, and then those of its [`Restart::zone`] that
    /// get one too.
    Restart(Vec<Restart>),
    /// Removes the drained broker with the highest id of its pool, whose shape has one replica fewer.
    Remove { broker: i32 },
    /// Stops all brokers. All [`Plan::shapes`] have zero replicas.
    Hibernate,
    /// Deletes the pods of these brokers without a permit, because they are not part of a working quorum.
    Recreate(Vec<i32>),
}

/// The deletion of a pod, which the StatefulSet then recreates from its current template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restart {
    pub broker: i32,
    pub pod: String,
    /// The uid of the observed pod, so that a replacement is never deleted.
    pub uid: String,
    /// A restart without a permit requires that the pod still has this version.
    pub resource_version: String,
    /// The epoch for the permit request. `None` if the broker is not running or not registered, and needs no
    /// permit.
    pub broker_epoch: Option<i64>,
    /// The cause of the restart, for the permit and the Event.
    pub reason: String,
    /// The permit's policy for partitions that have no other replica.
    pub single_replica: SingleReplica,
    /// The pod gets [`crate::names::VOLUME_FINALIZER`] before it is deleted.
    pub replaces_volume: bool,
    /// The rack whose brokers may restart together with this one. `None` if it restarts alone.
    pub zone: Option<String>,
}

/// Plans one reconciliation.
///
/// # Panics
/// If a planner would stop a broker that is not known to come back.
#[must_use]
pub fn next(observed: &Observed<'_>) -> Plan {
    let mut plan = run_planners(observed);
    let mut stranded = comeback::find_stranded(observed, &mut plan);
    if observed.cluster.spec.hibernate && (stranded.is_some() || replace::is_filling_volume(observed)) {
        // Hibernation waits, and meanwhile the running cluster can remove the obstacle.
        let mut cluster = observed.cluster.clone();
        cluster.spec.hibernate = false;
        let awake = Observed { cluster: &cluster, ..observed.clone() };
        plan = run_planners(&awake);
        stranded = comeback::find_stranded(&awake, &mut plan);
    }
    assert_eq!(stranded, None, "the plan stops a broker that may not come back");
    scheduling_checks::delete_unused(observed, &mut plan);
    if observed.cluster.spec.paused {
        plan.held_back = paused::held_back(observed);
    }
    plan
}

/// The planners run in order of their priority for `status.step`.
fn run_planners(observed: &Observed<'_>) -> Plan {
    let cluster = observed.cluster;
    let mut plan = Plan { invalid: validate::cluster(cluster), ..Plan::default() };
    plan.invalid.extend(pools::check(observed));
    plan.recovery = recovery::status(observed);
    plan.rebalance = rebalance::status(observed);
    plan.balance = rebalance::balancer_status(observed);
    let namespace = cluster.namespace().unwrap_or_default();
    let mut size = size::decide(observed);
    plan.nominal_brokers = size.nominal_brokers(cluster);
    plan.pool_sizes = size.pools.iter().map(|(pool, size)| (*pool, size.extent())).collect();
    let name = cluster.name_any();
    let founders = founding::founders(observed, &size);
    let inputs =
        ConfigInputs { cluster: &name, namespace: &namespace, founders, brokers: plan.nominal_brokers };
    plan.config = config::resolve(&cluster.spec, inputs);
    plan.listeners = Listeners::resolve(observed, size.addressed().collect());
    let has_shared_readers = observed.pods.values().any(|pod| pod.inter_broker.mode == TlsMode::Disabled);
    plan.config.add_listeners(cluster, &plan.listeners, has_shared_readers);
    let image = image(observed);
    plan.features = features::status(observed, &image);
    let shapes = pools::shapes(observed, &size, &image, &plan);
    plan.restarts = roll::restarts(observed, &shapes, &plan.listeners);
    let is_terminating = cluster.metadata.deletion_timestamp.is_some();
    let is_active = !cluster.spec.paused && !is_terminating;
    if !is_terminating {
        certificates::report_losses(observed, &mut plan);
    }
    if is_active {
        certificates::renew(observed, &mut plan);
    }
    plan.listener_faults = listener_faults::find(observed, &plan);
    deleted_claims::report(observed, &mut plan);
    if is_active && plan.invalid.is_empty() {
        plan.shapes = shapes;
        pools::delete_unlisted(observed, &mut plan);
        pools::await_arrivals(observed, &mut size, &plan);
        image_check::plan(observed, &mut plan);
        listeners::plan(observed, &mut plan);
        tiered_storage::plan(observed, &mut plan);
        comeback::review_template(observed, &mut plan);
        recovery::plan(observed, &size, &mut plan);
        founding::plan(observed, &size, &mut plan);
        pod_annotations::plan(observed, &mut plan);
        racks::plan(observed, &mut plan);
        zone_restarts::plan(observed, &mut plan);
        settings::plan(observed, &mut plan);
        scaling::plan(observed, &size, &mut plan);
        moves::plan(observed, &size, &mut plan);
        roll::plan(observed, &size, &mut plan);
        replace::plan(observed, &size, &mut plan);
        move_away::plan(observed, &mut plan);
        scaling::await_brokers(observed, &size, &mut plan);
        comeback::report(&mut plan);
        listeners::await_tls_mode(observed, &mut plan);
        claims::plan(observed, &mut plan);
        growth::plan(observed, &mut plan);
        listeners::await_routes(&mut plan);
        features::plan(observed, &mut plan);
        restore::plan(observed, &mut plan);
        rebalance::plan(observed, &size, &mut plan);
        certificates::await_reload(observed, &mut plan);
    }
    // Finalizers and permits keep brokers out of service, so even a paused operator returns its own.
    replace::remove_finalizers(observed, &mut plan);
    if !is_terminating {
        release_unused_permits(observed, &mut plan);
    }
    plan
}

/// A broker is not ready while it holds a permit, so the permit must not outlive the intention to stop the
/// broker.
fn release_unused_permits(observed: &Observed<'_>, plan: &mut Plan) {
    for member in observed.members().in_set() {
        let broker = member.id;
        let Some(view) = member.registration else { continue };
        let (Some(epoch), Some(scope)) = (view.permit, view.unused_permit) else { continue };
        let is_needed = match &plan.disruption {
            Some(Disruption::Hibernate) => true,
            Some(Disruption::Restart(choices)) => {
                scope == PermitScope::Broker && choices.iter().any(|choice| choice.broker == broker)
            }
            _ => false,
        };
        if !is_needed && view.is_active && observed.pods.get(&broker).is_some_and(|pod| !pod.is_terminating) {
            plan.steps.push(Step::ReleasePermit { broker, epoch });
        }
    }
}

/// Prefers `spec.image`, then `status.defaultImage`, then the running image, so that an operator with a new
/// default image does not upgrade existing clusters.
fn image(observed: &Observed<'_>) -> String {
    let named = observed.cluster.spec.image.clone();
    let recorded = observed.cluster.status.as_ref().and_then(|status| status.default_image.clone());
    let current = observed.main_set().map(|set| set.image.clone()).filter(|image| !image.is_empty());
    named.or(recorded).or(current).unwrap_or_else(|| observed.default_image.to_owned())
}

impl Plan {
    /// True if there is nothing to do and nothing to wait for.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.operation.is_none()
            && self.disruption.is_none()
            && self.steps.is_empty()
            && self.recreates_set.is_none()
    }

    fn shape_of(&self, broker: i32) -> Option<&StatefulSetShape> {
        self.shapes.get(&PoolId::of(broker))
    }

    /// The rules that every move must keep. Without them, no move may be planned.
    fn topic_rules<'a>(&mut self, observed: &'a Observed<'_>) -> Option<&'a TopicRulesView> {
        self.needs_topic_rules |= observed.topic_rules.is_none();
        observed.topic_rules.as_ref()?.as_ref().ok()
    }

    /// Reports an operation, unless a planner of higher priority has already reported one.
    fn report(&mut self, operation: Operation) {
        self.operation.get_or_insert(operation);
    }
}
