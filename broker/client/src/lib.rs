//! The Kafka client used by Ottla's CLI, its operator and inter-broker traffic. It is internal to Ottla, and can
//! change with any release.
//!
//! [`Connection`] is one pipelined connection. [`Client`] caches cluster metadata and keeps a connection per
//! broker. [`Admin`], [`Producer`], [`Consumer`] and [`ShareConsumer`] build on it. Every wait has a timeout
//! (see [`ClientOptions`]) and every queue is bounded.

mod admin;
mod client;
mod connection;
mod consumer;
mod consumer_group;
mod error;
pub mod mirror;
mod options;
mod partitioner;
mod producer;
mod reader;
mod response_memory;
mod share_consumer;

pub use admin::{
    Admin, AlterOp, ClusterDescription, CommittedOffset, ConfigEntry, ConfigResource, ConfigSynonym,
    CreatedTopic, GroupDescription, GroupListing, GroupMember, LogDir, NewTopic, NodeDescription, OffsetSpec,
    PartitionDescription, PartitionGrowth, QuorumDescription, QuorumReplica, Reassignment, ReplicaSize,
    ResolvedOffset, ResourceKind, ScramChange, ScramCredentialInfo, TopicDescription,
};
pub use admin::{ClientQuotas, Feature, QuotaChange};
pub use admin::{JobPass, JobQuery, ShareOffset};
pub use admin::{
    OpenTransaction, ProducerState, TransactionDescription, TransactionFilter, TransactionListing,
};
pub use client::{Client, Dialer};
pub use connection::{Connection, ResponseSender};
pub use consumer::{Consumer, ConsumerOptions, Fetched, FetchedRecord, Isolation, Start};
pub use consumer_group::Membership;
pub use error::{ApiError, ClientError};
pub use options::{ClientOptions, DelayListener};
pub use ottla_protocol::cluster_admin::activity;
pub use ottla_protocol::cluster_admin::{
    AwaitedMember, BrokerReport, BrokerStatus, ClusterStatus, Disconnected, GroupReport, HeldPermit,
    HiddenFindings, LateTransaction, MetadataState, NearLimit, PartitionCounts, PermitDecision,
    PermitRequest, QueueBacklog, Reason, ReasonKind, Reasons, RequestLimit, SLOW_FOLLOWER_MS,
    SingleReplicaPolicy,
};
pub use ottla_security::sasl::{Login, Mechanism, Password};
pub use ottla_security::tls::{ClientTls, TlsSettings};
pub use ottla_types::balance;
pub use ottla_types::move_plan::{
    DEFAULT_MOVE_BYTES_PER_SECOND, MAX_PLAN_MOVES, MAX_PLANS, MoveLimits, MovePlanAction, MovePlanState,
    MovePlanStatus, MoveWait, NewMovePlan, PlannedMove,
};
pub use ottla_types::share::{DueJobs, QueueStatus, RecordCounts};
pub use ottla_types::tolerance;
pub use ottla_types::{backup, tier};
pub use partitioner::{by_key, murmur2};
pub use producer::{Acks, Delivered, Delivery, OutgoingRecord, Producer, ProducerOptions};
pub use reader::Batches;
pub use response_memory::{Reservation, ResponseMemory};
pub use share_consumer::{AcknowledgeType, AcquiredRecord, Failure, ShareConsumer};
