//! The reports that a broker produces without the controller, for `ottla cluster health`.

use ottla_types::tier::TierReport;
use serde::{Deserialize, Serialize};

/// The lag, in milliseconds, from which an in-sync follower is reported as slow.
pub const SLOW_FOLLOWER_MS: u64 = 1_000;

/// Whether a broker's metadata can be trusted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MetadataState {
    /// A majority of the voters has just confirmed it.
    Current,
    /// The broker reaches no majority of the voters. The text names the missing ones.
    NoQuorum(String),
    /// A majority is reachable, but no controller responded in time.
    Unconfirmed(String),
}

/// The state of one broker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerReport {
    /// Paths of the log directories that refuse writes for lack of space.
    pub full_directories: Vec<String>,
    /// Path and cause of each log directory that has failed.
    pub offline_directories: Vec<(String, String)>,
    /// Path and number of replicas of each online directory for partitions.
    pub directory_replicas: Vec<(String, usize)>,
    /// The followers of the partitions that the broker leads.
    pub followers: Vec<FollowerReport>,
    /// The groups that it coordinates, at most `ottla.metrics.groups.max`.
    pub groups: Vec<GroupReport>,
    /// The number of its groups whose lag is not measured because of the limits on metrics.
    pub groups_left_out: usize,
    /// Those of `groups` that read a partition in which their lag is unknown.
    pub groups_with_unknown_lag: Vec<String>,
    /// The members that rebalances of its groups have been waiting for unusually long.
    pub awaited_members: Vec<AwaitedMember>,
    /// The late transactions of the partitions that it leads, up to a limit.
    pub late_transactions: Vec<LateTransaction>,
    /// The partitions that it leads whose oldest open transaction has been idle the longest, up to a limit. Only
    /// those are listed whose transactions the client may compare with their coordinators.
    pub unstable_partitions: Vec<(String, i32)>,
    /// Each cause for which it does not serve partitions that it leads, with the names of some of them.
    pub unserved_partitions: Vec<(String, String)>,
    /// The offset of the metadata that it has published.
    pub metadata_offset: Option<u64>,
    /// The value of `ottla.cleanup.paused`.
    pub is_cleanup_paused: bool,
    /// The paths of some of its stray logs; empty if it has none.
    pub stray_logs: String,
    /// Why its stray logs are unknown.
    pub listing_error: Option<String>,
    /// The names of some logs that compaction has given up on; empty if it has none.
    pub uncleanable_logs: String,
    /// The names of some partitions that do not sync, and may have lost acknowledged records since the broker started.
    pub possible_losses: String,
    /// The time since the latest of those partitions got its leader.
    pub possible_loss_age_ms: u64,
    /// Those of `full_directories` that lack inodes rather than bytes.
    pub directories_without_inodes: Vec<String>,
    /// The broker has recently failed to open a file for lack of descriptors.
    pub lacks_descriptors: bool,
    /// The name and the cause of some of its offline logs whose partitions have no leader.
    pub offline_logs: Vec<(String, String)>,
    /// The share groups whose dead letters it keeps failing to write, each with a cause, up to a limit.
    pub dead_letter_failures: Vec<(String, String)>,
    /// The share groups that one of its limits keeps from delivering records, each with a cause, up to a limit.
    pub blocked_queues: Vec<(String, String)>,
    /// The paused share groups that it coordinates, each with its waiting jobs, up to a limit. Empty ones are left out.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub paused_queues: Vec<(String, u64)>,
    /// The declared queues that keep much of its disks, up to a limit.
    pub large_backlogs: Vec<QueueBacklog>,
    /// The brokers to whose inter-broker listener it fails to connect.
    pub unreachable_brokers: Vec<i32>,
    /// The id and the cluster id of a controller of another cluster that keeps calling it as a seed.
    pub rival_controller: Option<(i32, String)>,
    /// A listener and a cause, for each changed TLS file that it cannot use and each one in use that is not valid.
    pub tls_problems: Vec<(String, String)>,
    /// The listeners that refuse every token, because they have no key of their identity provider.
    pub listeners_without_signing_keys: Vec<String>,
    /// The listeners that use earlier keys of their identity provider, because the last fetch has failed.
    pub listeners_with_stale_signing_keys: Vec<String>,
    /// Some of the ACLs whose host matches no client; empty if there are none.
    pub ineffective_acls: String,
    /// The limits that it has nearly used up, or at which it has recently refused something.
    pub near_limits: Vec<NearLimit>,
    /// `None` unless a topic or a client exceeds the size of its requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request_limit: Option<RequestLimit>,
    /// `None` if it has no bucket.
    pub tier: Option<TierReport>,
    /// The findings that the other fields leave out, because the client may not describe their groups or topics.
    pub hidden: HiddenFindings,
}

/// The records that a declared queue keeps from retention, in one topic and on one broker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct QueueBacklog {
    pub queue: String,
    pub topic: String,
    /// The topic has the queue's dead letters instead of its jobs.
    pub has_letters: bool,
    pub bytes: u64,
    /// A partition refuses producers, because its volume is nearly full.
    pub refuses_records: bool,
}

/// A limit of a broker that needs attention.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NearLimit {
    /// The label `limit` of `ottla_limit_used_ratio`.
    pub name: String,
    pub used_percent: usize,
    /// Something was refused, evicted or delayed within the last minute.
    pub has_refused: bool,
    /// The limit is reached, and makes clients fail.
    pub fails_clients: bool,
    pub remedy: String,
}

/// The largest request that a broker receives, and what exceeds it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestLimit {
    pub max_bytes: usize,
    /// Some of the topics whose `max.message.bytes` is higher; empty if there are none.
    pub topics: String,
    /// The size of a request that was refused within the last minutes.
    pub refused_bytes: Option<usize>,
}

/// The findings of a broker in the groups and topics whose names it may not tell the client.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HiddenFindings {
    /// The longest lag of a group that has members.
    pub running_lag_ms: Option<i64>,
    /// The longest lag of a group without members.
    pub stopped_lag_ms: Option<i64>,
    /// The greatest [`GroupReport::uncommitted_age_ms`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uncommitted_age_ms: Option<i64>,
    /// The number of groups that read a partition in which their lag is unknown.
    pub groups_with_unknown_lag: usize,
    /// The number of groups whose unread records were deleted.
    pub groups_with_missed_records: usize,
    /// The number of members that hold up a rebalance.
    pub awaited_members: usize,
    /// The number of share groups whose dead letters cannot be written.
    pub dead_letter_failures: usize,
    /// The number of share groups that a limit of the broker holds up.
    pub blocked_queues: usize,
    /// The number of queues whose topic refuses records because of their backlog.
    pub refusing_backlogs: usize,
    /// The number of partitions with a late transaction.
    pub late_transactions: usize,
    /// The number of partitions with an idle transaction that the client cannot compare with its coordinator.
    pub idle_transactions: usize,
}

/// A transaction that has been open in a partition for longer than any coordinator would allow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LateTransaction {
    pub topic: String,
    pub partition: i32,
    /// The offset at which `read_committed` consumers are blocked.
    pub start_offset: i64,
    /// The time since the transaction's last batch, in milliseconds.
    pub idle_ms: i64,
}

/// A follower as one of its leaders sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowerReport {
    /// The `node.id` of the follower.
    pub broker: i32,
    /// The follower's peak lag as an ISR member during the last ten seconds.
    pub in_sync_lag_ms: u64,
}

/// The size and the lag of a consumer group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupReport {
    pub group: String,
    pub members: usize,
    /// Unread records in the topics that it reads; `None` if unknown.
    pub lag: Option<i64>,
    /// The age of the oldest unread record, in milliseconds.
    pub lag_ms: Option<i64>,
    /// The age of the oldest record in its topics, if it has members but has never committed an offset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uncommitted_age_ms: Option<i64>,
    /// The number of offsets that were deleted before the group had read them.
    #[serde(default)]
    pub missed_records: i64,
    /// Topic, partition, and the first and last of those offsets, for a few of the partitions.
    #[serde(default)]
    pub missed_ranges: Vec<(String, i32, i64, i64)>,
}

/// A member that holds up a rebalance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AwaitedMember {
    pub group: String,
    pub member: String,
    /// The member id, client id and address, escaped for a terminal.
    pub description: String,
    /// How long the group has been waiting, in milliseconds.
    pub waited_ms: u64,
}
