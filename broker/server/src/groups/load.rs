//! Loads a shard by replaying its partition of `__consumer_offsets`.

use super::shard::Shard;
use crate::network::LogLimit;
use bytes::Bytes;
use ottla_core::group::records::{Decoded, Record};
use ottla_records::{RecordBatch, split};
use ottla_types::{Offset, ProducerId, limits};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

const READ_BYTES: u64 = 4 << 20;
/// Shards that load at a time; each needs a read buffer.
pub(super) const CONCURRENT_LOADS: usize = 2;

/// The pause before a failed load is tried again.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// Replays the log and opens the shard for requests. After a failed read the replay continues from there, for as long
/// as this broker leads the partition; meanwhile its groups get `COORDINATOR_LOAD_IN_PROGRESS`.
pub async fn load(shard: Arc<Shard>, loads: Arc<Semaphore>) {
    let mut offset = 0;
    while shard.is_current() {
        let permit = loads.acquire().await;
        let loading = shard.clone();
        let attempt = ottla_runtime::spawn_blocking(move || {
            let replayed = replay_from(&loading, &mut offset);
            replayed.inspect(|_| loading.loaded()).map_err(|error| (error, offset))
        });
        match attempt.await {
            Ok(Ok(records)) => return tracing::debug!(%shard, records, "groups loaded"),
            Ok(Err((error, reached))) => {
                static LIMIT: LogLimit = LogLimit::new();
                if let Some(suppressed) = LIMIT.pass() {
                    tracing::error!(%shard, error, suppressed, "cannot load groups; retrying");
                }
                offset = reached;
            }
            Err(_) => return,
        }
        drop(permit);
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}

fn replay_from(shard: &Shard, position: &mut Offset) -> Result<u64, String> {
    let mut records = 0;
    loop {
        let mut offset = *position;
        let slice = {
            let state = shard.replica().lock();
            let mut log = state.log().map_err(|error| error.to_string())?;
            let end = log.log_end_offset();
            offset = offset.max(log.log_start_offset());
            if offset >= end {
                return Ok(records);
            }
            log.read(offset, READ_BYTES, true, end).map_err(|error| error.to_string())?
        };
        let bytes = Bytes::from(slice.read().map_err(|error| error.to_string())?);
        for batch in split(bytes) {
            let batch = batch.map_err(|error| error.to_string())?;
            records += replay_batch(shard, &batch, offset)?;
            *position = batch.header.next_offset();
        }
        if *position <= offset {
            return Err(format!("nothing can be read at offset {offset}"));
        }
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
