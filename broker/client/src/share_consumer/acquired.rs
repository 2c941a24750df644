//! Selects the acquired records from the whole batches of a ShareFetch response.

use super::leaders::Leader;
use super::session::Acknowledgements;
use super::{AcknowledgeType, AcquiredRecord};
use crate::admin::check_error;
use crate::consumer::{FetchedRecord, decode};
use crate::error::ClientError;
use ottla_protocol::newer_messages::share_fetch_response::{PartitionData, ShareFetchResponse};
use ottla_types::limits::DECODED_RECORD_BYTES;
use ottla_types::{TopicId, TopicIdPartition};
use std::time::Duration;

/// The acknowledgement of an offset that has no record, as after compaction.
const GAP: i8 = 0;

#[derive(Debug, Default)]
pub(super) struct Acquired {
    pub(super) records: Vec<AcquiredRecord>,
    /// The acquired offsets without a readable record.
    pub(super) undeliverable: Acknowledgements,
    /// The first error of a partition.
    pub(super) error: Option<ClientError>,
}

pub(super) fn decode(leader: &Leader, response: ShareFetchResponse) -> Acquired {
    let lock_duration =
        Duration::from_millis(u64::try_from(response.acquisition_lock_timeout_ms).unwrap_or(0));
    let mut acquired = Acquired::default();
    for entry in response.responses {
        for mut data in entry.partitions {
            let id = TopicIdPartition { topic_id: TopicId(entry.topic_id), partition: data.partition_index };
            let Some(topic) = leader.partitions.get(&id) else { continue };
            data.acquired_records.sort_by_key(|range| range.first_offset);
            acquired.add(id, &data, records(topic, &data), |record, delivery_count| AcquiredRecord {
                topic: topic.clone(),
                partition: id.partition,
                record,
                delivery_count,
                id,
                broker: leader.broker,
                lock_duration,
            });
        }
    }
    acquired
}

fn records(topic: &str, data: &PartitionData) -> Result<Vec<FetchedRecord>, ClientError> {
    let what = || format!("reading {topic}-{}", data.partition_index);
    check_error(data.error_code, data.error_message.as_ref())
        .map_err(|error| ClientError::refused(what(), error))?;
    let Some(first) = data.acquired_records.first() else { return Ok(Vec::new()) };
    decode::records(data.records.clone(), first.first_offset, Vec::new(), DECODED_RECORD_BYTES)
        .map(|decoded| decoded.records)
        .map_err(|error| ClientError::Protocol { what: what(), reason: error.to_string() })
}

impl Acquired {
    fn add(
        &mut self,
        id: TopicIdPartition,
        data: &PartitionData,
        records: Result<Vec<FetchedRecord>, ClientError>,
        locked: impl Fn(FetchedRecord, i16) -> AcquiredRecord,
    ) {
        // A release counts as a delivery, so a corrupt batch is eventually given up.
        let absent = if records.is_ok() { GAP } else { AcknowledgeType::Release as i8 };
        let records = records.map_err(|error| self.error.get_or_insert(error)).unwrap_or_default();
        let mut records = records.into_iter().peekable();
        for range in &data.acquired_records {
            let mut next = range.first_offset;
            while let Some(record) = records.next_if(|record| record.offset <= range.last_offset) {
                if record.offset >= next {
                    self.undeliverable.push(id, next..=record.offset.saturating_sub(1), absent);
                    next = record.offset.saturating_add(1);
                    self.records.push(locked(record, range.delivery_count));
                }
            }
            self.undeliverable.push(id, next..=range.last_offset, absent);
        }
    }
}
