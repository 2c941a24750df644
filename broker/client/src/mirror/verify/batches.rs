//! Compares two logs byte for byte, except for the leader epochs.

use super::{Comparison, Pair};
use crate::reader::Batches;
use crate::{ClientError, Isolation};
use ottla_records::control::RESET_PRODUCER_ID;
use ottla_records::{BatchHeader, RecordBatch};

/// Returns the first difference.
pub(super) async fn compare(
    pair: &Pair<'_>,
    comparison: &mut Comparison,
) -> Result<Option<String>, ClientError> {
    let [mut source, mut copy] = [pair.source, pair.copy]
        .map(|admin| Batches::new(admin, &pair.at, comparison.offsets.clone(), Isolation::ReadUncommitted));
    loop {
        let (original, copied) =
            futures::future::try_join(next_copied(&mut source), next_copied(&mut copy)).await?;
        if let Some((original, _)) = original.as_ref().zip(copied.as_ref()).filter(|(a, b)| are_equal(a, b)) {
            if !original.header.is_control() {
                let deleted = (comparison.offsets.start - original.header.base_offset).max(0);
                comparison.records +=
                    (i64::from(original.header.record_count) - deleted).max(0).unsigned_abs();
            }
            continue;
        }
        for (batch, log) in [(&original, &source), (&copied, &copy)] {
            comparison.stall_at(log.stalled_at().filter(|_| batch.is_none()));
        }
        let is_compared = |offset: &i64| *offset < comparison.offsets.end && !comparison.offsets.is_empty();
        return Ok(
            match [original, copied].map(|batch| Some(batch?.header.base_offset).filter(is_compared)) {
                [Some(offset), other] if other == Some(offset) => {
                    Some(format!("the batches at offset {offset} differ"))
                }
                [Some(offset), other] if other.is_none_or(|other| other > offset) => {
                    Some(format!("the copy lacks the batch at offset {offset}"))
                }
                [_, offset] => offset.map(|offset| format!("the source lacks the batch at offset {offset}")),
            },
        );
    }
}

/// Skips the batches that a mirror or a cleaner adds by itself.
async fn next_copied(batches: &mut Batches<'_>) -> Result<Option<RecordBatch>, ClientError> {
    let is_reset = |header: &BatchHeader| header.is_control() && header.producer_id == RESET_PRODUCER_ID;
    loop {
        match batches.next().await? {
            Some(batch) if batch.header.record_count == 0 || is_reset(&batch.header) => {}
            next => return Ok(next),
        }
    }
}

fn are_equal(original: &RecordBatch, copied: &RecordBatch) -> bool {
    BatchHeader { leader_epoch: copied.header.leader_epoch, ..original.header } == copied.header
        && original.body() == copied.body()
}
