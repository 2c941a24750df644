use super::*;
use crate::replicas::read::Reader;
use crate::replicas::test_leader::{NOW, PRODUCER, TestLeader, marker};
use ottla_records::control::Marker;
use tokio::sync::Notify;

const MAX_TIMEOUT_MS: i64 = 900_000;

#[tokio::test]
async fn read_committed_waits_for_the_replicated_marker_and_lists_the_abort() {
    let leader = TestLeader::new(&[1, 2]);
    leader.open_transaction(PRODUCER);
    leader.replicate();
    assert_eq!(leader.replica.append_markers(&[marker(1, Marker::Abort)], NOW), [Ok(1)]);
    let blocked = leader.read(Reader::CommittedConsumer, 0);
    assert_eq!((blocked.high_watermark, blocked.last_stable_offset, blocked.bytes()), (1, 0, 0));
    let signal = Arc::<Notify>::default();
    leader.replica.lock().data.register(&signal);
    leader.replicate();
    signal.notified().await;
    let read = leader.read(Reader::CommittedConsumer, 0);
    assert_eq!((read.last_stable_offset, read.slice.unwrap().next_offset), (2, 2));
    assert_eq!(
        read.aborted.iter().map(|it| (it.producer_id, it.first_offset)).collect::<Vec<_>>(),
        [(PRODUCER.id, 0)]
    );
    assert_eq!(leader.read(Reader::Consumer, 0).aborted, []);
}

#[test]
fn no_marker_is_appended_below_min_insync_replicas() {
    let leader = TestLeader::new(&[1]);
    let results = leader.replica.append_markers(&[marker(1, Marker::Commit)], NOW);
    assert_eq!(results, [Err(ErrorCode::NotEnoughReplicas)]);
    assert_eq!(leader.replica.lock().log().unwrap().log_end_offset(), 0);
}

#[test]
fn a_transaction_is_late_by_the_brokers_clock_until_it_ends() {
    let leader = TestLeader::new(&[1, 2]);
    leader.open_transaction(PRODUCER);
    let late_after = |idle_ms| {
        let now = Timestamps { wall_ms: 1_000_000_000 + idle_ms, ..NOW };
        leader.replica.tick(now, MAX_TIMEOUT_MS, &mut 0);
        leader.replica.lock().late_transaction
    };
    let limit_ms = MAX_TIMEOUT_MS + LATE_TRANSACTION_BUFFER_MS;
    assert_eq!([0, limit_ms].map(late_after), [None, None]);
    let late = OpenTransaction { producer: PRODUCER, first_offset: 0, idle_ms: limit_ms + 1 };
    assert_eq!(late_after(limit_ms + 1), Some(late));
    leader.replica.append_markers(&[marker(1, Marker::Abort)], NOW);
    assert_eq!(late_after(limit_ms + 2), None);
}

#[test]
fn aborted_transactions_are_listed_by_first_offset() {
    let leader = TestLeader::new(&[1, 2]);
    let outer = marker(1, Marker::Abort);
    let inner = TransactionMarker { producer: ProducerIdAndEpoch::new(8, 1), ..outer };
    leader.open_transaction(PRODUCER);
    leader.open_transaction(ProducerIdAndEpoch::new(8, 0));
    leader.replica.append_markers(&[inner, outer], NOW);
    leader.replicate();
    let aborted = leader.read(Reader::CommittedConsumer, 0).aborted;
    assert_eq!(aborted.iter().map(|it| it.first_offset).collect::<Vec<_>>(), [0, 1]);
}
