use super::*;
use ottla_metadata::{ImageDelta, Mirrored};
use ottla_mirror_core::{AclChanges, HandoverChange, SharedHistory, Transition, drain_version, draining};
use ottla_types::acl::{Acl, Operation, Resource};
use ottla_types::mirror::{Failure, FailureCause, MirrorState, Properties, StopPoint};
use ottla_types::{ErrorCode, LeaderEpoch, TopicId};

fn command(controller: &mut Controller, command: MirrorCommand) -> Result<Vec<String>, ErrorCode> {
    let (before, mut delta) = (controller.image().clone(), ImageDelta::default());
    let outcome = controller.handle(0, Request::Mirror { name: "old".into(), at: 1_000, command });
    before.clone().apply(&outcome.records, 0, &mut delta).unwrap();
    assert_eq!(&Image::from_snapshot(controller.image().to_snapshot()).unwrap(), controller.image());
    for changed in controller.image().mirror_topics().flat_map(|it| it.1.mirrored()) {
        let id = changed.partition.id();
        if before.mirrored(id).map(|it| it.state()) != Some(changed.state()) {
            assert!(delta.partitions.contains(&id));
            assert!(ImageDelta::between(&before, controller.image()).partitions.contains(&id));
        }
    }
    let Reply::Mirror(result) = outcome.reply else { panic!() };
    result.map_err(|error| error.code)
}

fn store(cluster: &str) -> MirrorCommand {
    MirrorCommand::Store {
        config: Properties::default(),
        source_cluster_id: cluster.into(),
        is_update: false,
    }
}

fn synced(name: &str) -> SyncedTopic {
    SyncedTopic {
        name: name.into(),
        source_topic_id: TopicId::ZERO,
        partitions: 1,
        replication_factor: 1,
        settings: [("retention.ms".into(), "-1".into()), ("segment.ms".into(), "9".into())].into(),
        tombstone_retention_ms: None,
        shared: None,
        inherited: [].into(),
        same_defaults: Vec::new(),
    }
}

fn sync(controller: &mut Controller, topic: SyncedTopic) -> Vec<String> {
    command(controller, MirrorCommand::Sync { source_cluster_id: "source".into(), topics: vec![topic] })
        .unwrap()
}

fn mirroring(topics: &[&str]) -> Controller {
    let mut controller = cluster(1);
    command(&mut controller, store("source")).unwrap();
    topics.iter().for_each(|name| assert!(sync(&mut controller, synced(name)).is_empty()));
    controller
}

fn first(controller: &Controller, name: &str) -> Mirrored {
    let topic_id = controller.image().topic_id(name).unwrap();
    controller.image().mirrored(TopicIdPartition { topic_id, partition: 0 }).unwrap()
}

fn change(
    controller: &mut Controller,
    names: &[&str],
    transition: Transition,
) -> Result<Vec<String>, ErrorCode> {
    let topics = names.iter().map(|name| first(controller, name).topic.id()).collect();
    command(controller, MirrorCommand::Transition { topics, transition })
}

fn report_of(controller: &Controller, name: &str, event: PartitionEvent) -> PartitionReport {
    let record = first(controller, name).partition;
    let leader_epoch = partition(controller, record.id()).leader_epoch;
    PartitionReport { id: record.id(), leader_epoch, version: record.version, event }
}

fn report(controller: &mut Controller, name: &str, event: PartitionEvent) {
    command(controller, MirrorCommand::Report(vec![report_of(controller, name, event)])).unwrap();
}

fn diverged() -> PartitionEvent {
    PartitionEvent::Failed(Failure::new(FailureCause::Diverged, "why").truncating_to(7))
}

const PROMOTE: Transition = Transition::Promote { quiet_period_ms: 1 };

#[test]
fn a_mirror_needs_another_cluster_and_moves_the_producer_ids() {
    assert_eq!(command(&mut cluster(1), store(CLUSTER)), Err(ErrorCode::PolicyViolation));
    let mut controller = mirroring(&[]);
    assert_eq!(command(&mut controller, store("third")), Err(ErrorCode::InconsistentClusterId));
    assert!(controller.image().next_producer_id().0 >= 1 << 40);
}

#[test]
fn a_report_of_an_earlier_leader_or_version_is_ignored() {
    let mut controller = mirroring(&["a"]);
    let current = report_of(&controller, "a", diverged());
    let stale = vec![
        PartitionReport { version: 9, ..current.clone() },
        PartitionReport { leader_epoch: LeaderEpoch(9), ..current },
    ];
    command(&mut controller, MirrorCommand::Report(stale)).unwrap();
    assert_eq!(first(&controller, "a").state(), MirrorState::Mirroring);
}

#[test]
fn a_promotion_with_a_failed_partition_changes_no_topic() {
    let mut controller = mirroring(&["a", "b"]);
    report(&mut controller, "b", diverged());
    assert_eq!(change(&mut controller, &["a", "b"], PROMOTE), Err(ErrorCode::PolicyViolation));
    assert_eq!(first(&controller, "a").state(), MirrorState::Mirroring);
}

#[test]
fn overlapping_promotions_end_together_and_not_after_a_new_partition() {
    let mut controller = mirroring(&["a", "b", "c"]);
    change(&mut controller, &["a", "b"], PROMOTE).unwrap();
    let promotion = first(&controller, "a").topic.promotion.unwrap();
    change(&mut controller, &["b", "c"], PROMOTE).unwrap();
    let end = |it: &Controller| MirrorCommand::EndDrain {
        promotion,
        version: drain_version(&draining(it.image(), promotion)).unwrap(),
    };
    let early = end(&controller);
    sync(&mut controller, SyncedTopic { partitions: 2, ..synced("a") });
    for (end, state) in [(early, MirrorState::Draining), (end(&controller), MirrorState::Stopping)] {
        command(&mut controller, end).unwrap();
        assert_eq!(["a", "b", "c"].map(|name| first(&controller, name).state()), [state; 3]);
    }
}

#[test]
fn a_truncation_voids_earlier_epochs_and_all_of_a_compacted_log() {
    for (tombstone_retention_ms, kept) in [(None, 7), (Some(1), 0)] {
        let mut controller = mirroring(&[]);
        sync(&mut controller, SyncedTopic { tombstone_retention_ms, ..synced("a") });
        report(&mut controller, "a", diverged());
        change(&mut controller, &["a"], Transition::Recover { truncate: true }).unwrap();
        let record = first(&controller, "a").partition;
        assert_eq!([0, 1].map(|epoch| record.alignment_for(LeaderEpoch(epoch))), [Some(kept), None]);
        assert_eq!((record.diverged_offset, record.to_failure()), (7, None));
    }
}

#[test]
fn a_write_that_races_with_a_failback_fails_the_partition_instead_of_being_discarded() {
    let mut controller = mirroring(&[]);
    let topic_id = create(&mut controller, "a", &[&[1]], &[])[0].topic_id;
    assert_eq!(
        sync(&mut controller, synced("a")),
        ["topic a: It exists in this cluster, and is not copied."]
    );
    let ends = vec![StopPoint { offset: 5, source_epoch: 0 }];
    let shared = Some(SharedHistory {
        topic_id,
        stopped_ms: 0,
        generation: 2,
        ends,
        starts: Vec::new(),
        until_ms: 1,
        may_truncate: false,
        consented_ends: Vec::new(),
    });
    sync(&mut controller, SyncedTopic { shared, ..synced("a") });
    report(&mut controller, "a", PartitionEvent::Compared { shared: 5, end: 6, is_uncompacted: false });
    let failed = first(&controller, "a");
    assert_eq!((failed.state(), failed.partition.alignment_for(LeaderEpoch(0))), (MirrorState::Failed, None));
}

#[test]
fn a_retention_that_is_no_longer_copied_keeps_its_value() {
    let mut controller = mirroring(&["a"]);
    sync(&mut controller, SyncedTopic { settings: [].into(), ..synced("a") });
    assert!(matches!(configs::overrides(&controller, "a")[..], [("retention.ms", _)]));
}

#[test]
fn a_stopped_topic_stays_deleted_and_its_origin_outlives_the_mirror() {
    let mut controller = mirroring(&["a", "b"]);
    change(&mut controller, &["a", "b"], Transition::Stop).unwrap();
    assert_eq!(command(&mut controller, MirrorCommand::Delete), Err(ErrorCode::PolicyViolation));
    controller.handle(0, Request::DeleteTopics { topics: vec![TopicRef::Name("b".into())] });
    sync(&mut controller, synced("b"));
    assert_eq!(controller.image().topic_id("b"), None);
    report(&mut controller, "a", PartitionEvent::Stopped { offset: 4, aborted: Vec::new() });
    command(&mut controller, MirrorCommand::Delete).unwrap();
    let origin = controller.image().mirror_topics().next().unwrap().1.origin("a");
    assert_eq!(origin.stops, Some(vec![StopPoint { offset: 4, source_epoch: -1 }]));
}

#[test]
fn a_stop_ends_in_a_new_leader_epoch() {
    let mut controller = mirroring(&["a"]);
    change(&mut controller, &["a"], Transition::Stop).unwrap();
    for _ in 0..2 {
        report(&mut controller, "a", PartitionEvent::Stopped { offset: 4, aborted: Vec::new() });
    }
    let record = first(&controller, "a").partition;
    assert_eq!((record.stop_epoch, record.writable_epoch), (1, Some(2)));
    assert_eq!(partition(&controller, record.id()).leader_epoch.0, 2);
}

#[test]
fn a_delayed_copy_does_not_restore_a_revoked_acl() {
    let mut controller = mirroring(&[]);
    let [revoked, shared] =
        ["User:a", "User:b"].map(|it| Acl::allow(it, Operation::Read, Resource::topic("t")));
    let create = vec![revoked.clone(), shared.clone()];
    let changes = AclChanges { create, shared: vec![shared.clone()], ..AclChanges::default() };
    command(&mut controller, MirrorCommand::Acls(changes.clone())).unwrap();
    _ = controller.handle(0, Request::DeleteAcls { filters: vec![revoked.into()] });
    command(&mut controller, MirrorCommand::Acls(changes)).unwrap();
    assert_eq!(controller.image().acls().iter().collect::<Vec<_>>(), [&shared]);
}

#[test]
fn any_number_of_revocations_is_remembered() {
    let mut controller = mirroring(&[]);
    for user in 0..11 {
        let principal = format!("User:{user}");
        let acl = |topic: i32| Acl::allow(&principal, Operation::Read, Resource::topic(&topic.to_string()));
        let create: Vec<_> = (0..1_000).map(acl).collect();
        let command = MirrorCommand::Acls(AclChanges { create, ..AclChanges::default() });
        let copy = Request::Mirror { name: "old".into(), at: 0, command };
        controller.handle(0, copy.clone());
        controller.handle(0, Request::DeleteAcls { filters: vec![Default::default()] });
        controller.handle(0, copy);
    }
    assert_eq!(
        (controller.image().acls().len(), controller.image().mirrors()["old"].revoked.len()),
        (0, 11_000)
    );
}

#[test]
fn a_consent_covers_no_offset_that_the_user_has_not_seen() {
    for (shared, end, state) in
        [(5, 8, MirrorState::Mirroring), (5, 9, MirrorState::Failed), (4, 8, MirrorState::Failed)]
    {
        let mut controller = mirroring(&[]);
        let history = SharedHistory {
            topic_id: create(&mut controller, "a", &[&[1]], &[])[0].topic_id,
            stopped_ms: 0,
            generation: 2,
            ends: vec![StopPoint { offset: 5, source_epoch: 0 }],
            starts: Vec::new(),
            until_ms: 1,
            may_truncate: true,
            consented_ends: vec![8],
        };
        sync(&mut controller, SyncedTopic { shared: Some(history), ..synced("a") });
        report(&mut controller, "a", PartitionEvent::Compared { shared, end, is_uncompacted: false });
        assert_eq!(first(&controller, "a").state(), state);
    }
}

#[test]
fn a_drain_waits_for_a_comparison_that_covers_every_doubt() {
    let mut controller = mirroring(&["a"]);
    change(&mut controller, &["a"], PROMOTE).unwrap();
    let promotion = first(&controller, "a").topic.promotion.unwrap();
    report(&mut controller, "a", PartitionEvent::Doubted(9));
    for (compared, may_end) in [(8, false), (9, true)] {
        report(&mut controller, "a", PartitionEvent::KeysCompared(compared));
        assert_eq!(drain_version(&draining(controller.image(), promotion)).is_some(), may_end);
    }
}

#[test]
fn a_cancellation_that_a_drain_has_overtaken_is_refused() {
    use ottla_types::mirror::{Handover, Step};
    let mut controller = mirroring(&["a"]);
    let topics = vec![first(&controller, "a").topic.id()];
    let hand_over = |step, replaces, transition| {
        let handover = Handover { id: 1, step, topics: ["a".into()].into(), ..Handover::default() };
        let change = HandoverChange {
            handover,
            replaces,
            topics: topics.clone(),
            transition: Some(transition),
            stop_reasons: Vec::new(),
        };
        MirrorCommand::HandOver(Box::new(change))
    };
    command(&mut controller, hand_over(Step::Drain, vec![], PROMOTE)).unwrap();
    let promotion = first(&controller, "a").topic.promotion.unwrap();
    let version = drain_version(&draining(controller.image(), promotion)).unwrap();
    command(&mut controller, MirrorCommand::EndDrain { promotion, version }).unwrap();
    let cancel = hand_over(Step::Unfence, vec![(1, Step::Drain)], Transition::CancelPromotion);
    assert_eq!(command(&mut controller, cancel), Err(ErrorCode::NotController));
    assert_eq!(controller.image().mirrors()["old"].handovers[&1].step, Step::Stop);
    controller.handle(0, Request::DeleteTopics { topics: vec![TopicRef::Name("a".into())] });
    assert!(controller.image().mirrors()["old"].handovers.is_empty());
}
