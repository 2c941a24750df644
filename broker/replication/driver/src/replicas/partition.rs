//! A local replica: its log, its role and the requests waiting on it.
//!
//! The lock is held for one append or one position lookup, never across a socket write, a disk sync or a
//! request to another broker. Lock order: the replica, then its log.
//!
//! Invariants:
//! - A [`Leader`] exists only while the metadata names this broker as leader.
//! - Every offset waiter completes when its offset is reached or the role ends, whichever is first.

use super::holds::Holds;
use super::load::LoadCounters;
use super::ready::Subscribers;
use super::remote::{RemoteTier, TierState};
use super::residency::Loads;
use super::waiters::{DataWaiters, OffsetWaiters};
use arc_swap::ArcSwap;
use ottla_metadata::{LOST_DIRECTORY, LeaderAndIsr, PartitionImage};
use ottla_node::disk::{DirActivities, DirActivity};
use ottla_protocol::fetch_response::Replicated;
use ottla_replication_core::{Ack, AckState, AlterPartition, Effect, Leader};
use ottla_storage::{Log, LogHandle, OpenTransaction};
use ottla_types::{BrokerId, DirectoryId, ErrorCode, LeaderEpoch, Offset, TopicIdPartition};
use parking_lot::{Mutex, MutexGuard};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock, Weak};
use tokio::sync::{mpsc, oneshot, watch};

#[derive(Debug)]
pub enum Role {
    Leader(Box<Leader>),
    Follower {
        /// `BrokerId::NONE` while the partition has no leader.
        leader: BrokerId,
        leader_epoch: LeaderEpoch,
        /// The value last received from the leader.
        high_watermark: Offset,
    },
}

/// The mutable state of a replica, guarded by [`Partition::lock`].
#[derive(Debug)]
pub struct ReplicaState {
    /// The log, or the reason the replica is offline.
    pub log: Result<LogHandle, String>,
    pub role: Role,
    /// The offset that all replicas have reached, as reported by the leader. Used only while following.
    pub replicated: Replicated,
    /// The last leader epoch that is known to have begun with an unclean election.
    pub unclean_epoch: Option<LeaderEpoch>,
    /// The last such epoch after which this log was in sync or empty, and so had no records of its own.
    pub agreed_epoch: LeaderEpoch,
    /// When this replica began to lead without the proof that it has every record that was acknowledged unsynced.
    pub possible_loss_ms: Option<u64>,
    /// The metadata lists this replica in the ISR.
    pub is_in_sync: bool,
    /// Present while only a mirror may write to the partition.
    pub mirrored: Option<ottla_metadata::Mirrored>,
    /// The records below this offset were written at a mirror's source, whose coordinators end their transactions.
    pub copied_end_offset: Offset,
    /// The high watermark when the source last confirmed the settings of a mirror partition. It limits cleanup.
    pub confirmed_offset: Option<Offset>,
    /// See [`Mirrored::holds_compaction`]. Unlike `mirrored`, this also applies after a stop.
    pub is_compaction_held: bool,
    /// `ottla.read.only`, as of the same metadata as `mirrored`. A switch replaces that fence by the state of a copy,
    /// and the topic's settings change before its replicas do.
    pub is_fenced: bool,
    /// No share group needs the records before this offset. See [`Log::cleanup_limit`].
    pub first_unfinished: Offset,
    /// The records that declared queues need.
    pub holds: Holds,
    /// Producers waiting for the high watermark.
    pub committed: OffsetWaiters,
    /// Coordinators waiting for the high watermark. Unlike producers, they keep waiting below min ISR.
    pub coordinated: OffsetWaiters,
    /// Producers waiting for a disk sync.
    pub flushed: OffsetWaiters,
    /// DeleteRecords waiting for the low watermark.
    pub low_watermark: OffsetWaiters,
    /// Consumers waiting for committed records.
    pub data: DataWaiters,
    /// Followers to notify of new records and high watermarks.
    pub followers: Subscribers,
    pub loads: Loads,
    pub tier: TierState,
    /// The entries of the producer state at the last tick.
    pub producer_entries: usize,
    /// The oldest open transaction, if its coordinator should have ended it long ago (KIP-664).
    pub late_transaction: Option<OpenTransaction>,
}

/// An ISR change that a leader proposes to the controller.
#[derive(Debug)]
pub struct IsrProposal {
    pub partition: Arc<Partition>,
    pub request: AlterPartition,
}

/// The directory of a replica's log, as reported to the controller (KIP-858).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaLocation {
    /// The log was created in this directory, or the broker has moved it there.
    Placed(DirectoryId),
    /// An existing log was found intact, even if it had been reported lost.
    Found(DirectoryId),
    /// As `Found`, in a directory where the log had not been before this start.
    MovedIn(DirectoryId),
    /// The log is missing or corrupt.
    Lost,
    /// The log cannot be created at present.
    Uncreated,
    /// The log of a follower is intact, but its directory has no space for the records that it has fetched.
    Stalled,
}

impl ReplicaLocation {
    pub fn directory(self) -> DirectoryId {
        match self {
            Self::Placed(directory) | Self::Found(directory) | Self::MovedIn(directory) => directory,
            // An older controller refuses this id, and so changes nothing.
            Self::Stalled => DirectoryId::ZERO,
            Self::Lost | Self::Uncreated => LOST_DIRECTORY,
        }
    }
}

/// Channels from the partitions to the broker's background tasks.
#[derive(Debug, Clone)]
pub struct Outbox {
    pub proposals: mpsc::UnboundedSender<IsrProposal>,
    /// Directory assignments that differ from the controller's.
    pub locations: mpsc::UnboundedSender<(TopicIdPartition, ReplicaLocation)>,
    /// Partitions whose log needs a sync.
    pub flush: mpsc::UnboundedSender<super::flush_rounds::FlushRequest>,
    /// The number of reported locations that the controller has not confirmed yet.
    pub unconfirmed_locations: watch::Sender<usize>,
    /// Set during the start of a broker that has a bucket.
    pub tier: Arc<OnceLock<Weak<dyn RemoteTier>>>,
}

impl Outbox {
    /// Queues a replica's directory, or its loss, for the controller.
    pub fn report_location(&self, id: TopicIdPartition, location: ReplicaLocation) {
        self.unconfirmed_locations.send_modify(|count| *count += 1);
        // The receiving end lives as long as the broker.
        let _ = self.locations.send((id, location));
    }
}

impl std::fmt::Display for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.id.partition)
    }
}

/// This broker's replica of a partition.
#[derive(Debug)]
pub struct Partition {
    pub id: TopicIdPartition,
    pub topic: Arc<str>,
    pub(super) state: Mutex<ReplicaState>,
    /// The directory of the log, which must be known without the lock.
    pub dir: ArcSwap<DirActivity>,
    /// Set under the lock by every change, and cleared by a tick that finds nothing pending.
    pub(super) needs_tick: AtomicBool,
    /// The registry no longer has this replica, so whoever has kept it must look it up again.
    pub is_removed: AtomicBool,
    /// Compaction has given up on the log until the broker restarts.
    pub is_uncleanable: AtomicBool,
    /// The number of passes in which compaction has removed records.
    pub compactions: AtomicU64,
    pub load: LoadCounters,
    pub(super) outbox: Outbox,
}

impl Partition {
    /// Creates a follower without a leader.
    pub fn new(
        id: TopicIdPartition,
        topic: Arc<str>,
        log: Result<LogHandle, String>,
        outbox: Outbox,
        dirs: &DirActivities,
    ) -> Arc<Self> {
        let dir = ArcSwap::new(dir_of(&log, dirs));
        let load = LoadCounters::new(lock_log(&log).map_or(0, |log| log.log_end_offset()));
        let role =
            Role::Follower { leader: BrokerId::NONE, leader_epoch: LeaderEpoch::NONE, high_watermark: 0 };
        let state = ReplicaState {
            log,
            role,
            replicated: Replicated { partition_epoch: -1, offset: 0 },
            unclean_epoch: None,
            possible_loss_ms: None,
            is_in_sync: false,
            agreed_epoch: LeaderEpoch(0),
            mirrored: None,
            copied_end_offset: 0,
            confirmed_offset: None,
            is_compaction_held: false,
            is_fenced: false,
            first_unfinished: 0,
            holds: Holds::default(),
            committed: OffsetWaiters::default(),
            coordinated: OffsetWaiters::default(),
            flushed: OffsetWaiters::default(),
            low_watermark: OffsetWaiters::default(),
            data: DataWaiters::default(),
            followers: Subscribers::default(),
            loads: Loads::default(),
            tier: TierState::default(),
            producer_entries: 0,
            late_transaction: None,
        };
        Arc::new(Self {
            id,
            topic,
            state: Mutex::new(state),
            dir,
            needs_tick: AtomicBool::new(true),
            is_removed: AtomicBool::new(false),
            is_uncleanable: AtomicBool::new(false),
            compactions: AtomicU64::new(0),
            load,
            outbox,
        })
    }

    pub fn replace_log(
        &self,
        state: &mut ReplicaState,
        log: Result<LogHandle, String>,
        dirs: &DirActivities,
    ) {
        self.dir.store(dir_of(&log, dirs));
        state.log = log;
    }

    /// Applies the leader state machine's effects. Call after every event, before releasing the lock.
    pub fn run_effects(self: &Arc<Self>, state: &mut ReplicaState) {
        let Role::Leader(leader) = &mut state.role else { return };
        ottla_node::probe!(LeaderUpdated { id: self.id, leader });
        if !leader.has_effects() {
            return;
        }
        for effect in leader.drain_effects() {
            match effect {
                Effect::HighWatermarkAdvanced(offset) => {
                    state.committed.reached(offset);
                    state.coordinated.reached(offset);
                    state.data.wake_all();
                    state.followers.high_watermark_moved();
                }
                Effect::UnderMinIsr => state.committed.fail_all(ErrorCode::NotEnoughReplicasAfterAppend),
                Effect::LowWatermarkAdvanced(offset) => state.low_watermark.reached(offset),
                Effect::AlterPartition(request) => {
                    // The receiving end lives as long as the broker.
                    let _ = self.outbox.proposals.send(IsrProposal { partition: self.clone(), request });
                }
            }
        }
    }

    /// False once another broker may have written to the partition. A new epoch of the same leader changes nothing.
    pub fn leads_since(&self, since_epoch: LeaderEpoch) -> bool {
        self.lock().leader().is_ok_and(|leader| leader.since_epoch() == since_epoch)
    }

    /// Returns a wait for everything appended so far to be committed. Fails unless this replica has led
    /// without interruption since `since_epoch`.
    pub fn wait_committed(&self, since_epoch: LeaderEpoch) -> Wait {
        let mut guard = self.lock();
        let state = &mut *guard;
        let Some(leader) = state.leader().ok().filter(|leader| leader.since_epoch() == since_epoch) else {
            return Wait::Failed(ErrorCode::NotLeaderOrFollower);
        };
        let end = leader.log_end_offset();
        if leader.high_watermark() >= end {
            return Wait::Nothing;
        }
        let ack = leader.ack(end - 1);
        Wait::Committed(state.coordinated.wait_for(end), ack)
    }

    /// Delivers the controller's response to an [`IsrProposal`].
    pub fn complete_proposal(
        self: &Arc<Self>,
        now_ms: u64,
        proposal: u64,
        answer: Result<LeaderAndIsr, ErrorCode>,
    ) {
        let mut state = self.lock();
        if let Role::Leader(leader) = &mut state.role {
            leader.handle_alter_partition_response(now_ms, proposal, answer);
            self.run_effects(&mut state);
        }
    }

    /// Rechecks an append after its wait for the high watermark. Fails if too few replicas have it or the
    /// leader changed in between.
    pub fn check_ack(&self, ack: Ack) -> Result<(), ErrorCode> {
        let state = self.lock();
        let leader = state.leader()?;
        match leader.check_ack(ack) {
            AckState::Done => {
                ottla_node::probe!(Acknowledged { id: self.id, leader, end_offset: ack.required_offset });
                Ok(())
            }
            AckState::Failed(error) => Err(error),
            AckState::Waiting => Err(ErrorCode::RequestTimedOut),
        }
    }

    /// Whether this replica leads and the ISR has another member, which the controller could have elected.
    pub fn has_other_isr_members(&self) -> bool {
        self.lock_unless_hung().is_some_and(|state| state.leader().is_ok_and(|leader| leader.isr().len() > 1))
    }
}

impl ReplicaState {
    /// True if the log may have records that an unclean election or a recovery has left out of `partition`.
    pub(super) fn may_be_sole_copy(&self, partition: &PartitionImage) -> bool {
        let has_own_records = match self.log() {
            Ok(log) => partition.may_have_lost_records_of(log.latest_epoch()),
            Err(_) => true,
        };
        self.agreed_epoch < partition.unclean_epoch && has_own_records
    }

    /// Locks the log, or fails with `KAFKA_STORAGE_ERROR` if the replica is offline.
    pub fn log(&self) -> Result<MutexGuard<'_, Log>, ErrorCode> {
        lock_log(&self.log)
    }

    pub fn leader(&self) -> Result<&Leader, ErrorCode> {
        match &self.role {
            Role::Leader(leader) => Ok(leader),
            Role::Follower { .. } => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        match &self.role {
            Role::Leader(leader) => leader.leader_epoch(),
            Role::Follower { leader_epoch, .. } => *leader_epoch,
        }
    }

    pub fn high_watermark(&self) -> Offset {
        match &self.role {
            Role::Leader(leader) => leader.high_watermark(),
            Role::Follower { high_watermark, .. } => *high_watermark,
        }
    }

    /// A lower bound on the log end offsets of all replicas, in sync or not.
    pub fn replicated_offset(&self) -> Offset {
        match &self.role {
            Role::Leader(leader) => leader.replicated_offset(),
            Role::Follower { .. } => self.replicated.offset,
        }
    }

    /// Stores the replicated offset reported by the leader. A value from an older partition epoch is ignored,
    /// because replicas may have been added since.
    pub fn handle_replicated(&mut self, replicated: Replicated) {
        if replicated.partition_epoch >= self.replicated.partition_epoch {
            self.replicated = replicated;
        }
    }

    /// Fails or wakes every waiting request, when the replica loses leadership or its log.
    pub fn fail_waiters(&mut self, error: ErrorCode) {
        self.followers.wake_all();
        self.committed.fail_all(error);
        self.coordinated.fail_all(error);
        self.flushed.fail_all(error);
        self.low_watermark.fail_all(error);
        self.data.wake_all();
    }
}

fn dir_of(log: &Result<LogHandle, String>, dirs: &DirActivities) -> Arc<DirActivity> {
    lock_log(log).map_or(&dirs.elsewhere, |log| dirs.of(log.dir())).clone()
}

/// Like [`ReplicaState::log`], but borrows only the log, so that the role can be mutated meanwhile.
pub fn lock_log(log: &Result<LogHandle, String>) -> Result<MutexGuard<'_, Log>, ErrorCode> {
    log.as_ref().map(|log| super::locking::lock(log)).map_err(|_| ErrorCode::KafkaStorageError)
}

/// The condition that must hold before an append is acknowledged.
#[derive(Debug)]
pub enum Wait {
    Nothing,
    /// The records were written but cannot be acknowledged.
    Failed(ErrorCode),
    /// The leader's log must be synced.
    Flushed(oneshot::Receiver<Result<(), ErrorCode>>),
    /// The high watermark must pass the records; [`Partition::check_ack`] then decides.
    Committed(oneshot::Receiver<Result<(), ErrorCode>>, Ack),
}
