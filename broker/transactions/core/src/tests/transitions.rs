//! The responses of a healthy coordinator in each state.

use super::*;
use ErrorCode::{ConcurrentTransactions, InvalidProducerIdMapping, InvalidTxnState, ProducerFenced};

fn next(producer: ProducerIdAndEpoch) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { epoch: producer.epoch.next(), ..producer }
}

#[test]
fn a_producer_id_is_drawn_only_when_it_is_needed() {
    let mut driver = Driver::new();
    let request =
        Request { transactional_id: ID.into(), producer: NEW, operation: INIT, new_producer_id: None };
    driver.shard.handle(100, request.clone(), driver.at);
    let first = driver.call(NEW, INIT).unwrap();
    driver.shard.handle(101, request, driver.at);
    driver.settle();
    assert_eq!(driver.responses[&100], Ok(Reply::NeedsProducerId));
    assert_eq!(driver.responses[&101], Ok(Reply::Producer(next(first))));
}

#[test]
fn invalid_ids_and_timeouts_are_refused() {
    let mut driver = Driver::new();
    for timeout_ms in [-1, 0, 900_001] {
        assert_eq!(
            driver.call(NEW, Operation::Init { timeout_ms }),
            Err(ErrorCode::InvalidTransactionTimeout)
        );
    }
    for id in [String::new(), "x".repeat(32_768)] {
        let token = driver.send_as(&id, NEW, INIT);
        assert_eq!(driver.responses[&token], Err(ErrorCode::InvalidRequest));
    }
    assert_eq!(driver.call(producer(1, 0), commit(V2)), Err(InvalidProducerIdMapping));
    assert!(driver.log.is_empty());
}

#[test]
fn a_new_producer_aborts_the_ongoing_transaction_and_fences_the_old_one() {
    let mut driver = Driver::new();
    let old = driver.begin(V2);
    assert_eq!(driver.call(NEW, INIT), Err(ConcurrentTransactions));
    // The old producer must not take the id back before its successor has asked again.
    for operation in [INIT, abort(V2), abort(V0), commit(V2), add(&[0], V2)] {
        assert_eq!(driver.call(old, operation), Err(ProducerFenced));
    }
    assert_eq!(driver.call(NEW, INIT), Ok(next(next(old))));
}

#[test]
fn a_fenced_producer_cannot_disturb_the_transaction_of_its_successor() {
    let mut driver = Driver::new();
    let old = driver.call(NEW, INIT).unwrap();
    let new = driver.begin(V0);
    assert_eq!(driver.call(old, INIT), Err(ProducerFenced));
    assert_eq!(driver.call(new, commit(V0)), Ok(new));
    assert_eq!(driver.call(old, commit(V2)), Err(ProducerFenced));
}

#[test]
fn a_repeated_epoch_bump_gets_the_same_answer_from_a_new_coordinator() {
    let mut driver = Driver::new();
    let first = driver.call(NEW, INIT).unwrap();
    assert_eq!(driver.call(first, INIT), Ok(next(first)));
    driver.fail_over(driver.log.len());
    driver.replicate();
    assert_eq!(driver.call(first, INIT), Ok(next(first)));
}

#[test]
fn adding_known_partitions_writes_nothing_and_verification_reports_each() {
    let mut driver = Driver::new();
    let producer = driver.begin(V0);
    driver.call(producer, add(&[2, 0, 2], V0)).unwrap();
    let records = driver.log.len();
    driver.call(producer, add(&[2], V0)).unwrap();
    assert_eq!(
        (driver.log.len(), &driver.state().partitions[..]),
        (records, &[partition(0), partition(2)][..])
    );
    let token = driver.send(producer, Operation::Verify { partitions: vec![partition(2), partition(1)] });
    assert_eq!(driver.responses[&token], Ok(Reply::Verified(vec![true, false])));
}

#[test]
fn the_old_protocol_keeps_the_epoch_and_accepts_only_the_same_outcome_again() {
    for (end, opposite) in [(commit(V0), abort(V0)), (abort(V0), commit(V0))] {
        let mut driver = Driver::new();
        let producer = driver.call(NEW, INIT).unwrap();
        assert_eq!(driver.call(producer, end.clone()), Err(InvalidTxnState));
        driver.call(producer, add(&[0], V0)).unwrap();
        assert_eq!(driver.call(producer, end.clone()), Ok(producer));
        assert_eq!(driver.call(producer, end), Ok(producer));
        assert_eq!(driver.call(producer, opposite), Err(InvalidTxnState));
    }
}

#[test]
fn the_new_protocol_answers_end_txn_outside_a_transaction_by_state_and_epoch() {
    // The columns are a repeated abort, a new abort, a repeated commit and a new commit.
    let table = [
        (None, [Err(ProducerFenced), Ok(1), Err(ProducerFenced), Err(InvalidTxnState)]),
        (Some(abort(V2)), [Ok(0), Ok(1), Err(ProducerFenced), Err(InvalidTxnState)]),
        (Some(commit(V2)), [Err(InvalidTxnState), Ok(1), Ok(0), Err(InvalidTxnState)]),
    ];
    for (ended, expected) in table {
        let requests = [(abort(V2), -1), (abort(V2), 0), (commit(V2), -1), (commit(V2), 0)];
        for ((operation, offset), expected) in requests.into_iter().zip(expected) {
            let mut driver = Driver::at_epoch(5);
            if let Some(end) = ended.clone() {
                driver.call(producer(0, 5), add(&[0], V2)).unwrap();
                driver.call(producer(0, 5), end).unwrap();
            }
            let epoch = driver.state().producer.epoch.0;
            let response = driver.call(producer(0, epoch + offset), operation.clone());
            assert_eq!(
                response,
                expected.map(|bump| producer(0, epoch + bump)),
                "{ended:?} {operation:?} {offset}"
            );
        }
    }
}

#[test]
fn a_late_request_cannot_reach_the_next_transaction() {
    let mut driver = Driver::new();
    let first = driver.begin(V2);
    let second = driver.call(first, commit(V2)).unwrap();
    driver.call(second, add(&[1], V2)).unwrap();
    for operation in [commit(V2), abort(V2), add(&[0], V2), INIT] {
        assert_eq!(driver.call(first, operation), Err(ProducerFenced));
    }
    assert_eq!(driver.state().state, State::Ongoing);
}

#[test]
fn a_transaction_is_aborted_at_its_timeout_and_its_producer_can_recover() {
    for recovery in [INIT, abort(V2)] {
        let mut driver = Driver::new();
        let producer = driver.begin(V0);
        driver.at.wall_ms -= 3_600_000;
        driver.advance(9_999);
        driver.call(producer, add(&[1], V0)).unwrap();
        driver.advance(1);
        let markers = driver.settle();
        assert_eq!(
            (markers[0].producer, markers[0].is_commit, markers[0].version),
            (next(producer), false, V2)
        );
        assert_eq!(driver.call(producer, commit(V2)), Err(ProducerFenced));
        assert_eq!(driver.call(producer, recovery), Ok(next(producer)));
    }
}

#[test]
fn a_commit_at_the_last_epoch_moves_to_a_new_producer_id() {
    let mut driver = Driver::at_epoch(i16::MAX - 1);
    let last = driver.call(producer(0, i16::MAX - 1), add(&[0], V2)).unwrap();
    let token = driver.send(last, commit(V2));
    assert_eq!(driver.settle()[0].producer, producer(0, i16::MAX));
    let rotated = driver.state().producer;
    assert_eq!((rotated.epoch.0, &driver.responses[&token]), (0, &Ok(Reply::Producer(rotated))));
    assert_eq!(driver.call(last, commit(V2)), Ok(rotated));
}

#[test]
fn no_client_receives_or_uses_the_fencing_epoch() {
    let last = producer(0, i16::MAX - 1);
    for (sender, recovery) in [(last, INIT), (last, abort(V2)), (NEW, INIT)] {
        let mut driver = Driver::at_epoch(last.epoch.0);
        driver.call(last, add(&[0], V2)).unwrap();
        driver.advance(10_000);
        driver.settle();
        assert_eq!(driver.call(next(last), add(&[0], V2)), Err(ProducerFenced));
        let rotated = driver.call(sender, recovery).unwrap();
        assert!(rotated.id != last.id && rotated.epoch.0 == 0, "{rotated:?}");
        assert_eq!(driver.call(rotated, add(&[0], V2)), Ok(rotated));
    }
}

#[test]
fn an_unused_id_expires_and_can_be_initialized_again() {
    let mut driver = Driver::new();
    let old = driver.call(NEW, INIT).unwrap();
    driver.advance(604_800_000 - 3_600_000);
    assert_eq!(driver.state().producer, old);
    driver.advance(3_600_000);
    assert_eq!(driver.call(old, add(&[0], V2)), Err(InvalidProducerIdMapping));
    assert_eq!((&driver.log.last().unwrap().1, driver.quota.used_bytes(Use::Transactions)), (&None, 0));
    assert_ne!(driver.call(old, INIT).unwrap().id, old.id);
}

#[test]
fn ids_that_were_loaded_beyond_the_memory_limit_have_bounded_room_for_transactions() {
    let mut driver = Driver::new();
    let producer = driver.call(NEW, INIT).unwrap();
    (0..50).for_each(|index| _ = driver.send_as(&format!("other-{index}"), NEW, INIT));
    driver.settle();
    driver.quota = only_minimum(4_096).into();
    for _ in 0..2 {
        driver.fail_over(driver.log.len());
        driver.replicate();
    }
    driver.call(producer, add(&[0, 1], V2)).unwrap();
    assert_eq!(
        driver.call(producer, add(&Vec::from_iter(0..1_000), V2)),
        Err(ErrorCode::CoordinatorNotAvailable)
    );
    assert_eq!(driver.call(producer, commit(V2)), Ok(next(producer)));
}

#[test]
fn new_ids_are_refused_at_the_memory_limit_while_existing_ones_work() {
    let mut driver = Driver::with_memory(4_096);
    let producer = driver.call(NEW, INIT).unwrap();
    (0..20).for_each(|index| _ = driver.send_as(&format!("other-{index}"), NEW, INIT));
    driver.settle();
    let refused =
        driver.responses.values().filter(|it| **it == Err(ErrorCode::CoordinatorNotAvailable)).count();
    assert!(refused > 0 && driver.quota.refusals(Use::Transactions) == refused as u64);
    driver.call(producer, add(&[0, 1], V2)).unwrap();
    assert_eq!(
        driver.call(producer, add(&Vec::from_iter(0..1_000), V2)),
        Err(ErrorCode::CoordinatorNotAvailable)
    );
    assert_eq!(driver.call(producer, commit(V2)), Ok(next(producer)));
    let quota = driver.quota.clone();
    drop(driver);
    assert_eq!(quota.used_bytes(Use::Transactions), 0);
}

#[test]
fn a_listing_applies_every_filter() {
    let mut driver = Driver::new();
    let id = driver.begin(V2).id;
    let states = |names: &[&str]| ListFilter {
        states: names.iter().map(ToString::to_string).collect(),
        ..Default::default()
    };
    let cases = [
        (states(&["Ongoing", "Empty"]), true),
        (states(&["Unknown"]), false),
        (ListFilter { producer_ids: [id].into(), ..Default::default() }, true),
        (ListFilter { producer_ids: [id.next()].into(), ..Default::default() }, false),
        (ListFilter { started_before_ms: Some(driver.at.wall_ms + 1), ..Default::default() }, true),
        (ListFilter { started_before_ms: Some(driver.at.wall_ms), ..Default::default() }, false),
    ];
    for (filter, expected) in cases {
        assert_eq!(filter.matches(driver.state()), expected, "{filter:?}");
    }
    assert_eq!(states(&["Dead", "Unknown"]).unknown_states().collect::<Vec<_>>(), ["Unknown"]);
}
