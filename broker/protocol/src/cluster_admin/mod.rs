//! `ClusterAdmin` (key 10005): operations of Ottla's CLI and operator that the Kafka protocol lacks.
//!
//! Bodies are JSON behind Kafka's request header 1 and response header 0. The key is not advertised. Any
//! broker serves it on its client listeners and forwards decisions to the active controller, which responds
//! only after a majority of the voters has confirmed the result.
//!
//! The protocol evolves by addition: readers ignore unknown fields, and unknown requests get an error.
//! `docs/reference/cluster-admin-api.md` is the specification.

pub mod activity;
mod report;

pub use ottla_types::SingleReplicaPolicy;
pub use report::{
    AwaitedMember, BrokerReport, FollowerReport, GroupReport, HiddenFindings, LateTransaction, MetadataState,
    NearLimit, QueueBacklog, RequestLimit, SLOW_FOLLOWER_MS,
};

use bytes::Bytes;
use ottla_types::balance;
use ottla_types::jobs::{JobsPage, JobsRequest};
use ottla_types::mirror::{MirrorRequest, MirrorResponse};
use ottla_types::move_plan::{MovePlanAction, MovePlanStatus, NewMovePlan};
use ottla_types::security::AccessSecret;
use ottla_types::tier::{TierRequest, TierResponse};
use ottla_types::tolerance::{Tolerance, TopicRules};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The only supported request version.
pub const VERSION: i16 = 0;

/// The maximum size of a request body.
pub const MAX_REQUEST_BYTES: usize = 1 << 16;

/// The maximum size of an [`AdminRequest::SubmitMovePlan`], which fits a full plan with the longest topic names.
pub const MAX_PLAN_REQUEST_BYTES: usize = 8 << 20;

/// The body of a ClusterAdmin request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AdminRequest {
    /// Returns the state of all brokers and a summary of partition health.
    DescribeCluster {},
    /// Says what the loss of each zone, broker and disk would stop.
    DescribeTolerance {},
    /// Returns the minimum ISR and the allowed racks of each topic.
    DescribeTopicRules {},
    /// Returns the limits that the receiving broker is near. This costs far less than its whole report.
    DescribeLimits {},
    /// Checks whether the receiving broker's metadata is current. Works without a controller.
    CheckMetadata {},
    /// Reports the receiving broker's disks, followers, groups and late transactions.
    DescribeBroker {},
    /// Reports the receiving broker's traffic, sizes or lag.
    DescribeActivity(activity::Query),
    /// Tells the receiving broker which Kubernetes resource manages each topic or user.
    DeclareManaged { kind: activity::ManagedKind, resources: activity::ManagedResources },
    /// Returns the current metadata, including credentials.
    BackUpMetadata {
        /// Also returns the logins with which mirrors read other clusters.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        with_mirror_credentials: bool,
    },
    /// Closes the receiving broker's connections of a principal, except the one that carries this request.
    Disconnect { principal: String },
    /// Sets the access key with which a user signs SQS requests. Without a secret, the key is deleted.
    SetAccessKey { user: String, secret: Option<AccessSecret> },
    /// Lists the users that have an access key.
    DescribeAccessKeys {},
    /// Requests or renews a restart permit.
    AskPermit(PermitRequest),
    /// Starts a full cluster shutdown. Every unfenced broker gets a forced permit for `duration_ms` (at most
    /// a day), and stops without waiting or transferring leadership.
    PermitAll {
        duration_ms: i64,
        #[serde(default)]
        reason: String,
    },
    /// Releases an unused permit.
    ReleasePermit { broker: i32, epoch: i64 },
    /// Excludes a broker from replica placement, or readmits it.
    Cordon { broker: i32, cordoned: bool },
    /// Returns the progress of all move plans.
    DescribeMovePlans {},
    /// Hands reassignments to the controller, which executes them at a limited pace.
    SubmitMovePlan(NewMovePlan),
    /// Pauses, resumes, cancels or limits a move plan.
    AlterMovePlan { name: String, action: MovePlanAction },
    /// Asks the controller's balancer.
    Balance(balance::Query),
    /// Submits the moves of a proposal as a move plan.
    ApproveProposal(balance::Approval),
    /// Lists or changes single jobs of a queue.
    Jobs(Box<JobsRequest>),
    /// Describes or changes mirrors.
    Mirror(MirrorRequest),
    /// Describes tiered storage, or restores the cluster from it.
    Tier(TierRequest),
    /// Permanently removes a broker from the cluster.
    Unregister {
        broker: i32,
        /// Removes the broker even if it is running, hosts replicas or is a voter.
        #[serde(default)]
        force: bool,
    },
}

/// A request for a restart permit on a broker's behalf.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PermitRequest {
    pub broker: i32,
    /// The expected registration; `None` matches any.
    #[serde(default)]
    pub broker_epoch: Option<i64>,
    /// The lifetime of the permit, which the broker caps. Repeating the request restarts it.
    pub duration_ms: i64,
    /// Overrides the partition and quorum checks, but never another broker's permit.
    #[serde(default)]
    pub force: bool,
    /// Evaluates the request without granting or renewing a permit.
    #[serde(default)]
    pub dry_run: bool,
    /// Free text that identifies the requester and its purpose.
    #[serde(default)]
    pub reason: String,
    /// Overrides `ottla.permit.single.replica` for this request.
    #[serde(default)]
    pub single_replica: Option<SingleReplicaPolicy>,
}

/// The body of a ClusterAdmin response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AdminResponse {
    Cluster(ClusterStatus),
    Tolerance(Tolerance),
    Limits {
        near: Vec<NearLimit>,
    },
    TopicRules {
        topics: BTreeMap<String, TopicRules>,
    },
    Metadata(MetadataState),
    Broker(Box<BrokerReport>),
    Activity(activity::Activity),
    Permit(PermitDecision),
    /// The contents of a backup file. This body is not JSON, but a zero byte followed by the contents.
    #[serde(skip)]
    Backup(Bytes),
    Disconnected(Disconnected),
    AccessKeys {
        /// The fingerprint of each user's secret.
        users: BTreeMap<String, String>,
    },
    Jobs(Box<JobsPage>),
    Mirror(MirrorResponse),
    Tier(TierResponse),
    Balance(Box<balance::Answer>),
    MovePlan(MovePlanStatus),
    MovePlans {
        plans: Vec<MovePlanStatus>,
    },
    Done {},
    /// The request failed with this Kafka error code. After a timeout, it may still have taken effect.
    Failed {
        code: i16,
        message: String,
    },
}

/// The result of closing a principal's connections on one broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disconnected {
    pub connections: usize,
    /// False if the broker may not know of a revocation yet, because it could not confirm its metadata or read
    /// a key set or a trust store.
    pub has_current_credentials: bool,
}

impl AdminResponse {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Backup(contents) => [&[0][..], contents].concat().into(),
            other => to_bytes(other),
        }
    }

    pub fn decode(body: &Bytes) -> Result<Self, String> {
        if body.first() == Some(&0) { Ok(Self::Backup(body.slice(1..))) } else { from_bytes(body) }
    }
}

/// The response to a [`PermitRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PermitDecision {
    /// A new permit, with epoch 0 in a dry run. `overridden` lists the checks that `force` skipped.
    Granted { epoch: i64, expires_in_ms: i64, overridden: Reasons },
    /// The broker already holds this permit. Except in a dry run, its lifetime restarts.
    Held { epoch: i64, expires_in_ms: i64 },
    /// The broker hosts no replicas and is not a voter.
    NotNeeded {},
    /// The broker must not stop yet.
    Refused(Reasons),
}

/// The reasons why a broker must not stop.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Reasons {
    pub total: usize,
    /// The first reasons; the list may be shorter than `total`.
    pub named: Vec<Reason>,
}

/// One failed safety check, with the partition that it concerns, if any.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reason {
    pub kind: ReasonKind,
    pub message: String,
    #[serde(default)]
    pub topic: Option<String>,
    #[serde(default)]
    pub partition: Option<i32>,
}

/// The machine-readable category of a [`Reason`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReasonKind {
    UnknownBroker,
    StaleBrokerEpoch,
    /// Another broker holds a permit and has not caught up yet.
    OtherPermit,
    /// The metadata quorum would lose its majority.
    Quorum,
    /// A partition would have too few in-sync replicas; waiting may help.
    NotEnoughInSync,
    /// A partition has too few replicas to tolerate any restart, and the policy forbids the outage.
    #[serde(rename = "unsparable")]
    NoSpareReplica,
    /// A partition's only replica must be reassigned first.
    MoveAwayFirst,
    /// A kind that a newer version introduced.
    #[serde(other)]
    Other,
}

/// The state of the cluster as of `metadata_offset`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    pub cluster_id: String,
    /// The broker that is the active controller.
    pub controller: i32,
    /// The Raft term of the active controller.
    pub controller_epoch: i64,
    pub metadata_offset: u64,
    /// The registered brokers, by id.
    pub brokers: Vec<BrokerStatus>,
    /// The registered dedicated controllers, by id. Their addresses are those of the controller listener.
    #[serde(default)]
    pub controllers: Vec<BrokerStatus>,
    /// The brokers that have a full directory.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub full_brokers: Vec<i32>,
    /// The dedicated controllers that have a full directory.
    #[serde(default)]
    pub full_controllers: Vec<i32>,
    /// The dedicated controllers that have refused a renewal, or use a store that is not valid.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub controllers_with_tls_problems: Vec<i32>,
    /// Brokers that hold replicas and are not registered.
    #[serde(default)]
    pub unregistered_holders: Vec<i32>,
    pub partitions: PartitionCounts,
    /// Some of the partitions behind those counts.
    #[serde(default)]
    pub examples: PartitionExamples,
}

/// Names of unhealthy partitions, each field in the form `a-0, a-1, b-0 and 7 more`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PartitionExamples {
    /// See [`PartitionCounts::offline`] for the meaning.
    pub offline: String,
    /// See [`PartitionCounts::under_min_isr`] for the meaning.
    pub under_min_isr: String,
    /// See [`PartitionCounts::under_replicated`] for the meaning.
    pub under_replicated: String,
}

/// The number of partitions in each state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PartitionCounts {
    pub total: usize,
    /// Partitions without a leader.
    pub offline: usize,
    /// Partitions with a replica outside the ISR, other than one being added.
    pub under_replicated: usize,
    /// Partitions with a leader, but fewer in-sync replicas than `min.insync.replicas`.
    pub under_min_isr: usize,
    pub reassigning: usize,
    /// Partitions that their preferred replica does not lead.
    pub not_preferred: usize,
}

/// The state of a registered broker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerStatus {
    pub id: i32,
    /// The `host:port` that it advertises on the listener of the request; empty if it has none.
    #[serde(default)]
    pub address: String,
    /// The broker epoch, which increases with every restart.
    pub epoch: i64,
    /// The directory of the metadata log. A new id means a new disk.
    pub directory_id: String,
    /// The ids of the online log directories.
    pub directories: Vec<String>,
    /// The software version; empty until the broker has reported it to this controller.
    pub version: String,
    pub rack: Option<String>,
    pub fenced: bool,
    /// True during a controlled shutdown.
    pub stopping: bool,
    pub cordoned: bool,
    pub voter: bool,
    /// The time since the broker last contacted the controller.
    pub silent_ms: u64,
    pub replicas: usize,
    pub in_sync: usize,
    /// The number of replicas that a reassignment is adding and that are not in sync yet.
    pub arriving: usize,
    pub leaders: usize,
    pub preferred_leaders: usize,
    pub permit: Option<HeldPermit>,
}

impl BrokerStatus {
    /// True if the broker is active and all its replicas are in sync, except those being added.
    #[must_use]
    pub const fn is_caught_up(&self) -> bool {
        !self.fenced && !self.stopping && self.in_sync + self.arriving == self.replicas
    }

    /// True if the broker hosts no replicas and is not a voter. Cordoning keeps it that way.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.replicas == 0 && !self.voter
    }
}

/// An outstanding restart permit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldPermit {
    /// Identifies the permit, and increases with each new one.
    pub epoch: i64,
    /// The holder's epoch at the grant. If its current epoch is higher, it has restarted and is catching up.
    pub broker_epoch: i64,
    pub expires_in_ms: u64,
    /// True if the permit was granted despite failing safety checks.
    pub forced: bool,
    /// Free text that identifies the requester and its purpose.
    pub reason: String,
}

/// Encodes a request or response body.
#[must_use]
pub fn to_bytes(body: &impl Serialize) -> Bytes {
    match serde_json::to_vec(body) {
        Ok(bytes) => bytes.into(),
        Err(error) => unreachable!("JSON encoding of plain data cannot fail: {error}"),
    }
}

/// Decodes a request or response body. The error is a message for the user.
pub fn from_bytes<T: for<'a> Deserialize<'a>>(body: &[u8]) -> Result<T, String> {
    serde_json::from_slice(body).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_fields_default_and_unknown_fields_are_ignored() {
        let bytes = br#"{"ask_permit":{"broker":3,"duration_ms":5,"mood":"good"}}"#;
        let Ok(AdminRequest::AskPermit(ask)) = from_bytes(bytes) else { panic!("a question") };
        assert_eq!((ask.broker, ask.broker_epoch, ask.force, ask.dry_run), (3, None, false, false));
        assert_eq!(from_bytes::<ReasonKind>(br#""moon_phase""#), Ok(ReasonKind::Other));
    }

    #[test]
    fn the_error_names_an_unknown_request() {
        let error = from_bytes::<AdminRequest>(br#"{"make_coffee":{}}"#).unwrap_err();
        assert!(error.contains("make_coffee"), "{error}");
    }

    #[test]
    fn responses_round_trip() {
        let reason = Reason {
            kind: ReasonKind::NotEnoughInSync,
            message: "t-0 would have 1".into(),
            topic: Some("t".into()),
            partition: Some(0),
        };
        let refused =
            AdminResponse::Permit(PermitDecision::Refused(Reasons { total: 9, named: vec![reason] }));
        for answer in [refused, AdminResponse::Done {}, AdminResponse::Permit(PermitDecision::NotNeeded {})] {
            assert_eq!(from_bytes::<AdminResponse>(&to_bytes(&answer)), Ok(answer));
        }
    }
}
