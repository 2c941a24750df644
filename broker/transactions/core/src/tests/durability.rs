//! Waiting, failed appends and changes of the coordinator.

use super::*;

#[test]
fn neither_the_response_nor_the_markers_precede_the_high_watermark() {
    let mut driver = Driver::new();
    let producer = driver.begin(V2);
    let token = driver.send(producer, commit(V2));
    driver.append();
    assert!(driver.responses.is_empty() && driver.markers.is_empty());
    driver.replicate();
    assert!(driver.responses[&token].is_ok());
    assert_eq!(driver.markers[0].1.partitions, [partition(0)]);
}

#[test]
fn a_verification_waits_only_for_the_records_of_its_own_id() {
    let mut driver = Driver::new();
    let producer = driver.begin(V0);
    let verify = Operation::Verify { partitions: vec![partition(0)] };
    driver.send_as("other", NEW, INIT);
    let immediate = driver.send(producer, verify.clone());
    driver.send(producer, add(&[1], V0));
    driver.send(producer, verify);
    assert_eq!(driver.responses.keys().collect::<Vec<_>>(), [&immediate]);
}

#[test]
fn the_next_transaction_waits_for_the_markers_and_shares_an_append_with_the_completion() {
    let mut driver = Driver::new();
    let producer = driver.begin(V2);
    driver.send(producer, commit(V2));
    driver.append();
    driver.replicate();
    let token = driver.send(driver.state().producer, add(&[1], V2));
    driver.send_as("other", NEW, INIT);
    driver.write_markers();
    assert_eq!(driver.shard.next_batch(driver.at.now_ms).unwrap().records.len(), 3);
    driver.settle();
    assert!(driver.responses[&token].is_ok());
}

#[test]
fn a_completion_is_appended_shortly_afterwards_if_nothing_else_is() {
    let mut driver = Driver::new();
    let producer = driver.begin(V2);
    driver.call(producer, commit(V2)).unwrap();
    assert_eq!(driver.shard.next_batch(driver.at.now_ms), None);
    let due_ms = driver.shard.poll_timeout();
    assert!((100..110).contains(&(due_ms - driver.at.now_ms)));
    assert!(driver.shard.next_batch(due_ms).is_some());
}

#[test]
fn waiting_for_markers_is_bounded_and_ends_once_they_are_stalled() {
    let mut driver = Driver::new();
    let producer = driver.begin(V0);
    driver.send(producer, commit(V0));
    driver.append();
    driver.replicate();
    let parked = driver.send(producer, add(&[0], V0));
    driver.advance(99);
    assert!(!driver.responses.contains_key(&parked));
    driver.advance(1);
    assert_eq!(driver.responses[&parked], Err(ErrorCode::ConcurrentTransactions));
    driver.advance(900);
    let refused = driver.send(producer, add(&[0], V0));
    assert_eq!(driver.responses[&refused], Err(ErrorCode::ConcurrentTransactions));
    assert_eq!(driver.shard.stats(driver.at.now_ms).unwrap().stalled, 1);
}

#[test]
fn retries_without_replication_do_not_use_up_epochs() {
    for fail in [Driver::fail_append, Driver::append] {
        let mut driver = Driver::at_epoch(0);
        for _ in 0..100 {
            let token = driver.send(NEW, INIT);
            fail(&mut driver);
            driver.advance(5_000);
            assert!(
                driver.responses[&token].as_ref().is_err_and(|error| *error != ErrorCode::ProducerFenced)
            );
        }
        driver.replicate();
        assert!(driver.call(NEW, INIT).unwrap().epoch.0 <= 2);
    }
}

#[test]
fn a_failed_append_reverts_decisions_but_keeps_completions() {
    let mut driver = Driver::new();
    let producer = driver.begin(V2);
    let next = driver.call(producer, commit(V2)).unwrap();
    let token = driver.send(next, add(&[1], V2));
    driver.fail_append();
    assert_eq!(driver.responses[&token], Err(ErrorCode::CoordinatorNotAvailable));
    assert_eq!(driver.state().state, State::CompleteCommit);
    driver.advance(250);
    driver.settle();
    driver.fail_over(driver.log.len());
    assert_eq!(driver.state().state, State::CompleteCommit);
}

#[test]
fn an_abort_that_could_not_be_written_is_retried() {
    let mut driver = Driver::new();
    driver.begin(V2);
    driver.advance(10_000);
    driver.fail_append();
    assert_eq!((driver.state().state, driver.shard.poll_timeout()), (State::Ongoing, driver.at.now_ms + 250));
    driver.advance(250);
    assert_eq!(driver.settle().len(), 1);
}

#[test]
fn a_new_coordinator_sends_the_markers_again_once_its_log_is_committed() {
    let mut driver = Driver::new();
    let producer = driver.begin(V2);
    driver.send(producer, commit(V2));
    let first = driver.settle().remove(0);
    driver.fail_over(driver.log.len());
    assert!(driver.markers.is_empty());
    assert_eq!(driver.settle(), [Marker { coordinator_epoch: first.coordinator_epoch + 1, ..first }]);
}

#[test]
fn a_new_coordinator_allows_the_remaining_time_but_no_more_than_the_timeout() {
    for (clock_offset_ms, remaining_ms) in [(0, 6_000), (-3_600_000, 10_000), (3_600_000, 0)] {
        let mut driver = Driver::new();
        driver.begin(V2);
        driver.advance(4_000);
        driver.at.wall_ms += clock_offset_ms;
        driver.fail_over(driver.log.len());
        assert_eq!(driver.shard.poll_timeout(), driver.at.now_ms + remaining_ms);
    }
}

#[test]
fn a_shard_answers_nothing_before_it_is_loaded() {
    let mut driver = Driver::new();
    driver.shard = Shard::new(Config::default(), driver.epoch, driver.quota.clone());
    let token = driver.send(NEW, INIT);
    assert_eq!(driver.responses[&token], Err(ErrorCode::CoordinatorLoadInProgress));
    assert_eq!(driver.shard.describe(ID), Err(ErrorCode::CoordinatorLoadInProgress));
}

#[test]
fn the_first_initialization_or_abort_after_a_recovery_replaces_the_producer_id() {
    for (sender, first) in [(NEW, INIT), (producer(0, 5), abort(V2))] {
        let mut driver = Driver::at_epoch(5);
        driver.epoch = ottla_metadata::recovery::Generation(1).first_leader_epoch();
        let mut after_failover = |producer, operation| {
            driver.fail_over(driver.log.len());
            driver.replicate();
            driver.write_markers();
            driver.call(producer, operation).unwrap();
            driver.state().producer
        };
        let replaced = after_failover(sender, first);
        assert!(replaced.id.0 > 0 && replaced.epoch.0 == 0, "{replaced:?}");
        assert_eq!(after_failover(NEW, INIT), producer(replaced.id.0, 1));
    }
}
