//! Replays a partition of `__consumer_offsets` into its shard.

use super::Shard;
use ottla_coordinator::load::Replay;
use ottla_groups_core as machine;
use ottla_groups_core::records::{Decoded, Record};
use ottla_records::RecordBatch;
use ottla_records::control::{self, ControlRecord, Marker};
use ottla_replication::replicas::Partition;
use ottla_types::{Offset, ProducerId, fail_point, limits};
use std::sync::Arc;

impl Replay for Shard {
    const CONTENTS: &'static str = "groups";

    fn replica(&self) -> &Partition {
        self.replica()
    }

    fn is_current(&self) -> bool {
        self.is_current()
    }

    fn replay_batch(&self, batch: &RecordBatch, from: Offset) -> Result<u64, String> {
        let mut state = self.state.blocking_lock();
        let Some(machine) = &mut state.machine else { return Ok(0) };
        let header = &batch.header;
        let producer =
            if header.is_transactional() { ProducerId(header.producer_id) } else { ProducerId::NONE };
        let mut replayed = 0;
        for record in batch.records(limits::DECODED_RECORD_BYTES).map_err(|error| error.to_string())? {
            let record = record.map_err(|error| error.to_string())?;
            if record.offset < from {
                continue;
            }
            if header.is_control() {
                replay_marker(machine, &record, producer)?;
            } else {
                self.replay_record(machine, &record, producer);
            }
            replayed += 1;
        }
        Ok(replayed)
    }

    fn finish_loading(self: &Arc<Self>) {
        let mut state = self.state.blocking_lock();
        self.markers.open();
        self.step(&mut state, |machine, call| machine.loaded(call));
    }
}

impl Shard {
    fn replay_record(
        &self,
        machine: &mut machine::Shard,
        record: &ottla_records::Record,
        producer: ProducerId,
    ) {
        let Some(key) = &record.key else { return };
        match Record::decode(key, record.value.as_deref()) {
            Ok(Decoded::Known(known)) => machine.replay(&known, record.offset, producer),
            Ok(Decoded::Unknown(_)) => {}
            // As in Kafka, one unreadable record must not make all groups of the shard unavailable.
            Err(error) => {
                tracing::warn!(shard = %self, offset = record.offset, %error, "a group record is unreadable")
            }
        }
    }
}

/// An unreadable marker fails the load, because the producer's next marker would decide the wrong offsets.
fn replay_marker(
    machine: &mut machine::Shard,
    record: &ottla_records::Record,
    producer: ProducerId,
) -> Result<(), String> {
    fail_point!("skip-markers-at-group-load", return Ok(()));
    let control = control::parse(record).map_err(|error| format!("offset {}: {error}", record.offset))?;
    if let ControlRecord::EndTransaction { marker, .. } = control {
        machine.end_transaction(producer, marker == Marker::Commit);
    }
    Ok(())
}
