//! Fetches from a partition's leader and checks every record.

use super::session::{Session, Target};
use crate::invariants::clients::consumed_is_committed;
use crate::records::parse;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_types::{ErrorCode, Offset};

/// Fetches once and advances `position` past the records received.
pub async fn fetch(session: &mut Session, target: &Target, position: &mut Offset, max_wait_ms: i32) {
    let Some((connection, epoch)) = session.leader(target).await else { return };
    let partition = FetchPartition::default()
        .with_partition(target.id.partition)
        .with_current_leader_epoch(epoch)
        .with_fetch_offset(*position)
        .with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic_id(target.id.topic_id.0).with_partitions(vec![partition]);
    let request =
        FetchRequest::default().with_max_wait_ms(max_wait_ms).with_min_bytes(1).with_topics(vec![topic]);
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
    for record in
        parse(response.records.unwrap_or_default()).into_iter().filter(|record| record.offset >= start)
    {
        consumed_is_committed(history.partition(target.id), *position, record);
        history.consumed_records += 1;
        *position += 1;
    }
}
