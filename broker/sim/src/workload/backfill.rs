//! Reads a tiered partition from its beginning, and looks up old records by their time.

use super::consumer::{self, Isolation};
use super::session::{Session, Target, sleep_ms};
use crate::coverage::Path;
use crate::records::RecordId;
use crate::scenario::{WORKLOAD_END_MS, is_before_recovery};
use crate::system::now_ms;
use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_types::Offset;
use rand::seq::IndexedRandom;
use rand::{random_bool, random_range, rng};

/// Repeats the read while faults are injected, if `reads_during_faults`, and reads everything once more afterwards.
pub async fn run(mut session: Session, target: Target, reads_during_faults: bool) {
    while reads_during_faults && is_before_recovery() {
        read_all(&mut session, &target).await;
        sleep_ms(random_range(1_000..6_000)).await;
    }
    sleep_ms(WORKLOAD_END_MS.saturating_sub(now_ms())).await;
    while session.history.lock().partition(target.id).must_survive.is_some() {
        sleep_ms(100).await;
    }
    read_all(&mut session, &target).await;
}

async fn read_all(session: &mut Session, target: &Target) {
    let isolation = if random_bool(0.5) { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
    let end = session.history.lock().partition(target.id).committed_end();
    let mut position = 0;
    while position < end {
        let before = position;
        let is_remote = is_only_in_bucket(session, target, position) == Some(true);
        consumer::fetch(session, target, &mut position, isolation, 500).await;
        if position == before {
            sleep_ms(100).await;
        } else if is_remote {
            session.history.lock().coverage.count(Path::TierRead);
            if !target.is_trimmed() && random_bool(0.1) {
                look_up_time(session, target, position).await;
            }
        }
    }
}

pub(super) fn is_only_in_bucket(session: &Session, target: &Target, offset: Offset) -> Option<bool> {
    let history = session.history.lock();
    let log = history.log(history.image.partition(target.id)?.leader, target.id)?.lock();
    Some((log.log_start_offset()..log.local_start_offset()).contains(&offset))
}

/// Asks for the time of a record below `end`. The answer must be the first record that is at least as late.
async fn look_up_time(session: &mut Session, target: &Target, end: Offset) -> Option<()> {
    let (wanted, _) =
        *session.history.lock().partition(target.id).committed[..end as usize].choose(&mut rng())?;
    if matches!(wanted.id, RecordId::Marker { .. }) {
        return None;
    }
    let (leader, epoch) = session.leader(target).await?;
    let partition = ListOffsetsPartition::default()
        .with_partition_index(target.id.partition)
        .with_current_leader_epoch(epoch)
        .with_timestamp(wanted.timestamp_ms);
    let topic = ListOffsetsTopic::default().with_name(target.topic.clone()).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default()
        .with_replica_id((-1).into())
        .with_timeout_ms(900)
        .with_topics(vec![topic]);
    let mut response = leader.send(request).await.ok()?;
    let found = response.topics.pop()?.partitions.pop().filter(|found| found.error_code == 0)?;
    let mut history = session.history.lock();
    history.image.partition(target.id)?;
    let committed = &history.partition(target.id).committed;
    let (first, _) = committed.iter().find(|(record, _)| record.timestamp_ms >= wanted.timestamp_ms)?;
    assert_eq!(found.offset, first.offset, "a lookup by time in {target:?} has missed {first:?}");
    history.coverage.count(Path::TierSearchedByTime);
    Some(())
}
