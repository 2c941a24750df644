//! Fetches from a partition's leader and checks every record.

use super::session::{Session, Target};
use crate::coverage::Path;
use crate::history::History;
use crate::invariants::clients::{consumed_is_committed, skipped_are_obsolete};
use crate::invariants::health::Work;
use crate::invariants::transactions::isolation::AbortedFilter;
use crate::records::{next_offset, parse};
use crate::system::now_ms;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use ottla_client::Connection;
use ottla_types::{ErrorCode, Offset, ProducerId};
use rand::{random_bool, random_range};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    ReadUncommitted = 0,
    ReadCommitted = 1,
}

/// Fetches once and advances `position` past the records received.
pub async fn fetch(
    session: &mut Session,
    target: &Target,
    position: &mut Offset,
    isolation: Isolation,
    max_wait_ms: i32,
) {
    let began_ms = now_ms();
    let response = match session.leader(target).await {
        Some((leader, epoch)) => request(&leader, epoch, target, *position, isolation, max_wait_ms).await,
        None => None,
    };
    let error = response.as_ref().map(|response| ErrorCode::from_code(response.error_code));
    let is_served = matches!(error, Some(ErrorCode::None | ErrorCode::OffsetOutOfRange));
    session.record_attempt(Work::Read(target.id), began_ms, is_served);
    if error == Some(ErrorCode::OffsetOutOfRange) {
        let mut history = session.history.lock();
        let start = history.partition(target.id).log_start_offset;
        assert!(*position < start, "a leader lacks offset {position} of {target:?}");
        history.coverage.count(Path::ConsumerOvertaken);
        drop(history);
        tracing::debug!(?target, position, start, "the log start offset has overtaken a consumer");
        *position = start;
        // The history has this offset from the latest leader, and a deposed one may end before it.
        session.resume_at(target, start);
        return;
    }
    match response.filter(|response| response.error_code == 0) {
        Some(response) => consume(&mut session.history.lock(), target, position, isolation, response),
        None => session.forget_leader(target),
    }
}

pub async fn request(
    connection: &Connection,
    epoch: i32,
    target: &Target,
    position: Offset,
    isolation: Isolation,
    max_wait_ms: i32,
) -> Option<PartitionData> {
    // A small limit ends the response within a transaction.
    let is_small = isolation == Isolation::ReadCommitted && random_bool(0.3);
    let partition = FetchPartition::default()
        .with_partition(target.id.partition)
        .with_current_leader_epoch(epoch)
        .with_fetch_offset(position)
        .with_partition_max_bytes(if is_small { random_range(1..1_000) } else { 1 << 20 });
    let topic = FetchTopic::default().with_topic_id(target.id.topic_id.0).with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_max_wait_ms(max_wait_ms)
        .with_min_bytes(1)
        .with_isolation_level(isolation as i8)
        .with_topics(vec![topic]);
    connection.send(request).await.ok().and_then(|mut response| response.responses.pop()?.partitions.pop())
}

fn consume(
    history: &mut History,
    target: &Target,
    position: &mut Offset,
    isolation: Isolation,
    response: PartitionData,
) {
    let listed = response.aborted_transactions.unwrap_or_default().into_iter();
    let mut filter = AbortedFilter::new(listed.map(|it| (ProducerId(it.producer_id.0), it.first_offset)));
    let (bytes, start) = (response.records.unwrap_or_default(), *position);
    let partition = history.partitions.entry(target.id).or_default();
    for record in parse(bytes.clone()).into_iter().filter(|record| record.offset >= start) {
        consumed_is_committed(partition, *position, record);
        skipped_are_obsolete(partition, *position..record.offset);
        if *position < record.offset {
            history.coverage.count(Path::ConsumerSkippedGap);
        }
        if isolation == Isolation::ReadCommitted {
            partition.transactions.check_read(record, filter.is_aborted(record));
        }
        history.consumed_records += 1;
        *position = record.offset + 1;
    }
    if let Some(next) = next_offset(bytes).filter(|next| *next > *position) {
        skipped_are_obsolete(partition, *position..next);
        *position = next;
    }
}
