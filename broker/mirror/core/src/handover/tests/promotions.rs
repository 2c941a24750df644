use super::*;

#[derive(Debug, Clone, Copy)]
enum Outcome {
    Proceeds,
    Warns(&'static str),
    Waits(&'static str),
    Refuses(&'static str),
}

#[track_caller]
fn assert_outcome(plan: &Plan, outcome: Outcome) {
    let report = &plan.report;
    let proceeds = report.blockers.is_empty() && report.waiting_for.is_none();
    match outcome {
        Outcome::Proceeds => assert!(proceeds && report.warnings.is_empty(), "{report:?}"),
        Outcome::Warns(text) => {
            assert!(proceeds, "{report:?}");
            assert_mentions(&report.warnings, text);
        }
        Outcome::Waits(text) => {
            assert_eq!((&report.blockers, &report.source_task), (&vec![], &None));
            assert_eq!(plan.change.as_ref().and_then(|change| change.transition.as_ref()), None);
            assert_mentions(report.waiting_for.as_slice(), text);
        }
        Outcome::Refuses(text) => assert_mentions(&report.blockers, text),
    }
}

fn opposite(is_paused: bool, unselected: &[&str]) -> Opposite {
    Opposite::Found {
        name: "back".into(),
        is_paused,
        unselected: names(unselected),
        copied_retention: Vec::new(),
    }
}

fn switchable(history: History) -> World {
    let mut world = World::new(history);
    world.source().opposite = opposite(false, &[]);
    world
}

fn reader(is_queue: bool, active_in: &[&str], position: Offset) -> Reader {
    let positions = [(TopicPartition::new("t", 0), position)].into();
    Reader { id: "g".into(), is_queue, active_in: names(active_in), positions }
}

/// The copy of `t` begins at offset 2, and a reader is at offset 1.
fn behind_the_copy(world: &mut World, is_queue: bool) {
    world.source().copy_starts.insert(TopicPartition::new("t", 0), 2);
    world.source().readers.push(reader(is_queue, &[], 1));
}

#[test]
fn a_switch_refuses_what_a_move_may_leave_behind() {
    use Outcome::{Proceeds, Refuses, Waits, Warns};
    type Row = (fn(&mut World), Outcome, Outcome);
    // A change, and then the outcomes of a move without a fence and of a switch.
    let table: [Row; 15] = [
        (|_| {}, Proceeds, Proceeds),
        (World::lose_source, Warns("were not checked"), Waits("connection refused")),
        (|world| world.fail(FailureCause::Diverged), Refuses("cannot drain"), Refuses("cannot drain")),
        (|world| world.unmirrored = Some(vec!["x".into()]), Warns("not mirrored"), Warns("not mirrored")),
        (
            |world| world.source().readers.push(reader(false, &["t"], 4)),
            Warns("have members"),
            Refuses("have members"),
        ),
        (
            |world| world.source().readers.push(reader(true, &["t"], 4)),
            Warns("have members"),
            Refuses("share groups"),
        ),
        (|world| world.source().readers.push(reader(false, &["u"], 4)), Proceeds, Proceeds),
        (
            |world| world.source().readers.push(reader(true, &[], -1)),
            Warns("no start offset"),
            Warns("no start offset"),
        ),
        (
            |world| world.source().local_readers.push(reader(false, &[], 3)),
            Warns("further here"),
            Warns("further here"),
        ),
        (|world| world.source().readers_error = Some("denied".into()), Warns("denied"), Refuses("denied")),
        (|world| behind_the_copy(world, false), Warns("has not read"), Warns("has not read")),
        (|world| behind_the_copy(world, true), Refuses("unfinished records"), Refuses("unfinished records")),
        (|world| world.source().delay = Some("t-0 is behind".into()), Proceeds, Waits("t-0 is behind")),
        (|world| world.source().opposite = opposite(true, &[]), Proceeds, Refuses("is paused")),
        (|world| world.source().opposite = opposite(false, &["t"]), Proceeds, Refuses("do not select t")),
    ];
    for (change, of_move, of_switch) in table {
        let mut world = switchable(History::Mirroring);
        change(&mut world);
        assert_outcome(&world.plan(&run(Intent::Move)), of_move);
        assert_outcome(&world.plan(&run(Intent::Switch)), of_switch);
    }
}

#[test]
fn a_move_does_not_drain_while_a_queue_may_need_older_records() {
    let mut world = World::new(History::Mirroring);
    world.unknown_starts.insert(TopicPartition::new("t", 0));
    assert_outcome(&world.plan(&run(Intent::Move)), Outcome::Proceeds);
    world.source().readers.push(reader(true, &[], 4));
    assert_outcome(&world.plan(&run(Intent::Move)), Outcome::Waits("a queue may need older records"));
    world.partition().missing_offsets = 2;
    world.lose_source();
    assert_outcome(&world.plan(&run(Intent::Move)), Outcome::Refuses("a queue may need them"));
}

#[test]
fn a_stopped_topic_is_promoted_only_on_request_and_then_gives_up_no_cluster() {
    let world = switchable(History::Stopped(StopReason::Drill));
    let accepting = |intent| HandoverRequest { accept_stopped: true, ..run(intent) };
    assert_outcome(&world.plan(&run(Intent::Move)), Outcome::Refuses("--accept-stopped"));
    assert_outcome(&world.plan(&accepting(Intent::Switch)), Outcome::Refuses("as in a failback"));
    assert_eq!(world.plan(&accepting(Intent::Move)).change.unwrap().stop_reasons, [(T, StopReason::Kept)]);
}

#[test]
fn a_switch_creates_the_opposite_mirror_then_fences_then_drains_and_then_reverses() {
    let mut world = World::new(History::Mirroring);
    world.source().opposite = Opposite::Missing;
    let mut request = run(Intent::Switch);
    let plan = world.plan(&request);
    assert!(matches!((plan.report.source_task, plan.change), (Some(SourceTask::CreateMirror { .. }), None)));

    let plan = switchable(History::Mirroring).plan(&request);
    assert_eq!(plan.report.source_task, Some(SourceTask::Fence { topics: vec!["t".into()] }));
    let stored = plan.change.unwrap();
    assert_eq!((stored.handover.may_be_fenced, stored.transition), (true, None));

    request.fenced = names(&["t"]);
    let plan = switchable(History::Mirroring).plan(&request);
    assert_eq!(plan.change.unwrap().transition, Some(Transition::Promote { quiet_period_ms: 0 }));

    let mut world = switchable(History::Promoted);
    assert!(matches!(world.plan(&request).report.source_task, Some(SourceTask::Reverse { .. })));
    world.source().mirrored_back = names(&["t"]);
    request.has_released_source = true;
    assert_eq!(world.plan(&request).change.unwrap().transition, Some(Transition::Reversed));
}

#[test]
fn a_switch_discards_no_late_record_and_a_fence_spares_the_cluster_in_use() {
    let mut world = switchable(History::Promoted);
    world.partition().source_end_offset = Some(5);
    assert_outcome(&world.plan(&run(Intent::Move)), Outcome::Warns("has received records in t"));
    assert_outcome(&world.plan(&run(Intent::Switch)), Outcome::Refuses("has received records in t"));

    let mut world = World::new(History::Promoted);
    world.source().taken_over = names(&["t"]);
    let fencing = HandoverRequest { fence_source: true, ..run(Intent::Move) };
    assert_outcome(&world.plan(&fencing), Outcome::Refuses("has taken over topic t"));
}

#[test]
fn a_topic_that_the_source_has_deleted_holds_up_no_other() {
    let mut world = World::new(History::Mirroring);
    world.fail(FailureCause::TopicDeleted);
    let plan = world.plan_for(&["t", "u"], &run(Intent::Move));
    assert_outcome(&plan, Outcome::Warns("so not promoted: t"));
    assert_eq!(plan.change.unwrap().topics, [U]);
}

#[test]
fn a_dry_run_changes_nothing() {
    let world = switchable(History::Mirroring);
    for intent in Intent::ALL {
        let plan = world.plan(&HandoverRequest { mode: HandoverMode::Check, ..run(intent) });
        assert_eq!((plan.change, plan.report.source_task), (None, None), "{intent:?}");
    }
}

#[test]
fn a_cancellation_remembers_the_fence_until_a_caller_has_lifted_it() {
    let mut world = World::new(History::Draining);
    world.store(fenced_move(Step::Drain));
    let unfence = Some(SourceTask::Unfence { topics: vec!["t".into()] });
    for (fence_source, has_released_source, step, task) in [
        (false, false, Step::Unfence, None),
        (true, false, Step::Unfence, unfence),
        (true, true, Step::Cancelled, None),
    ] {
        let request =
            HandoverRequest { mode: HandoverMode::Cancel, fence_source, has_released_source, ..run(None) };
        let plan = world.plan(&request);
        assert_eq!((plan.change.unwrap().handover.step, plan.report.source_task), (step, task));
    }
    assert_eq!(current_step(&fenced_move(Step::Drain), &World::new(History::Paused).image), Step::Unfence);
}

#[test]
fn the_fence_of_a_promoted_topic_is_never_lifted() {
    let mut world = World::new(History::Promoted);
    world.store(Handover { topics: names(&["t", "u"]), ..fenced_move(Step::Drain) });
    let plan = world.plan(&HandoverRequest { mode: HandoverMode::Cancel, fence_source: true, ..run(None) });
    assert_eq!(plan.report.source_task, Some(SourceTask::Unfence { topics: vec!["u".into()] }));
    assert_mentions(&plan.report.warnings, "already promoted: t");
}

#[test]
fn a_caller_does_not_begin_again_what_another_has_cancelled() {
    let mut world = World::new(History::Mirroring);
    world.store(fenced_move(Step::Unfence));
    let resuming = HandoverRequest { has_begun: true, ..run(Intent::Move) };
    assert_outcome(&world.plan(&resuming), Outcome::Refuses("was cancelled"));
}
