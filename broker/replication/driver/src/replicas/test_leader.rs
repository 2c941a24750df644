//! A leader on a simulated disk, whose one follower fetches only when a test asks for it.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::read::{CachePriority, ReadRequest, ReadResult, Reader};
use super::{AppendOptions, Partition, Role, maintenance};
use ottla_metadata::PartitionImage;
use ottla_records::control::Marker;
use ottla_records::validate::Validated;
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use ottla_replication_core::{BrokerLiveness, Leader, LeaderConfig, LogPosition};
use ottla_storage::sim_disk::SimDisk;
use ottla_storage::{Disk, Log, Recovery, TransactionMarker, Verification};
use ottla_types::{
    BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch, ProducerIdAndEpoch, Timestamps, TopicId,
    TopicIdPartition, TransactionVersion,
};
use parking_lot::Mutex;
use std::path::Path;
use std::sync::Arc;

pub const NOW: Timestamps = Timestamps { now_ms: 0, wall_ms: 1_000 };
pub const PRODUCER: ProducerIdAndEpoch = ProducerIdAndEpoch::new(7, 0);
const BROKER_EPOCH: BrokerEpoch = BrokerEpoch(1);
const LEADER_EPOCH: LeaderEpoch = LeaderEpoch(0);

/// A marker of transaction version 2 for [`PRODUCER`].
pub fn marker(epoch: i16, outcome: Marker) -> TransactionMarker {
    let producer = ProducerIdAndEpoch::new(PRODUCER.id.0, epoch);
    TransactionMarker { producer, outcome, coordinator_epoch: 0, version: TransactionVersion::V2 }
}

/// Broker 1 of the replicas 1 and 2, with `min.insync.replicas=2`.
pub struct TestLeader {
    pub replica: Arc<Partition>,
}

impl TestLeader {
    pub fn new(isr: &[i32]) -> Self {
        let (disk, dir) = (SimDisk::new(1), Path::new("/data/t-0"));
        disk.create_dir_all(dir).unwrap();
        let (log, _) = Log::open(Arc::new(disk), dir, Arc::default(), Recovery::default(), 0).unwrap();
        let id = TopicIdPartition { topic_id: TopicId::ZERO, partition: 0 };
        let replica = Partition::new(
            id,
            "t".into(),
            Ok(Arc::new(Mutex::new(log))),
            maintenance::channels().0,
            &Default::default(),
        );
        let state = PartitionImage {
            leader: BrokerId(1),
            leader_epoch: LEADER_EPOCH,
            partition_epoch: PartitionEpoch(0),
            replicas: vec![BrokerId(1), BrokerId(2)].into(),
            isr: isr.iter().copied().map(BrokerId).collect(),
            adding: Default::default(),
            removing: Default::default(),
            elr: Default::default(),
            last_known_elr: Default::default(),
            unclean_epoch: LeaderEpoch(0),
            directories: [].into(),
            recovering: false,
        };
        let config = LeaderConfig {
            min_insync_replicas: 2,
            replica_lag_time_max_ms: 30_000,
            count_flushed_only: false,
        };
        let empty =
            LogPosition { log_start_offset: 0, log_end_offset: 0, flushed_offset: 0, high_watermark: 0 };
        let alive = |_| Some(BrokerLiveness { epoch: BROKER_EPOCH, fenced: false, shutting_down: false });
        let leader = Leader::new(0, (BrokerId(1), BROKER_EPOCH), config, &state, empty, &alive);
        replica.lock().role = Role::Leader(Box::new(leader));
        Self { replica }
    }

    /// Appends one transactional record of `producer`.
    pub fn open_transaction(&self, producer: ProducerIdAndEpoch) {
        let producer = Some((producer.id.0, producer.epoch.0, 0));
        let mut builder =
            RecordBatchBuilder::new(BuilderOptions { producer, transactional: true, ..Default::default() });
        builder.append(0, None, Some(b"value"), &[]).unwrap();
        let batch = Validated::internal(RecordBatch::new(&builder.build()).unwrap());
        let options = AppendOptions { verification: Verification::Skipped, ..AppendOptions::COORDINATOR };
        self.replica.produce(&batch, options, NOW).unwrap();
    }

    /// Lets the follower report that it has the whole log.
    pub fn replicate(&self) {
        let end = self.replica.lock().log().unwrap().log_end_offset();
        self.read(Reader::Follower { broker: BrokerId(2), epoch: BROKER_EPOCH }, end);
    }

    pub fn read(&self, reader: Reader, fetch_offset: Offset) -> ReadResult {
        let request = ReadRequest {
            reader,
            fetch_offset,
            max_bytes: 1 << 20,
            min_one_batch: true,
            current_leader_epoch: LEADER_EPOCH,
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start_offset: 0,
            any_replica: false,
            priority: CachePriority::Normal,
        };
        self.replica.read(&request, &mut super::residency::ReadBudget::default(), NOW.now_ms, |_| ()).unwrap()
    }
}
