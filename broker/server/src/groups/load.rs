//! Replays a partition of `__consumer_offsets` into its shard.

use super::shard::Shard;
use crate::coordinator::load::Replay;
use crate::replicas::Partition;
use ottla_core::group::records::{Decoded, Record};
use ottla_records::RecordBatch;
use ottla_types::{Offset, ProducerId, limits};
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
        replay_batch(self, batch, from)
    }

    fn finish_loading(self: &Arc<Self>) {
        self.loaded();
    }
}

fn replay_batch(shard: &Shard, batch: &RecordBatch, from: Offset) -> Result<u64, String> {
    if batch.header.is_control() {
        return Ok(0);
    }
    let producer =
        if batch.header.is_transactional() { ProducerId(batch.header.producer_id) } else { ProducerId::NONE };
    let mut replayed = 0;
    for record in batch.records(limits::DECODED_RECORD_BYTES).map_err(|error| error.to_string())? {
        let record = record.map_err(|error| error.to_string())?;
        if record.offset < from {
            continue;
        }
        let Some(key) = &record.key else { continue };
        match Record::decode(key, record.value.as_deref()) {
            Ok(Decoded::Known(known)) => {
                shard.replay(&known, record.offset, producer);
                replayed += 1;
            }
            Ok(Decoded::Unknown(_)) => {}
            // As in Kafka, one unreadable record must not make all groups of the shard unavailable.
            Err(error) => {
                tracing::warn!(shard = %shard, offset = record.offset, %error, "a group record is unreadable")
            }
        }
    }
    Ok(replayed)
}
