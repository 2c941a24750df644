use super::*;

#[test]
fn one_slow_record_does_not_stop_its_partition() {
    let mut world = World::with_records(config(), 40, 500);
    assert_eq!(world.fetch("slow", 1), [(0..1, 1)]);
    while let [(offsets, 1)] = &world.fetch("fast", 500)[..] {
        world.ack("fast", offsets.clone(), &[ACCEPT]).unwrap();
        world.ack("slow", 0..1, &[RENEW]).unwrap();
        world.wait(20_000);
    }
    assert_eq!(world.leader.take_update(LeaderEpoch(0)).ranges, [(1..20_000, RecordState::Finished)]);
}

#[test]
fn one_differing_acknowledgement_is_stored_as_one_more_range() {
    let mut world = World::with_records(config(), 1, 500);
    world.fetch("a", 500);
    (0..500).for_each(|at| world.ack("a", at..at + 1, &[if at == 250 { RELEASE } else { ACCEPT }]).unwrap());
    let update = world.leader.take_update(LeaderEpoch(0));
    let ranges = vec![
        (250..251, RecordState::Available { count: 1, at_ms: 0, interruptions: 0 }),
        (251..500, RecordState::Finished),
    ];
    assert_eq!((update.start_offset, update.ranges), (250, ranges));
}

#[test]
fn a_fetch_does_not_search_the_records_that_others_hold() {
    let mut world = World::with_records(Config { max_locks: 10_000, ..config() }, 101, 100);
    (0..10_000).for_each(|at| assert_eq!(world.fetch(&(at % 100).to_string(), 1), [(at..at + 1, 1)]));
    assert_eq!((world.fetch("a", 1), world.log.lookups), (Vec::new(), 10_000 + 100));
}

#[test]
fn a_lock_limit_below_the_poll_size_is_divided_among_the_members() {
    let World { mut leader, mut log, now, .. } =
        World::with_records(Config { max_locks: 100, ..config() }, 1, 500);
    let limits = Limits { members: 4, hard_max_records: i64::MAX, ..exactly(500) };
    assert_eq!(
        ["a", "b", "c", "d"].map(|member| leader.acquire(&holder(member), limits, &mut log, now).records),
        [25; 4]
    );
}

#[test]
fn a_record_on_which_consumers_crash_or_throw_is_given_up_alone_at_every_limit() {
    for (delivery_limit, end) in
        (2..=10).flat_map(|limit| [(limit, SessionEnd::Failed), (limit, SessionEnd::Closed)])
    {
        let mut world = World::with_records(Config { delivery_limit, ..config() }, 1, 64);
        let mut restarts = 0;
        while let [(offsets, _), ..] = &world.fetch("a", 500)[..] {
            if offsets.contains(&20) {
                restarts += 1;
                world.leader.release_member("a", end, world.now);
            } else {
                world.ack("a", offsets.clone(), &[ACCEPT]).unwrap();
            }
            world.write();
            world.change_leader();
        }
        assert_eq!(restarts, delivery_limit + if end == SessionEnd::Closed { 6 } else { 0 });
        assert_eq!((world.leader.start_offset(), world.leader.counts(0).dead), (64, 1));
    }
}

#[test]
fn an_expired_lock_counts_towards_the_delivery_limit() {
    let mut world = World::with_records(Config { delivery_limit: 2, ..config() }, 1, 1);
    for count in 1..=2 {
        assert_eq!(world.fetch("a", 1), [(0..1, count)]);
        world.wait(30_000);
    }
    assert_eq!((world.leader.start_offset(), world.leader.counts(0).dead), (1, 1));
    assert_eq!(world.ack("a", 0..1, &[RENEW]), Err(ErrorCode::InvalidRecordState));
}

#[test]
fn a_late_acknowledgement_counts_for_each_job_that_no_other_member_has_taken() {
    let mut world = World::with_records(Config { has_job_rules: true, ..config() }, 1, 2);
    world.fetch("slow", 2);
    world.wait(30_000);
    assert_eq!(world.fetch("other", 1), [(0..1, 2)]);
    assert_eq!(world.ack("slow", 0..2, &[ACCEPT]), Err(ErrorCode::InvalidRecordState));
    assert_eq!(world.ack("other", 0..1, &[ACCEPT]), Ok(()));
    assert_eq!((world.leader.start_offset(), world.leader.counts(0).dead), (2, 0));
}

#[test]
fn a_key_keeps_its_order_through_a_retry_and_a_change_of_leader() {
    let mut world = World::new(Config { is_ordered: true, ..config() });
    let keys = [Some(1), Some(1), Some(2), Some(2), Some(2), None, None];
    world.log.append_records(&keys.map(|key| Produced { key, ..Produced::default() }), false);
    assert_eq!(world.fetch("a", 9), [(0..1, 1), (2..3, 1), (5..7, 1)]);
    for (offsets, kind) in [(0..1, RELEASE), (2..3, ACCEPT), (5..7, ACCEPT)] {
        world.ack("a", offsets, &[kind]).unwrap();
    }
    world.write();
    world.change_leader();
    assert_eq!(world.fetch("b", 9), [(0..1, 2), (3..4, 1)]);
    world.ack("b", 0..1, &[ACCEPT]).unwrap();
    world.write();
    assert_eq!(world.fetch("b", 9), [(1..2, 1)]);
}

#[test]
fn a_job_that_succeeds_after_another_member_took_it_is_not_passed_on_again() {
    for accepted_after_ms in [0, 30_000] {
        let mut world = World::with_records(Config { has_job_rules: true, ..config() }, 1, 1);
        world.fetch("a", 1);
        world.wait(30_000);
        assert_eq!(world.fetch("b", 1), [(0..1, 2)]);
        world.wait(accepted_after_ms);
        assert_eq!(world.ack("a", 0..1, &[ACCEPT]), Err(ErrorCode::InvalidRecordState));
        world.wait(30_000);
        assert_eq!([RENEW, RELEASE].map(|kind| world.ack("b", 0..1, &[kind])), [Ok(()); 2]);
        assert_eq!((world.leader.start_offset(), world.leader.counts(0).dead), (1, 0));
    }
}

#[test]
fn a_late_success_counts_however_and_whenever_the_next_holder_leaves() {
    for end in [SessionEnd::Closed, SessionEnd::Failed, SessionEnd::Evicted] {
        for has_left_before in [false, true] {
            let mut world = World::with_records(Config { has_job_rules: true, ..config() }, 1, 2);
            world.fetch("a", 1);
            world.wait(30_000);
            world.fetch("b", 1);
            if has_left_before {
                world.leader.release_member("b", end, world.now);
            }
            assert!(world.ack("a", 0..2, &[ACCEPT]).is_err());
            world.leader.release_member("b", end, world.now);
            assert_eq!(world.fetch("c", 2), [(1..2, 1)]);
        }
    }
}

#[test]
fn a_backlog_is_divided_among_the_idle_members() {
    let mut world = World::with_records(config(), 1, 60);
    world.follow_log();
    for idle_members in (0..6).rev() {
        assert_eq!(world.acquire(&holder("a"), Limits { idle_members, ..exactly(500) }).records, 10);
    }
}

#[test]
fn a_long_run_of_one_key_holds_up_no_other_key() {
    let mut world = World::new(Config { is_ordered: true, ..config() });
    for (key, count) in [(1, 20_000), (2, 2)] {
        world.log.append_records(&vec![Produced { key: Some(key), ..Produced::default() }; count], false);
    }
    assert_eq!([world.fetch("a", 1), world.fetch("b", 9)], [[(0..1, 1)], [(20_000..20_001, 1)]]);
    world.ack("a", 0..1, &[REJECT]).unwrap();
    assert_eq!(world.fetch("a", 9), []);
    world.write();
    assert_eq!(world.fetch("a", 9), [(1..2, 1)]);
}

#[test]
fn jobs_become_due_and_expire_without_a_fetch() {
    let mut world = World::new(Config { ttl_ms: Some(1_000), ..config() });
    world.log.append(&[800, 0, 160, 9_600], false);
    for (wait_ms, expected) in [(900, (3, Some(900), 0)), (200, (2, Some(940), 1)), (900, (0, Some(0), 3))] {
        world.wait(wait_ms);
        world.survey();
        let jobs = world.leader.due_jobs(world.now.wall_ms);
        assert_eq!((jobs.due, jobs.oldest_age_ms, world.leader.counts(0).dead), expected);
    }
}

#[test]
fn the_retry_delay_doubles_up_to_its_maximum_across_leaders() {
    let mut world =
        World::with_records(Config { backoff_ms: 1_000, max_backoff_ms: 3_000, ..config() }, 1, 1);
    world.fetch("a", 1);
    for (count, delay) in (2..).zip([1_000, 2_000, 3_000, 3_000]) {
        world.ack("a", 0..1, &[RELEASE]).unwrap();
        world.write();
        world.change_leader();
        world.wait(delay);
        assert_eq!(world.fetch("a", 1), []);
        world.wait(delay / 32);
        assert_eq!(world.fetch("a", 1), [(0..1, count)]);
    }
}

#[test]
fn a_delayed_record_expires_after_its_delay() {
    let mut world = World::new(Config { ttl_ms: Some(100), ..config() });
    world.log.append(&[0, 0, 1_000, 0, 500], false);
    world.wait(1_050);
    assert_eq!((world.fetch("a", 10), world.leader.counters.given_up), (vec![(2..3, 1)], [0, 0, 4, 0]));
}

#[test]
fn offsets_that_the_log_has_lost_are_delivered_with_their_new_records() {
    let mut world = World::with_records(config(), 2, 10);
    world.fetch("a", 20);
    world.ack("a", 1..20, &[ACCEPT]).unwrap();
    world.write();
    world.log.end = 10;
    world.change_leader();
    world.write();
    world.log.end = 20;
    world.change_leader();
    assert_eq!(world.fetch("a", 20), [(0..1, 1), (10..20, 1)]);
}

#[test]
fn durations_are_those_of_java() {
    let parse = |text| OffsetReset::parse(&format!("by_duration:{text}"));
    assert_eq!(parse("P1DT2H3M4.5S"), Some(OffsetReset::ByDuration { ms: 93_784_500 }));
    assert_eq!(["", "P", "PT", "1H", "PT-1H", "P1H", "PT1S1H", "PTinfS"].map(parse), [None; 8]);
}

#[test]
fn a_clock_that_is_set_back_neither_postpones_retries_nor_hastens_new_records() {
    let mut world = World::new(Config { backoff_ms: 10, ..config() });
    world.log.append(&[0, 900_000], false);
    world.wait(500_000);
    world.fetch("a", 2);
    world.ack("a", 0..1, &[RELEASE]).unwrap();
    world.now.wall_ms = 0;
    world.log.append(&[100], false);
    for expected in [(0..1, 2), (2..3, 1)] {
        world.leader.limit_retries(world.now);
        world.wait(50);
        assert_eq!(world.fetch("a", 2), [expected]);
    }
}
