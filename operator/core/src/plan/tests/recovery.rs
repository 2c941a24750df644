//! Founding beside survivors, and recovery from lost or restored volumes.

use super::model_volumes::Volumes;
use super::*;
use crate::cluster::{RecoveryPhase, VolumeReport};
use crate::conditions::find;
use crate::observed::ClaimView;

const INTACT: [(i32, i64); 3] = [(0, 1), (1, 1), (2, 1)];

fn started(offsets: &[(i32, i64)]) -> Volumes {
    let mut model = Volumes::new(offsets);
    model.run();
    model
}

fn advance(model: &mut Volumes) {
    model.follow_advice();
    model.run();
}

/// A cluster of which only broker 1 has data, with a plan that is not accepted yet.
fn planned() -> Volumes {
    let mut model = started(&[(1, 7)]);
    advance(&mut model);
    model
}

#[track_caller]
fn assert_stalled(model: &Volumes, reason: &str, words: &str) {
    let stalled = find(&model.cluster.status.as_ref().unwrap().conditions, "Stalled").unwrap();
    assert!(stalled.reason == reason && stalled.message.contains(words), "{stalled:?}");
}

#[track_caller]
fn assert_whole(model: &Volumes) {
    assert!(model.has_quorum() && model.running() == [0, 1, 2] && model.recovery().is_none());
    assert!(model.pods.values().all(|pod| pod.recovery.is_none()), "{:?}", model.pods);
}

/// The plan after `change` was applied to the report of each volume.
fn plan_with(change: impl Fn(&mut VolumeReport)) -> Plan {
    let mut model = planned();
    model.pods.values_mut().flat_map(|pod| &mut pod.volume_report).for_each(change);
    next(&model.observe())
}

#[test]
fn empty_brokers_wait_for_a_survivor_that_starts_last() {
    let mut model = Volumes::new(&[(2, 7)]);
    model.pending.insert(2);
    model.run();
    assert_eq!((model.running(), model.has_quorum()), (vec![0, 1], false));
    model.pending.clear();
    model.run();
    assert_stalled(&model, "NoQuorum", &model.recovery().unwrap().incident);
}

#[test]
fn a_bound_claim_above_the_replicas_prevents_founding_and_is_named() {
    let model = started(&[(1, 7)]);
    let claim = ClaimView { name: "data-prod-3".to_owned(), is_bound: true, ..ClaimView::default() };
    let plan = next(&Observed { claims: [(3, claim)].into(), ..model.observe() });
    assert_eq!(plan.config.file["ottla.founding.brokers"], "7");
    assert!(plan.storage_blocked.unwrap().contains("data-prod-3"));
}

#[test]
fn a_new_cluster_that_does_not_fit_can_be_made_smaller() {
    let mut model = Volumes::new(&[]);
    model.pending.insert(2);
    model.run();
    model.cluster.spec.replicas = 2;
    assert_eq!(next(&model.observe()).disruption, Some(Disruption::Recreate(vec![0, 1, 2])));
    model.run();
    assert_eq!((model.running(), model.has_quorum()), (vec![0, 1], true));
}

#[test]
fn a_survivor_is_recovered_only_after_its_plan_is_accepted() {
    let mut model = planned();
    assert_stalled(&model, "RecoveryPlanned", "broker 1 starts a new quorum");
    assert!(model.running().is_empty() && model.executed.is_empty());
    advance(&mut model);
    assert_whole(&model);
    assert_eq!(Vec::from_iter(model.executed.values()), [&1]);
    let warnings = model.events.iter().filter(|event| event.is_warning).map(|event| &event.reason);
    assert_eq!(Vec::from_iter(warnings), ["NoQuorum", "RecoveryPlanned", "RecoveryAccepted"]);
}

#[test]
fn a_request_that_stays_in_the_spec_does_nothing_in_the_next_incident() {
    let mut model = planned();
    advance(&mut model);
    model.lose(0);
    model.lose(2);
    model.run();
    assert_stalled(&model, "NoQuorum", "spec.recovery.incident");
    assert_eq!(model.running(), [0, 1, 2]);
    // The old acceptance does not carry over, even to a volume with the same contents.
    model.offsets.insert(1, 7);
    model.cluster.spec.recovery.as_mut().unwrap().incident = model.recovery().unwrap().incident.clone();
    model.run();
    assert_eq!((model.recovery().unwrap().phase, model.executed.len()), (RecoveryPhase::Planned, 1));
}

#[test]
fn a_request_that_is_copied_with_the_status_does_nothing_in_another_cluster() {
    let mut model = planned();
    model.follow_advice();
    model.cluster.metadata.uid = Some("copy".to_owned());
    model.run();
    assert_eq!((model.running(), model.executed.len()), (vec![0, 1, 2], 0));
}

#[test]
fn withdrawing_a_request_starts_the_brokers_unchanged() {
    let mut model = planned();
    model.offsets = INTACT.into();
    model.cluster.spec.recovery = None;
    model.run();
    assert_whole(&model);
    assert!(model.executed.is_empty());
}

#[test]
fn no_plan_is_made_while_a_volume_is_out_of_reach() {
    let mut model = started(&[(1, 7)]);
    model.pending.insert(2);
    advance(&mut model);
    let recovery = model.recovery().unwrap();
    assert_eq!(
        (recovery.phase, recovery.volumes.len(), &recovery.plan),
        (RecoveryPhase::Inspecting, 2, &None)
    );
}

#[test]
fn an_acceptance_does_not_cover_another_volume_or_a_backup() {
    let changes: [fn(&mut Volumes); 2] = [
        |model| drop((model.offsets.insert(0, 9), model.pods.remove(&0))),
        |model| model.cluster.spec.recovery.as_mut().unwrap().metadata_backup = Some("/b".to_owned()),
    ];
    for change in changes {
        let mut model = planned();
        model.follow_advice();
        change(&mut model);
        model.run();
        assert_eq!((model.recovery().unwrap().phase, model.executed.len()), (RecoveryPhase::Planned, 0));
    }
}

#[test]
fn a_later_epoch_outranks_a_longer_log_and_the_loss_is_named() {
    let plan = plan_with(|volume| match volume.broker {
        0 => volume.error = Some("Input/output error".to_owned()),
        2 => {
            (volume.source, volume.metadata_epoch) = (Some("metadata-log".to_owned()), 2);
            (volume.partitions_without_copy, volume.partitions_at_risk) = (1, vec!["orders-4".to_owned()]);
        }
        _ => {}
    });
    let proposed = plan.recovery.unwrap().plan.unwrap();
    assert_eq!(proposed.broker, 2);
    assert!(proposed.summary.contains("orders-4") && proposed.summary.contains("Input/output error"));
}

#[test]
fn elections_wait_longer_only_if_another_volume_has_logs() {
    for logs in [0, 4] {
        let mut model = planned();
        model.pods.get_mut(&0).unwrap().volume_report.as_mut().unwrap().logs = logs;
        model.reconcile(usize::MAX);
        model.follow_advice();
        let set = objects::stateful_set(&model.cluster, &next(&model.observe()).shapes[&PoolId::DEFAULT]);
        assert_eq!(json!(set).to_string().contains("ottla.unclean.recovery.timeout.ms"), logs > 0);
    }
}

#[test]
fn empty_volumes_and_volumes_of_different_clusters_get_no_plan() {
    let mixed = plan_with(|volume| {
        (volume.source, volume.cluster_id) =
            (Some("metadata-log".to_owned()), Some(volume.broker.to_string()));
    });
    for (plan, words) in
        [(mixed, "different clusters"), (plan_with(|volume| volume.source = None), "no volume")]
    {
        assert_eq!(plan.recovery.unwrap().plan, None);
        assert!(plan.recovery_blocked.unwrap().message.contains(words));
    }
}

#[test]
fn ready_brokers_that_the_operator_cannot_reach_are_no_incident() {
    let model = started(&INTACT);
    assert_eq!(next(&Observed { brokers: Err("blocked".to_owned()), ..model.observe() }).recovery, None);
}

#[test]
fn a_broker_with_another_history_rejoins_only_after_its_plan_is_accepted() {
    let mut model = Volumes::new(&INTACT);
    model.diverged = Some(2);
    model.run();
    assert_stalled(&model, "RecoveryPlanned", "broker 2 sets its metadata log aside");
    assert!(model.executed.is_empty());
    advance(&mut model);
    assert_whole(&model);
    assert_eq!(Vec::from_iter(model.executed.values()), [&2]);
}

#[derive(Debug, Clone)]
enum Event {
    LoseVolume(i32),
    DeletePod(i32),
    Pending(Option<i32>),
    LoseStatus,
    FollowAdvice,
    Withdraw,
    /// The operator crashes after this number of writes.
    Reconcile(usize),
    Tick,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        3 => (0..3).prop_map(Event::LoseVolume),
        2 => (0..3).prop_map(Event::DeletePod),
        2 => prop::option::weighted(0.3, 0..3).prop_map(Event::Pending),
        1 => Just(Event::LoseStatus),
        8 => Just(Event::FollowAdvice),
        1 => Just(Event::Withdraw),
        24 => prop_oneof![Just(usize::MAX), 0usize..4].prop_map(Event::Reconcile),
        12 => Just(Event::Tick),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, ..ProptestConfig::default() })]

    #[test]
    fn one_volume_is_enough_to_recover_after_any_order_of_events(events in prop::collection::vec(event(), 1..150)) {
        let mut model = Volumes::new(&[(1, 1)]);
        for event in events {
            match event {
                Event::LoseVolume(id) if model.offsets.len() > 1 => model.lose(id),
                Event::LoseVolume(id) | Event::DeletePod(id) => drop(model.pods.remove(&id)),
                Event::Pending(id) => model.pending = id.into_iter().collect(),
                Event::LoseStatus => model.cluster.status = None,
                Event::FollowAdvice => model.follow_advice(),
                Event::Withdraw => model.cluster.spec.recovery = None,
                Event::Reconcile(writes) => model.reconcile(writes),
                Event::Tick => model.tick(),
            }
        }
        model.pending.clear();
        model.cluster.spec.recovery = None;
        model.run();
        advance(&mut model);
        advance(&mut model);
        assert_whole(&model);
    }
}

#[test]
fn cleanup_is_resumed_only_for_the_accepted_plan() {
    let key = ottla_types::settings::CLEANUP_PAUSED.to_owned();
    let mut model = planned();
    advance(&mut model);
    let accepted = model.cluster.spec.recovery.as_ref().unwrap().accept_plan.clone();
    for (request, resumes) in [(None, false), (Some("plan-earlier".to_owned()), false), (accepted, true)] {
        model.cluster.spec.recovery.as_mut().unwrap().resume_cleanup = request;
        let mut observed = model.observe();
        observed.brokers.as_mut().unwrap().dynamic.insert(key.clone(), "true".to_owned());
        let deletes =
            |step: &Step| matches!(step, Step::AlterSettings { delete, .. } if delete.contains(&key));
        assert_eq!(next(&observed).steps.iter().any(deletes), resumes);
    }
}

#[test]
fn a_recovery_stops_no_pod_while_a_surviving_claim_is_deleted() {
    let mut model = Volumes::new(&[(0, 7)]);
    model.run();
    model.follow_advice();
    model.reconcile(usize::MAX);
    assert_eq!(next(&model.observe()).disruption, Some(Disruption::Recreate(vec![0, 1, 2])));
    let name = "data-prod-0".to_owned();
    let claim = ClaimView { name, is_bound: true, is_terminating: true, ..ClaimView::default() };
    let plan = next(&Observed { claims: [(0, claim)].into(), ..model.observe() });
    assert_eq!(plan.disruption, None);
    assert!(plan.recovery_blocked.unwrap().message.contains("data-prod-0"));
}
