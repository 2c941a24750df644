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
    let ranges =
        vec![(250..251, RecordState::Available { count: 1, at_ms: 0 }), (251..500, RecordState::Finished)];
    assert_eq!((update.start_offset, update.ranges), (250, ranges));
}

#[test]
fn a_fetch_does_not_search_the_records_that_others_hold() {
    let mut world = World::with_records(Config { max_locks: 10_000, ..config() }, 101, 100);
    (0..10_000).for_each(|at| assert_eq!(world.fetch(&(at % 100).to_string(), 1), [(at..at + 1, 1)]));
    assert_eq!((world.fetch("a", 1), world.log.lookups), (Vec::new(), 10_000));
}

#[test]
fn a_lock_limit_below_the_poll_size_is_divided_among_the_members() {
    let World { mut leader, mut log, now, .. } =
        World::with_records(Config { max_locks: 100, ..config() }, 1, 500);
    let limits = Limits { members: 4, is_exact: false, ..LIMITS };
    assert_eq!(
        ["a", "b", "c", "d"].map(|member| leader.acquire(&member.into(), limits, &mut log, now).records),
        [25; 4]
    );
}

#[test]
fn a_record_that_crashes_its_consumers_is_given_up_alone() {
    let mut world = World::with_records(config(), 1, 64);
    while let [(offsets, _)] = &world.fetch("a", 500)[..] {
        if offsets.contains(&20) {
            world.leader.release_member("a", true, world.now);
        } else {
            world.ack("a", offsets.clone(), &[ACCEPT]).unwrap();
        }
    }
    assert_eq!((world.leader.counters.accepted, world.leader.counters.given_up), (63, [0, 1, 0]));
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
    assert_eq!((world.fetch("a", 10), world.leader.counters.given_up), (vec![(2..3, 1)], [0, 0, 4]));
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
