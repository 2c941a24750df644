//! Fetches from a partition's leader and checks every record.

use super::session::{Session, Target};
use crate::invariants::clients::consumed_is_committed;
use crate::records::{Record, RecordId, parse};
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::AbortedTransaction;
use ottla_records::control::Marker;
use ottla_types::{ErrorCode, Offset};
use rand::{random_bool, random_range};
use std::collections::BTreeSet;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    ReadUncommitted = 0,
    ReadCommitted = 1,
}

/// Recognizes the aborted records of one response, as the Java consumer does.
struct AbortedFilter {
    /// The listed transactions that have not begun yet.
    upcoming: Vec<AbortedTransaction>,
    aborting_producers: BTreeSet<i64>,
}

impl AbortedFilter {
    /// Must be called for every record of the response, in order.
    fn is_aborted(&mut self, record: Record) -> bool {
        let begun = self.upcoming.extract_if(.., |aborted| aborted.first_offset <= record.offset);
        self.aborting_producers.extend(begun.map(|aborted| aborted.producer_id.0));
        match record.id {
            RecordId::Transactional { producer_id, .. } => self.aborting_producers.contains(&producer_id.0),
            RecordId::Marker { producer, outcome: Marker::Abort, .. } => {
                self.aborting_producers.remove(&producer.id.0)
            }
            _ => false,
        }
    }
}

/// Fetches once and advances `position` past the records received.
pub async fn fetch(
    session: &mut Session,
    target: &Target,
    position: &mut Offset,
    isolation: Isolation,
    max_wait_ms: i32,
) {
    let Some((connection, epoch)) = session.leader(target).await else { return };
    // A small limit ends the response within a transaction.
    let is_small = isolation == Isolation::ReadCommitted && random_bool(0.3);
    let partition = FetchPartition::default()
        .with_partition(target.id.partition)
        .with_current_leader_epoch(epoch)
        .with_fetch_offset(*position)
        .with_partition_max_bytes(if is_small { random_range(1..1_000) } else { 1 << 20 });
    let topic = FetchTopic::default().with_topic_id(target.id.topic_id.0).with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_max_wait_ms(max_wait_ms)
        .with_min_bytes(1)
        .with_isolation_level(isolation as i8)
        .with_topics(vec![topic]);
    let response = connection
        .send(request)
        .await
        .ok()
        .and_then(|mut response| response.responses.pop()?.partitions.pop());
    let error = response.as_ref().map(|response| ErrorCode::from_code(response.error_code));
    assert_ne!(error, Some(ErrorCode::OffsetOutOfRange), "a leader lacks offset {position} of {target:?}");
    let Some(response) = response.filter(|response| response.error_code == 0) else {
        return session.forget_leader(target);
    };

    let (mut history, start) = (session.history.lock(), *position);
    let upcoming = response.aborted_transactions.unwrap_or_default();
    let mut filter = AbortedFilter { upcoming, aborting_producers: BTreeSet::new() };
    for record in
        parse(response.records.unwrap_or_default()).into_iter().filter(|record| record.offset >= start)
    {
        let partition = history.partition(target.id);
        consumed_is_committed(partition, *position, record);
        if isolation == Isolation::ReadCommitted {
            partition.transactions.check_read(record, filter.is_aborted(record));
        }
        history.consumed_records += 1;
        *position += 1;
    }
}
