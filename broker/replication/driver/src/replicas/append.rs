//! Appends a producer's batch on the leader and determines when it can be acknowledged.

use super::partition::{Partition, ReplicaState, Role, Wait, lock_log};
use ottla_records::BatchHeader;
use ottla_records::validate::{ProduceError, Validated};
use ottla_replication_core::{AckState, AppendRefused, Leader};
use ottla_storage::producer_state::ProducerStateError;
use ottla_storage::{AppendError, AppendOrigin, Verification};
use ottla_types::mirror::MirrorState;
use ottla_types::{ErrorCode, Offset, TimestampMs, Timestamps, fail_point};
use std::sync::Arc;
use tokio::time::Instant;

/// The author of a batch and the conditions for appending it.
#[derive(Debug, Clone, Copy)]
pub struct AppendOptions {
    pub acks: i16,
    /// With `acks=1`, the response waits for a sync that is due.
    pub acks_one_waits: bool,
    pub origin: AppendOrigin,
    /// Applies only to transactional batches.
    pub verification: Verification,
    /// Refuses new batches. The retry of a stored one succeeds, or its application would send it again elsewhere.
    pub is_read_only: bool,
}

impl AppendOptions {
    /// A coordinator's write to its own partition.
    pub const COORDINATOR: Self = Self {
        acks: -1,
        acks_one_waits: false,
        origin: AppendOrigin::Coordinator,
        verification: Verification::Required(None),
        is_read_only: false,
    };
}

/// A successful append, or the original append of a duplicate batch.
#[derive(Debug)]
pub struct AppendInfo {
    pub base_offset: Offset,
    /// The timestamp assigned by the broker, or -1 with `CreateTime`.
    pub log_append_time: TimestampMs,
    pub log_start_offset: Offset,
    pub wait: Wait,
}

/// The reason a batch was not appended.
#[derive(Debug, thiserror::Error)]
pub enum ProduceFailed {
    #[error(transparent)]
    Invalid(#[from] ProduceError),
    #[error(transparent)]
    Append(#[from] AppendError),
    /// A client tried to write to a coordinator's log.
    #[error("Cannot append to internal topic {0}: only its coordinator writes to it.")]
    InternalTopic(String),
    #[error("The topic is read-only: mirror {mirror} copies it from another cluster, and is {state}.")]
    Mirrored { mirror: String, state: MirrorState },
    #[error("The topic has ottla.read.only=true; it may have moved to another cluster.")]
    ReadOnly,
    #[error(
        "A volume is nearly full, and a queue keeps many records of this topic; see `ottla cluster health`."
    )]
    Backlog,
    #[error("The topic is being deleted.")]
    Closed,
    /// The batch would open a transaction that its coordinator has not confirmed.
    #[error("Unable to verify that the partition is part of the transaction: {cause}")]
    Unverified { code: ErrorCode, cause: ErrorCode },
    /// The replica cannot accept appends in its current state.
    #[error("{0}")]
    Refused(ErrorCode),
}

impl ProduceFailed {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Invalid(error) => error.code(),
            Self::Append(error) => error.code(),
            // Producers retry this error, and so wait for the end of a promotion or a deletion.
            Self::Mirrored { state: MirrorState::Draining | MirrorState::Stopping, .. } | Self::Closed => {
                ErrorCode::NotEnoughReplicas
            }
            Self::Mirrored { .. } | Self::ReadOnly => ErrorCode::PolicyViolation,
            Self::Backlog => ErrorCode::KafkaStorageError,
            Self::InternalTopic(_) => ErrorCode::InvalidTopicException,
            Self::Refused(code) | Self::Unverified { code, .. } => *code,
        }
    }

    /// Whether the batch would open a transaction and lacks a valid verification guard.
    pub fn needs_verification(&self) -> bool {
        matches!(self, Self::Append(AppendError::Producer(ProducerStateError::Unverified { .. })))
    }
}

impl Partition {
    /// Appends one batch as leader. On error, nothing was appended.
    pub fn produce(
        self: &Arc<Self>,
        batch: &Validated,
        options: AppendOptions,
        now: Timestamps,
    ) -> Result<AppendInfo, ProduceFailed> {
        let AppendOptions { acks, acks_one_waits, origin, verification, is_read_only } = options;
        fail_point!(
            "reuse-verification-guard",
            let verification = match verification {
                Verification::Required(Some(_)) => Verification::Skipped,
                other => other,
            }
        );
        let mut guard = self.lock();
        let state = &mut *guard;
        let mut log = lock_log(&state.log).map_err(ProduceFailed::Refused)?;
        let leader = match writable_leader(&mut state.role, acks) {
            Ok(leader) => leader,
            Err(code) => {
                fail_point!("forget-refused-batches", return Err(ProduceFailed::Refused(code)));
                log.record_rejected(&batch.batch().header, code, now.wall_ms);
                return Err(ProduceFailed::Refused(code));
            }
        };
        if let Some(mirrored) = &state.mirrored {
            let refusal =
                ProduceFailed::Mirrored { mirror: mirrored.topic.mirror.clone(), state: mirrored.state() };
            if refusal.code().is_retriable() {
                log.record_rejected(&batch.batch().header, refusal.code(), now.wall_ms);
            }
            return Err(refusal);
        }
        let is_fenced = is_read_only || state.is_fenced && origin == AppendOrigin::Client;
        if is_fenced && !log.is_duplicate(batch.batch()) {
            return Err(ProduceFailed::ReadOnly);
        }
        let obstacle = if now.now_ms < state.tier.closed_until_ms {
            Some(ProduceFailed::Closed)
        } else {
            (!state.holds.admits(&log, batch.batch().bytes.len() as u64)).then_some(ProduceFailed::Backlog)
        };
        if let Some(refusal) = obstacle.filter(|_| !log.is_duplicate(batch.batch())) {
            log.record_rejected(&batch.batch().header, refusal.code(), now.wall_ms);
            return Err(refusal);
        }
        let batches = std::slice::from_ref(batch.batch());
        let appended = log.append(batches, origin, verification, leader.leader_epoch(), now.wall_ms)?;
        if !appended.duplicate {
            ottla_node::probe!(Appended {
                id: self.id,
                epoch: leader.leader_epoch(),
                base_offset: appended.base_offset,
                batch: batch.batch()
            });
            leader.handle_append(now.now_ms, log.log_end_offset());
        }
        let log_start_offset = log.log_start_offset();
        let flush_due = log.reached_flush_messages() && log.flushed_offset() <= appended.last_offset;
        drop(log);
        self.run_effects(state);
        if flush_due {
            self.request_flush();
        }
        let wait = self.wait_for(state, appended.last_offset, acks, flush_due && acks_one_waits);
        Ok(AppendInfo {
            base_offset: appended.base_offset,
            log_append_time: appended.log_append_time.unwrap_or(-1),
            log_start_offset,
            wait,
        })
    }

    /// Rejects a batch with a retriable error and records the rejection in the log's producer state.
    pub fn refuse(&self, batch: &BatchHeader, code: ErrorCode, now: Timestamps) -> ProduceFailed {
        if let Ok(mut log) = self.lock().log() {
            log.record_rejected(batch, code, now.wall_ms);
        }
        ProduceFailed::Refused(code)
    }

    /// Completes when an append can be acknowledged, or fails with `REQUEST_TIMED_OUT` at `deadline`.
    pub async fn complete(&self, wait: Wait, deadline: Instant) -> Result<(), ErrorCode> {
        tokio::time::timeout_at(deadline, self.until_complete(wait))
            .await
            .unwrap_or(Err(ErrorCode::RequestTimedOut))
    }

    /// Like [`Self::complete`], without a time limit.
    pub async fn until_complete(&self, wait: Wait) -> Result<(), ErrorCode> {
        let (receiver, ack) = match wait {
            Wait::Nothing => return Ok(()),
            Wait::Failed(error) => return Err(error),
            Wait::Flushed(receiver) => (receiver, None),
            Wait::Committed(receiver, ack) => (receiver, Some(ack)),
        };
        // The sender is dropped with its replica.
        receiver.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower))?;
        ack.map_or(Ok(()), |ack| self.check_ack(ack))
    }

    /// Whether the log's directory rejects appends for lack of space.
    pub fn is_on_full_disk(&self) -> bool {
        self.lock().log().is_ok_and(|log| log.log_dir().is_full())
    }

    fn wait_for(
        self: &Arc<Self>,
        state: &mut ReplicaState,
        last_offset: Offset,
        acks: i16,
        awaits_flush: bool,
    ) -> Wait {
        let Role::Leader(leader) = &state.role else { return Wait::Nothing };
        state.followers.wake_all();
        match acks {
            -1 => match leader.check_ack(leader.ack(last_offset)) {
                AckState::Done => {
                    ottla_node::probe!(Acknowledged { id: self.id, leader, end_offset: last_offset + 1 });
                    Wait::Nothing
                }
                AckState::Failed(error) => Wait::Failed(error),
                AckState::Waiting => {
                    Wait::Committed(state.committed.wait_for(last_offset + 1), leader.ack(last_offset))
                }
            },
            1 if awaits_flush => Wait::Flushed(state.flushed.wait_for(last_offset + 1)),
            _ => Wait::Nothing,
        }
    }
}

pub(super) fn writable_leader(role: &mut Role, acks: i16) -> Result<&mut Leader, ErrorCode> {
    let Role::Leader(leader) = role else { return Err(ErrorCode::NotLeaderOrFollower) };
    leader.check_append(acks).map_err(AppendRefused::code)?;
    Ok(leader)
}
