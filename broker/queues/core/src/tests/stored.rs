use super::*;
use ottla_coordinator_core::Presence;
use ottla_types::Timestamps;

fn snapshot() -> Snapshot {
    let ranges = vec![
        (5..6, RecordState::Available { count: 2, at_ms: 9, interruptions: 0 }),
        (6..7, RecordState::Archiving { count: 5, cause: Cause::Expired }),
        (7..9, RecordState::Finished),
    ];
    let schedule = Some(SchedulePosition { first_offset: 5, cursor: (8, 7), waiting: 1 });
    Snapshot {
        version: Version { created_ms: 3, number: 4 },
        state: Update { leader_epoch: LeaderEpoch(1), ranges, schedule, dead: 6, ..Update::starting_at(5) },
    }
}

/// A change of these records or calls needs a new level of `share.version`.
#[test]
fn the_formats_of_share_version_2_are_unchanged() {
    let (Snapshot { version, state }, mut lines) = (snapshot(), Vec::new());
    for record in [Record::Snapshot(key(), Some(snapshot())), Record::Update(key(), 3, Some(state.clone()))] {
        let (key, value) = record.encode(10);
        assert_eq!(Record::decode(&key, value.as_deref()), Ok(record));
        lines.push(format!("{key:x} {:x}", value.unwrap()));
    }
    let reset = reset(Some(3), None);
    let calls = [
        Operation::Read,
        Operation::Load(LeaderEpoch(1)),
        Operation::Write(version, state),
        Operation::Confirm(version),
        reset,
    ];
    lines.push(serde_json::to_string(&(key(), calls, snapshot())).unwrap());
    assert_eq!(lines, include_str!("share-version-2.txt").lines().collect::<Vec<_>>());
}

#[test]
fn the_formats_of_share_version_3_are_unchanged() {
    let state = Update {
        ranges: vec![
            (5..6, RecordState::Available { count: 0, at_ms: 0, interruptions: 2 }),
            (6..7, RecordState::Archiving { count: 1, cause: Cause::Removed }),
        ],
        removed: vec![Removed { offsets: 1..5, jobs: 3 }],
        origin: Some(Origin { start_offset: 1, log_end_offset: 2 }),
        ..Update::starting_at(5)
    };
    let json = serde_json::to_string(&state).unwrap();
    let record = Record::Update(key(), 3, Some(state));
    let (key, value) = record.encode(10);
    assert_eq!(Record::decode(&key, value.as_deref()), Ok(record));
    assert_eq!(format!("{:x}\n{json}\n", value.unwrap()), include_str!("share-version-3.txt"));
}

#[test]
fn the_formats_of_share_version_4_are_unchanged() {
    let id = key().id;
    let letter = Some(LetterRef { id, shift: -2, at_ms: 9 });
    let jobs = vec![ReturnedJob { offset: 3, letter_offset: 1, key_hash: Some(8), has_copy: true }];
    let details = Details {
        backlog: Backlog::Reopened(4),
        receipts: vec![Receipt { from: id, at_ms: 9, is_taken: true }],
        has_returned: true,
        transfers: vec![Transfer { from: id, to: id, at_ms: 9, jobs }],
        last_transfer_ms: 9,
        in_use: vec![(id, 1)],
    };
    let note = Note { letter, reason: Some("é".into()), has_own_time: true, is_withdrawn: true };
    let state = Update {
        filtered: 6,
        notes: vec![(3..4, note)],
        details: Some(details.into()),
        ..Update::starting_at(5)
    };
    let letters = ShareKey::of_letters("g", id);
    let subscription = Operation::Reset { created_ms: None, start_offset: Some(5), is_subscription: true };
    let json = serde_json::to_string(&(&letters, Operation::Peek, subscription, &state)).unwrap();
    let record = Record::Update(letters, 3, Some(state));
    let (key, value) = record.encode(10);
    assert_eq!(Record::decode(&key, value.as_deref()), Ok(record));
    assert_eq!(format!("{key:x} {:x}\n{json}\n", value.unwrap()), include_str!("share-version-4.txt"));
}

#[test]
fn the_format_of_a_lease_is_unchanged() {
    let leased = RecordState::Leased { count: 2, until_ms: 9 };
    assert_eq!(serde_json::to_string(&leased).unwrap(), r#"{"Leased":{"count":2,"until_ms":9}}"#);
    let record =
        Record::Update(key(), 3, Some(Update { ranges: vec![(5..7, leased)], ..Update::starting_at(5) }));
    let (key, value) = record.encode(10);
    assert_eq!(Record::decode(&key, value.as_deref()), Ok(record));
    assert_eq!(
        format!("{:x}", value.unwrap()),
        "000000000000ffffffff00000000000000050200000000000000050000000000000006010002016408000000000000000900"
    );
}

#[test]
fn the_origin_outlasts_the_updates_that_omit_it_but_not_a_reset() {
    let mut world = World::new(config());
    (0..13).for_each(|_| world.write());
    let mut coordinator = Coordinator::load(&world.coordinator.log, world.coordinator.log.len());
    assert!(coordinator.call(Operation::Read).unwrap().unwrap().state.origin.is_some());
    coordinator.call(reset(Some(world.version.created_ms), Some(0))).unwrap();
    assert_eq!(coordinator.call(Operation::Read).unwrap().unwrap().state.origin, None);
}

#[test]
fn compaction_leaves_nothing_of_a_deleted_share_partition() {
    let mut world = World::new(config());
    (0..13).for_each(|_| world.write());
    let mut coordinator = Coordinator::load(&world.coordinator.log, world.coordinator.log.len());
    coordinator.shard.delete_obsolete(|_| Presence::Deleted, None, Timestamps { now_ms: 1, wall_ms: 1 });
    assert_eq!(coordinator.call(Operation::Read), Ok(None));
    assert!(
        Coordinator::load(&coordinator.log, coordinator.log.len())
            .log
            .iter()
            .all(|(_, value)| value.is_none())
    );
}

#[test]
fn the_state_of_an_unknown_partition_is_kept_during_a_pause_and_for_the_retention() {
    let mut world = World::new(config());
    world.write();
    let coordinator = &mut world.coordinator;
    let before = coordinator.call(Operation::Read);
    assert!(matches!(before, Ok(Some(_))));
    let mut scan = |retention_ms, now_ms| {
        let now = Timestamps { now_ms, wall_ms: 1 };
        coordinator.shard.delete_obsolete(|_| Presence::Unknown, retention_ms, now);
        coordinator.call(Operation::Read)
    };
    for (retention_ms, now_ms) in [(None, 0), (None, 500), (Some(100), 1_000), (Some(100), 1_099)] {
        assert_eq!(scan(retention_ms, now_ms), before);
    }
    assert_eq!(scan(Some(100), 1_100), Ok(None));
}

#[test]
fn a_write_whose_append_failed_succeeds_when_it_is_repeated() {
    let mut world = World::new(config());
    let (write, shard) = (world.begin_write(), &mut world.coordinator.shard);
    shard.handle((), &key(), write.clone(), 1);
    shard.append_failed(0);
    shard.handle((), &key(), write.clone(), 1);
    assert_eq!(
        shard.drain_responses().filter(|it| it.1 == Err(ErrorCode::CoordinatorNotAvailable)).count(),
        2
    );
    let batch = shard.next_batch(shard.poll_timeout()).unwrap();
    shard.appended(batch.sequence);
    shard.committed(batch.sequence);
    assert_eq!((batch.records.len(), world.coordinator.call(write)), (1, Ok(None)));
}
