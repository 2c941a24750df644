//! The history of a run, recorded outside of the brokers so that no fault can erase it.

use crate::coverage::Coverage;
use crate::invariants::backup::Timeline;
use crate::invariants::compaction::Compaction;
use crate::invariants::coordinators::Replacements;
use crate::invariants::health::Health;
use crate::invariants::queues::{Queue, state::Writes, workers::Workers};
use crate::invariants::spread::Placements;
use crate::invariants::tiers::PartitionTier;
use crate::invariants::transactions::atomicity::Transactions;
use crate::invariants::transactions::coordinator::Decisions;
use crate::invariants::transactions::isolation::PartitionTransactions;
use crate::records::{Record, RecordId};
use crate::system::HostClock;
use ottla_metadata::{Image, StaticSettings};
use ottla_storage::LogHandle;
use ottla_types::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch, TopicIdPartition};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub type SharedHistory = Arc<Mutex<History>>;

#[derive(Debug, Default)]
pub struct History {
    /// The newest committed metadata image.
    pub image: Image,
    /// See [`crate::scenario::Scenario::flush_settings`].
    pub flush_settings: StaticSettings,
    /// The first image that any broker had at each metadata offset.
    pub images: BTreeMap<u64, Image>,
    /// The leader of the metadata quorum in each term.
    pub controllers: BTreeMap<u64, BrokerId>,
    /// Since when each registration has been fenced.
    pub fenced_since_ms: BTreeMap<BrokerEpoch, u64>,
    pub partitions: BTreeMap<TopicIdPartition, PartitionHistory>,
    /// The state of each broker's running process.
    pub brokers: BTreeMap<BrokerId, BrokerState>,
    /// The clocks with which the brokers began the run.
    pub clocks: BTreeMap<BrokerId, HostClock>,
    /// Brokers that the administrator has drained and wants switched off permanently.
    pub decommissioned: Vec<BrokerId>,
    /// The leader and the follower of the latest open proposal to expand an ISR.
    pub isr_expansion: Option<(BrokerId, BrokerId)>,
    /// The broker whose volume was reverted in place, until the cluster is healthy again.
    pub reverted: Option<BrokerId>,
    /// The nodes of the rack whose outage is being timed.
    pub lost_nodes: BTreeSet<BrokerId>,
    /// The broker that `StarveLeader` has struck, until the cluster is healthy again.
    pub starved: Option<BrokerId>,
    pub health: Health,
    pub calm: Calm,
    pub workers: Workers,
    pub placements: Placements,
    pub transactions: Transactions,
    pub decisions: Decisions,
    pub replacements: Replacements,
    pub consumed_records: u64,
    pub offset_commits: u64,
    pub coverage: Coverage,
}

#[derive(Debug, Default)]
pub struct PartitionHistory {
    /// Every record that a leader has appended, by leader epoch and offset.
    pub appended: BTreeMap<(LeaderEpoch, Offset), Record>,
    /// The leader's wall-clock time at each of those appends. Only a run with retention tracks it.
    pub arrived_ms: BTreeMap<(LeaderEpoch, Offset), i64>,
    /// The committed records by offset, each with the epoch of the leader that committed it first.
    pub committed: Vec<(Record, LeaderEpoch)>,
    /// The newest partition epoch in which a leader has committed records.
    pub commit_partition_epoch: Option<PartitionEpoch>,
    pub leaders: BTreeMap<LeaderEpoch, BrokerId>,
    /// When the election of each leader epoch was committed.
    pub elected_ms: BTreeMap<LeaderEpoch, u64>,
    /// The records that were acknowledged with `acks=all`.
    pub acked: Vec<(Offset, RecordId)>,
    pub last_ack: Option<Ack>,
    /// The records that were acknowledged with `acks=1`, which a failover may lose.
    pub weakly_acked: Vec<(Offset, RecordId)>,
    /// After a blackout, the log end offset that the next leader must have.
    pub must_survive: Option<Offset>,
    pub transactions: PartitionTransactions,
    /// The highest log start offset that retention or DeleteRecords has set on any replica.
    pub log_start_offset: Offset,
    /// The offsets of all DeleteRecords requests.
    pub requested_starts: BTreeSet<Offset>,
    pub compaction: Compaction,
    pub queue: Queue,
    pub share_writes: Writes,
    pub tier: PartitionTier,
    pub timeline: Timeline,
}

/// The present or next period without faults and changes. Only a run with a queue tracks it.
#[derive(Debug, Default)]
pub struct Calm {
    pub from_ms: u64,
    pub follows_faults: bool,
    /// The metadata that was examined last.
    pub image: Image,
    /// In that image, all brokers are active and all replicas are in sync.
    pub is_replicated: bool,
}

impl Calm {
    pub fn has_lasted_since(&self, time_ms: u64) -> bool {
        self.from_ms <= time_ms
    }
}

/// A record that was acknowledged with `acks=all`, and the time at which its request was sent.
#[derive(Debug, Clone, Copy)]
pub struct Ack {
    pub sent_ms: u64,
    pub offset: Offset,
}

#[derive(Debug, Default)]
pub struct BrokerState {
    pub metadata_offset: u64,
    pub logs: BTreeMap<TopicIdPartition, LogHandle>,
    /// For each partition that the process has led, its last epoch and the high watermark already checked.
    pub leaderships: BTreeMap<TopicIdPartition, (LeaderEpoch, Offset)>,
    /// The logs that were opened, trimmed, compacted or moved in this millisecond.
    pub changed_logs: BTreeSet<TopicIdPartition>,
}

impl History {
    /// Whether the topic has `flush.messages=1`.
    pub fn is_flushed(&self, topic: &str) -> bool {
        self.image.topic_value(topic, "flush.messages", BrokerId::NONE, &self.flush_settings).as_deref()
            == Some("1")
    }

    pub fn partition(&mut self, id: TopicIdPartition) -> &mut PartitionHistory {
        self.partitions.entry(id).or_default()
    }

    /// The replica's log, if its broker is running and has opened it.
    pub fn log(&self, broker: BrokerId, id: TopicIdPartition) -> Option<&LogHandle> {
        self.brokers.get(&broker)?.logs.get(&id)
    }

    /// The partition as it appears in the brokers' logs: `topic-0`.
    pub fn name(&self, id: TopicIdPartition) -> String {
        format!("{}-{}", self.image.topic(id.topic_id).map_or("(deleted)", |topic| &topic.name), id.partition)
    }
}

impl PartitionHistory {
    pub fn committed_end(&self) -> Offset {
        self.committed.len() as Offset
    }

    pub fn committed_id(&self, offset: Offset) -> Option<RecordId> {
        self.committed.get(offset as usize).map(|(record, _)| record.id)
    }
}

/// The effective value of a numeric topic setting.
pub fn topic_setting(image: &Image, topic: &str, key: &str) -> usize {
    let value = image.topic_value(topic, key, BrokerId::NONE, &StaticSettings::new());
    value.and_then(|value| value.parse().ok()).expect("the setting has a numeric default")
}
