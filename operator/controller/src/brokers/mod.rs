//! The admin operations that the operator uses, as traits so that tests can replace the brokers.

mod access;
mod connector;
pub(crate) mod credentials;
mod kafka;
mod mirrors;
mod redrive;

pub use connector::KafkaConnector;
pub(crate) use credentials::connect;
pub use credentials::{CredentialCache, Credentials};

use crate::context::ReconcileError;
use futures::future::BoxFuture;
use ottla_client::activity::{ManagedKind, ManagedResources};
use ottla_client::{PermitDecision, PermitRequest};
use ottla_operator_core::cluster::FeatureLevel;
use ottla_operator_core::config::Properties;
use ottla_operator_core::groups::{RedriveOutcome, RedriveStep};
use ottla_operator_core::mirrors::Fence;
use ottla_operator_core::observed::BrokersView;
use ottla_operator_core::observed::{LimitView, VolumeUsage};
use ottla_operator_core::plan::Move;
use ottla_operator_core::users::{AccessChanges, AccessView};
use ottla_types::balance;
use ottla_types::mirror::{HandoverReport, HandoverRequest};
use ottla_types::mirror::{MirrorAction, MirrorStatus};
use ottla_types::move_plan::{MovePlanAction, NewMovePlan};
use ottla_types::share::QueueStatus;
use ottla_types::tier::{Restore, RestoreState, TierReport};
use ottla_types::tolerance::{Tolerance, TopicRules};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A restart permit expires after this time if its broker does not rejoin.
pub(crate) const PERMIT_DURATION_MS: i64 = 300_000;
/// Prefix of the reason of every permit that the operator requests.
pub(crate) const PERMIT_PREFIX: &str = "operator: ";

/// The state of a cluster as its brokers report it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterMetadata {
    pub view: BrokersView,
    /// Topic ids by topic name.
    pub ids: BTreeMap<String, String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NewTopic {
    pub name: String,
    pub partitions: i32,
    /// `None` selects the cluster's `default.replication.factor`.
    pub replication_factor: Option<i32>,
    pub config: Properties,
}

/// One topic of a CreatePartitions request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewPartitions {
    pub name: String,
    /// The new total number of partitions.
    pub count: i32,
    /// The replicas of each added partition, or `None` to let the controller place them.
    pub assignments: Option<Vec<Vec<i32>>>,
}

/// The operations of an IncrementalAlterConfigs request for one resource.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ConfigChange {
    pub set: Properties,
    /// Keys that revert to their defaults.
    pub delete: Vec<String>,
}

/// The error messages of a batched request by resource name. Resources that are absent succeeded.
pub type Refusals = BTreeMap<String, String>;

/// The result of an admin request. After an error, the request may or may not have taken effect.
pub type AdminFuture<'a, T> = BoxFuture<'a, Result<T, String>>;

/// Like [`AdminFuture`], but tells [`ReconcileError::MovesRefused`] from a failure that a retry may overcome.
pub type MovesFuture<'a, T> = BoxFuture<'a, Result<T, ReconcileError>>;

/// An admin client for one cluster.
pub trait Brokers: Send + Sync {
    /// Describes all brokers, partitions, reassignments and cluster-wide dynamic settings.
    fn describe(&self) -> AdminFuture<'_, ClusterMetadata>;
    /// Returns the cluster's feature levels, with those that any one broker supports.
    fn features(&self) -> AdminFuture<'_, Vec<FeatureLevel>>;
    /// Returns the limits that a broker is near.
    fn near_limits(&self, broker: i32) -> AdminFuture<'_, Vec<LimitView>>;
    /// Returns a broker's view of its bucket, or `None` if it has none.
    fn tier_report(&self, broker: i32) -> AdminFuture<'_, Option<TierReport>>;
    /// Starts a restore from the bucket, or asks for its result.
    fn restore(&self, request: Restore) -> AdminFuture<'_, RestoreState>;
    /// Makes the cluster the owner of its folder in the bucket.
    fn take_over_bucket(&self) -> AdminFuture<'_, ()>;
    /// Describes the effect of the loss of each zone, broker and disk.
    fn tolerance(&self) -> AdminFuture<'_, Tolerance>;
    /// Returns the minimum ISR and the allowed racks of each topic.
    fn topic_rules(&self) -> AdminFuture<'_, BTreeMap<String, TopicRules>>;
    /// Raises these features to these levels, unless a registered broker lacks one of them.
    fn raise_features(&self, levels: Vec<(String, i32)>) -> AdminFuture<'_, ()>;
    /// Returns the size of a broker's volume and of its replicas.
    fn volume_usage(&self, broker: i32) -> AdminFuture<'_, VolumeUsage>;
    /// Returns the `advertised.listeners` with which a broker was started.
    fn advertised_listeners(&self, broker: i32) -> AdminFuture<'_, Option<String>>;
    /// Returns the config overrides of these topics. Topics that do not exist are omitted.
    fn topic_configs(&self, names: Vec<String>) -> AdminFuture<'_, BTreeMap<String, Properties>>;
    /// Requests a restart permit for one broker.
    fn ask_permit(&self, request: PermitRequest) -> AdminFuture<'_, PermitDecision>;
    /// Grants permits to all brokers without safety checks, for a shutdown of the whole cluster.
    fn permit_all(&self, reason: String) -> AdminFuture<'_, ()>;
    /// Releases the unused permit with this epoch.
    fn release_permit(&self, broker: i32, epoch: i64) -> AdminFuture<'_, ()>;
    /// Cordons or uncordons a broker. A cordoned broker is assigned no new replicas.
    fn cordon(&self, broker: i32, cordoned: bool) -> AdminFuture<'_, ()>;
    /// Unregisters a broker that hosts no replicas.
    fn unregister(&self, broker: i32) -> AdminFuture<'_, ()>;
    /// Starts partition reassignments. Errors are keyed by `topic-partition`.
    fn reassign(&self, moves: Vec<Move>) -> AdminFuture<'_, Refusals>;
    /// Stores a plan in the executor, in place of any with the same name.
    fn submit_move_plan(&self, plan: NewMovePlan) -> MovesFuture<'_, ()>;
    /// Returns the balancer's suggestion, and the bytes that the move plans have left.
    fn balance_status(&self) -> AdminFuture<'_, balance::Status>;
    /// Improves moves by their load and size. The inner error says why the brokers cannot do so.
    fn weigh_moves(
        &self,
        moves: Vec<Move>,
        purpose: balance::Purpose,
    ) -> MovesFuture<'_, Result<Vec<Move>, String>>;
    /// Runs a proposal of the balancer.
    fn approve(&self, approval: balance::Approval) -> MovesFuture<'_, ()>;
    /// Pauses, resumes, cancels or throttles a plan.
    fn alter_move_plan(&self, name: String, action: MovePlanAction) -> AdminFuture<'_, ()>;
    /// Triggers a preferred leader election for these partitions.
    fn elect_preferred(&self, partitions: Vec<(String, i32)>) -> AdminFuture<'_, ()>;
    /// Alters the cluster-wide dynamic broker settings.
    fn alter_defaults(&self, change: ConfigChange) -> AdminFuture<'_, ()>;
    fn create_topics(&self, topics: Vec<NewTopic>) -> AdminFuture<'_, Refusals>;
    fn create_partitions(&self, topics: Vec<NewPartitions>) -> AdminFuture<'_, Refusals>;
    fn alter_topics(&self, changes: BTreeMap<String, ConfigChange>) -> AdminFuture<'_, Refusals>;
    fn delete_topics(&self, names: Vec<String>) -> AdminFuture<'_, Refusals>;
    /// Returns the config overrides of these groups, which need not exist.
    fn group_configs(&self, ids: Vec<String>) -> AdminFuture<'_, BTreeMap<String, Properties>>;
    fn alter_groups(&self, changes: BTreeMap<String, ConfigChange>) -> AdminFuture<'_, Refusals>;
    /// Asks the coordinator of a group, which need not exist. `None` if the broker is too old.
    fn queue_status(&self, id: String) -> AdminFuture<'_, Option<QueueStatus>>;
    /// Runs one bounded step of a redrive, which can be repeated after an error.
    fn redrive(&self, step: RedriveStep) -> AdminFuture<'_, RedriveOutcome>;
    /// Describes all mirrors.
    fn mirrors(&self) -> AdminFuture<'_, Vec<MirrorStatus>>;
    /// Lists the mirror topics that have not been promoted.
    fn mirrored_topics(&self) -> AdminFuture<'_, BTreeSet<String>>;
    /// Takes a handover of a mirror as far as the brokers can.
    fn hand_over(&self, name: String, request: HandoverRequest) -> AdminFuture<'_, HandoverReport>;
    /// Changes a mirror, and returns the brokers' warnings.
    fn alter_mirror(&self, name: String, action: MirrorAction) -> AdminFuture<'_, Vec<String>>;
    /// Replaces the topics or users that one broker's console shows as managed.
    fn declare_managed(&self, broker: i32, kind: ManagedKind, names: ManagedResources)
    -> AdminFuture<'_, ()>;
    /// Describes the SCRAM credentials, ACLs and quotas of all users, and their access keys if `with_keys`.
    fn describe_access(&self, with_keys: bool) -> AdminFuture<'_, AccessView>;
    /// Alters the credentials, ACLs and quotas of users. Errors are keyed by user.
    fn alter_access(&self, changes: Vec<AccessChanges>) -> AdminFuture<'_, Refusals>;
}

/// Where and how to connect to a cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct Target {
    /// The Cluster to which the brokers must belong, as `namespace/name`.
    pub cluster: String,
    /// The bootstrap addresses, as `host:port`.
    pub addresses: Vec<String>,
    /// `None` connects in plaintext.
    pub credentials: Option<Credentials>,
}

/// Creates and caches admin clients.
pub trait Connector: Send + Sync {
    /// Returns the client that is cached under `key`, or bootstraps one for `target`.
    fn connect<'a>(&'a self, key: &'a str, target: Target) -> AdminFuture<'a, Arc<dyn Brokers>>;
    /// Opens a new connection to one broker, and returns the fingerprint of its certificate.
    fn probe(&self, address: String, credentials: Credentials) -> AdminFuture<'_, String>;
    /// Connects to the source of a mirror, and makes topics read-only there.
    fn fence(&self, fence: Fence) -> AdminFuture<'_, ()>;
    /// Drops the cached client, so that the next call of `connect` bootstraps again.
    fn forget(&self, key: &str);
}
