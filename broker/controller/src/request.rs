//! The controller's requests and replies. Their serde names are part of the inter-broker protocol.

use super::acls::DeletedAcls;
use super::adoption::{Adoption, LogReport};
use super::alter_configs::{AlterConfig, ReplaceConfigs};
use super::alter_partition::{AlteredPartitions, IsrChange};
use super::describe::BrokerSession;
use super::directories::{AssignReplicas, AssignedReplicas};
use super::elect::ElectionType;
use super::features::FeatureUpdate;
use super::heartbeat::{BrokerHeartbeat, HeartbeatReply};
use super::mutation_quota::MeteredClient;
use super::reassign::ReassignmentTarget;
use super::registration::RegisterBroker;
use super::scram::ScramAlteration;
use super::tier::ComparedTopic;
use super::topics::{CreateTopic, CreatedTopic, DeleteTopicResult, NewPartitions, TopicRef};
use crate::permit::{AcquirePermit, PermitReply};
use ottla_metadata::quota::QuotaAlteration;
use ottla_metadata::record::Preference;
use ottla_metadata::{ConfigResource, MetadataRecord};
use ottla_types::acl::{Acl, AclFilter};
use ottla_types::move_plan::{MovePlanAction, MovePlanStatus, NewMovePlan};
use ottla_types::{ApiError, BrokerEpoch, BrokerId, DirectoryId, TopicId, TopicIdPartition, TopicPartition};
use std::ops::Range;

/// A request to the active controller. Most variants correspond to the Kafka API of the same name.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub enum Request {
    RegisterBroker(RegisterBroker),
    UnregisterBroker {
        broker: BrokerId,
        /// Fails if the broker is running, hosts replicas or is a voter.
        #[serde(default)]
        only_if_unused: bool,
    },
    BrokerHeartbeat(BrokerHeartbeat),
    /// The broker's connection closed. It is fenced soon unless it sends a heartbeat.
    SuspectBroker {
        broker: BrokerId,
        epoch: BrokerEpoch,
    },
    CreateTopics {
        topics: Vec<CreateTopic>,
        validate_only: bool,
    },
    DeleteTopics {
        topics: Vec<TopicRef>,
    },
    CreatePartitions {
        topics: Vec<NewPartitions>,
        validate_only: bool,
    },
    IncrementalAlterConfigs {
        resources: Vec<(ConfigResource, Vec<AlterConfig>)>,
        validate_only: bool,
        /// The topics whose tiering this request may end.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        compared: Vec<ComparedTopic>,
    },
    AlterConfigs {
        resources: Vec<ReplaceConfigs>,
        validate_only: bool,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        compared: Vec<ComparedTopic>,
    },
    AlterClientQuotas {
        alterations: Vec<QuotaAlteration>,
        validate_only: bool,
    },
    /// Handles `request` and charges it to the client's `controller_mutation_rate`. It is sent only if that quota
    /// is set, which implies that every broker knows this variant.
    Metered {
        client: MeteredClient,
        request: Box<Request>,
    },
    AlterPartition {
        broker: BrokerId,
        epoch: BrokerEpoch,
        topics: Vec<(TopicId, Vec<IsrChange>)>,
    },
    AssignReplicas(AssignReplicas),
    ElectLeaders {
        kind: ElectionType,
        /// `None` selects all partitions.
        partitions: Option<Vec<TopicPartition>>,
    },
    /// Starts or cancels partition reassignments.
    Reassign {
        moves: Vec<ReassignmentTarget>,
        allow_replication_factor_change: bool,
    },
    /// The requests about move plans are sent only at metadata version 4 or later.
    SubmitMovePlan(NewMovePlan),
    /// Submits a plan of the balancer, which is sent only at metadata version 6 or later.
    SubmitProposal {
        plan: NewMovePlan,
        /// The partition and the replicas from which each move starts. The move is skipped if they have changed.
        expected: Vec<(TopicIdPartition, Vec<BrokerId>)>,
    },
    AlterMovePlan {
        name: String,
        action: MovePlanAction,
    },
    DescribeMovePlans,
    /// Sent only at metadata version 5 or later. `at` is the time at the sender.
    Mirror {
        name: String,
        at: ottla_types::TimestampMs,
        command: super::MirrorCommand,
    },
    /// Sent only at metadata version 9 or later.
    Tier(super::TierCommand),
    UpdateFeatures {
        updates: Vec<FeatureUpdate>,
        validate_only: bool,
    },
    AlterScramCredentials(Vec<ScramAlteration>),
    /// Without a secret, the key is deleted.
    SetAccessKey {
        user: String,
        secret: Option<ottla_types::security::AccessSecret>,
    },
    /// Excludes a broker from replica placement, or readmits it.
    CordonBroker {
        broker: BrokerId,
        cordoned: bool,
    },
    AskPermit(AcquirePermit),
    /// Grants a permit to every unfenced broker, for a full cluster shutdown.
    PermitAll {
        duration_ms: i64,
        reason: String,
    },
    ReleasePermit {
        broker: BrokerId,
        epoch: i64,
    },
    /// AddRaftVoter or RemoveRaftVoter, for the node whose metadata log is in `directory`.
    PreferVoter {
        broker: BrokerId,
        directory: DirectoryId,
        preference: Preference,
    },
    CreateAcls {
        acls: Vec<Acl>,
    },
    DeleteAcls {
        filters: Vec<AclFilter>,
    },
    /// Sent only after a restore or a recovery. Builds without it answer `UnsupportedVersion`.
    ReportLogs(LogReport),
    /// Returns the controller's in-memory state of each broker.
    DescribeSessions,
    AllocateProducerIds {
        broker: BrokerId,
        epoch: BrokerEpoch,
    },
}

/// The reply to the corresponding [`Request`]. Per-item results are in request order.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub enum Reply {
    /// The controller cannot decide yet. The caller gets `NOT_CONTROLLER` instead, and tries again.
    #[serde(skip)]
    Unavailable,
    /// The reply to a request that has no result.
    Done,
    RegisterBroker(Result<BrokerEpoch, ApiError>),
    UnregisterBroker(Result<(), ApiError>),
    BrokerHeartbeat(Result<HeartbeatReply, ApiError>),
    CreateTopics(Vec<(String, Result<CreatedTopic, ApiError>)>),
    DeleteTopics(Vec<DeleteTopicResult>),
    CreatePartitions(Vec<(String, Result<(), ApiError>)>),
    /// The reply to both AlterConfigs and IncrementalAlterConfigs.
    AlterConfigs(Vec<(ConfigResource, Result<(), ApiError>)>),
    AlterClientQuotas(Vec<Result<(), ApiError>>),
    Metered {
        reply: Box<Reply>,
        throttle_ms: u64,
    },
    AlterPartition(Result<AlteredPartitions, ApiError>),
    AssignReplicas(Result<AssignedReplicas, ApiError>),
    ElectLeaders(Vec<(TopicPartition, Result<(), ApiError>)>),
    Reassign(Vec<(TopicPartition, Result<(), ApiError>)>),
    /// The plan after it was submitted or altered.
    MovePlan(Result<MovePlanStatus, ApiError>),
    MovePlans(Result<Vec<MovePlanStatus>, ApiError>),
    /// A message for each item that was left out.
    Mirror(Result<Vec<String>, ApiError>),
    Tier(Result<(), ApiError>),
    /// An error names the first feature that was rejected.
    UpdateFeatures(Result<(), (String, ApiError)>),
    /// One result per user.
    AlterScramCredentials(Vec<(String, Result<(), ApiError>)>),
    SetAccessKey(Result<(), ApiError>),
    CordonBroker(Result<(), ApiError>),
    Permit(PermitReply),
    PermitAll,
    ReleasePermit(Result<(), ApiError>),
    /// The preference is recorded; the voter set changes asynchronously.
    PreferVoter(Result<(), ApiError>),
    /// A result is false if the ACL existed already.
    CreateAcls(Vec<Result<bool, ApiError>>),
    DeleteAcls(Vec<DeletedAcls>),
    ReportLogs(Result<Adoption, ApiError>),
    Sessions(Vec<BrokerSession>),
    /// The block allocated to the broker.
    ProducerIds(Result<Range<i64>, ApiError>),
}

/// The records and the reply that a request produces.
#[derive(Debug, Clone, PartialEq)]
pub struct ControllerResult {
    /// One atomic batch for the metadata log, possibly empty.
    pub records: Vec<MetadataRecord>,
    /// Must be sent only after the records are committed.
    pub reply: Reply,
}

impl ControllerResult {
    /// A result without records.
    #[must_use]
    pub const fn reply(reply: Reply) -> Self {
        Self { records: Vec::new(), reply }
    }
}

impl Request {
    /// True for requests that keep a broker registered and replicating. They must not queue behind client
    /// requests.
    #[must_use]
    pub fn is_from_broker(&self) -> bool {
        matches!(
            self,
            Self::RegisterBroker(_)
                | Self::BrokerHeartbeat(_)
                | Self::SuspectBroker { .. }
                | Self::AlterPartition { .. }
                | Self::AssignReplicas(_)
                | Self::ReportLogs(_)
                | Self::AllocateProducerIds { .. }
                | Self::AskPermit(AcquirePermit { is_stopping: true, .. })
        )
    }

    /// The reply to a request about topics that names none.
    #[must_use]
    pub fn reply_if_empty(&self) -> Option<Reply> {
        match self {
            Self::CreateTopics { topics, .. } if topics.is_empty() => Some(Reply::CreateTopics(Vec::new())),
            Self::DeleteTopics { topics } if topics.is_empty() => Some(Reply::DeleteTopics(Vec::new())),
            Self::CreatePartitions { topics, .. } if topics.is_empty() => {
                Some(Reply::CreatePartitions(Vec::new()))
            }
            Self::Metered { request, .. } => {
                Some(Reply::Metered { reply: Box::new(request.reply_if_empty()?), throttle_ms: 0 })
            }
            _ => None,
        }
    }

    /// True if the caller expects to find the result in the broker's metadata and replicas once it has the
    /// reply.
    #[must_use]
    pub fn awaits_publication(&self) -> bool {
        !self.is_from_broker()
            && !matches!(self, Self::AskPermit(_) | Self::PermitAll { .. } | Self::ReleasePermit { .. })
    }
}
