use super::*;
use StopReason::{Drill, Failover, Kept, PresumedDrill};

#[derive(Debug, Clone, Copy)]
enum Source {
    Serving,
    Impaired,
    Lost,
}

/// The reason that a stop stores for `t`, or the error if it is refused.
fn stored_reason(world: &World, intent: Option<Intent>) -> Result<Option<StopReason>, ()> {
    let plan = world.plan(&run(intent));
    if !plan.report.blockers.is_empty() {
        return Err(());
    }
    Ok(plan.change.map(|change| {
        assert_eq!((change.transition, change.topics), (Some(Transition::Stop), vec![T]));
        change.stop_reasons[0].1
    }))
}

#[test]
fn a_stop_gives_up_a_cluster_only_on_clear_evidence_or_request() {
    use History::{Draining, Mirroring, Paused, Promoted, Stopped};
    use Source::{Impaired, Lost, Serving};
    // The reasons for a stop without an intent, for a drill, and for a failover.
    let table = [
        (Mirroring, Serving, [Ok(Some(PresumedDrill)), Ok(Some(Drill)), Ok(Some(Failover))]),
        (Mirroring, Impaired, [Ok(Some(Kept)), Err(()), Ok(Some(Failover))]),
        (Mirroring, Lost, [Ok(Some(Failover)), Ok(Some(Drill)), Ok(Some(Failover))]),
        (Paused, Serving, [Ok(Some(PresumedDrill)), Ok(Some(Drill)), Ok(Some(Failover))]),
        (Draining, Serving, [Ok(Some(Kept)), Err(()), Ok(Some(Failover))]),
        (Draining, Lost, [Ok(Some(Failover)), Err(()), Ok(Some(Failover))]),
        (Promoted, Serving, [Ok(Some(Kept)), Err(()), Ok(Some(Failover))]),
        (Promoted, Lost, [Ok(Some(Kept)), Err(()), Ok(Some(Failover))]),
        (Stopped(Drill), Serving, [Ok(None), Ok(None), Ok(Some(Failover))]),
        (Stopped(Drill), Lost, [Ok(Some(Kept)), Ok(None), Ok(Some(Failover))]),
        (Stopped(PresumedDrill), Impaired, [Ok(Some(Kept)), Err(()), Ok(Some(Failover))]),
        (Stopped(Failover), Serving, [Ok(None), Err(()), Ok(None)]),
        (Stopped(Kept), Lost, [Ok(None), Err(()), Ok(Some(Failover))]),
    ];
    for (history, source, expected) in table {
        let mut world = World::new(history);
        match source {
            Serving => {}
            Impaired => world.source().unserved = Some("t-0 has no leader".into()),
            Lost => world.lose_source(),
        }
        let intents = [None, Some(Intent::Drill), Some(Intent::Failover)];
        assert_eq!(intents.map(|intent| stored_reason(&world, intent)), expected, "{history:?}, {source:?}");
    }
}

#[test]
fn a_stop_is_no_drill_if_the_source_may_be_fenced_or_the_copy_has_failed() {
    let (mut fenced, mut failed) = (World::new(History::Mirroring), World::new(History::Mirroring));
    fenced.store(fenced_move(Step::Fence));
    failed.fail(FailureCause::Diverged);
    for world in [fenced, failed] {
        assert_eq!(stored_reason(&world, None), Ok(Some(Kept)));
        assert_eq!(stored_reason(&world, Some(Intent::Drill)), Err(()));
    }
}

#[test]
fn a_failover_names_each_loss_that_the_offsets_do_not_show_also_when_it_is_repeated() {
    for (cause, text) in [
        (FailureCause::TopicDeleted, "has deleted the topic"),
        (FailureCause::TopicRecreated, "has recreated the topic"),
        (FailureCause::MissedTombstone, "keys that the source has deleted"),
        (FailureCause::Diverged, "other records than the source"),
    ] {
        let mut world = World::new(History::Mirroring);
        world.fail(cause);
        world.unmirrored = Some(vec!["excluded".into()]);
        let first = world.plan(&run(Intent::Failover)).report.handover;
        assert!(first.unknown_loss["t"].contains(text), "{first:?}");
        assert!(first.unknown_loss["excluded"].contains("never copied"));

        let mut restarted = World::new(History::Stopped(Failover));
        restarted.unmirrored = None;
        restarted.store(first.clone());
        assert_eq!(restarted.plan(&run(Intent::Failover)).report.handover.unknown_loss, first.unknown_loss);
    }
}

#[test]
fn a_failover_names_what_was_not_observed() {
    let mut world = World::new(History::Mirroring);
    world.lose_source();
    world.unmirrored = None;
    world.unknown_starts.insert(TopicPartition::new("t", 0));
    world.partition().missing_offsets = 2;
    let warnings = world.plan(&run(None)).report.warnings;
    for text in ["this is a failover", "others may have no copy", "first offsets of t", "oldest records of t"]
    {
        assert_mentions(&warnings, text);
    }
}
