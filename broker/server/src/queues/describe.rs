//! Counts the records of a share-partition at its leader, whether or not it is in memory.

use super::Queues;
use ottla_core::mirror::QueuePosition;
use ottla_core::share::{MemoryQuota, Operation, ShareKey, SharePartition, Snapshot, UNRESOLVED};
use ottla_types::share::RecordCounts;
use ottla_types::{ErrorCode, LeaderEpoch, Offset};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Progress {
    pub start_offset: Offset,
    pub leader_epoch: LeaderEpoch,
    /// `None` until the start offset is resolved.
    pub counts: Option<RecordCounts>,
}

impl Queues {
    pub async fn stored_position(&self, key: ShareKey) -> Result<Option<QueuePosition>, ErrorCode> {
        let found = self.call_coordinator(&key, Operation::Read).await?;
        Ok(found.map(|Snapshot { state, .. }| QueuePosition {
            start_offset: state.start_offset,
            written_in: state.leader_epoch,
        }))
    }

    /// Also resumes the dead letters of a former leader, which would otherwise wait for a consumer.
    pub(super) async fn describe_led(
        self: &Arc<Self>,
        key: &ShareKey,
    ) -> Result<Option<Progress>, ErrorCode> {
        let Some(Snapshot { version, state }) = self.call_coordinator(key, Operation::Read).await? else {
            return Ok(None);
        };
        let replica = self.broker.replicas.get(key.id).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let config = self.config_of(key, &replica);
        let (leader_epoch, log_start_offset, end) = {
            let replica = replica.lock_unless_hung().ok_or(ErrorCode::KafkaStorageError)?;
            let (mut log, end) = (replica.log()?, replica.leader()?.high_watermark());
            (
                replica.leader_epoch(),
                log.log_start_offset(),
                if config.is_read_committed { log.last_stable_offset(end) } else { end },
            )
        };
        if state.start_offset == UNRESOLVED {
            return Ok(Some(Progress { start_offset: UNRESOLVED, leader_epoch, counts: None }));
        }
        let progress = |machine: &mut SharePartition| {
            machine.handle_log_change(log_start_offset);
            machine.handle_timeout(self.broker.clock.now());
            Progress { start_offset: machine.start_offset(), leader_epoch, counts: Some(machine.counts(end)) }
        };
        let live = self.find(key).and_then(|partition| {
            partition.update(|live, _| {
                live.machine.as_mut().filter(|_| live.created_ms == version.created_ms).map(progress)
            })
        });
        if live.is_some() {
            return Ok(live);
        }
        let valid_end = self.end_of_history(&replica, state.leader_epoch)?.unwrap_or(Offset::MAX);
        let mut stored = SharePartition::restore(&state, valid_end, config, &MemoryQuota::new(0));
        if stored.has_pending() {
            self.open(key, replica)?;
        }
        Ok(Some(progress(&mut stored)))
    }
}
