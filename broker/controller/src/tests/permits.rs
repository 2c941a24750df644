use super::*;
use ottla_metadata::ConfigResource;

fn answer(outcome: ControllerResult) -> PermitReply {
    let Reply::Permit(answer) = outcome.reply else { panic!() };
    answer
}

fn ask(controller: &mut Controller, now_ms: u64, id: i32) -> PermitReply {
    answer(controller.handle(now_ms, Request::AskPermit(AcquirePermit::for_test(id))))
}

/// A cluster in which every broker hosts a replica.
fn busy_cluster(brokers: i32) -> Controller {
    let mut controller = cluster(brokers);
    let replicas: Vec<i32> = (1..=brokers).collect();
    create(&mut controller, "busy", &[&replicas], &[]);
    controller
}

#[test]
fn a_second_broker_is_refused_until_the_first_is_back_in_every_isr() {
    let mut controller = cluster(3);
    let key = create(&mut controller, "t", &[&[1, 2, 3]], &[("min.insync.replicas", "2")])[0];
    assert!(matches!(ask(&mut controller, 0, 1), PermitReply::Granted { epoch: 1, .. }));
    assert_eq!(ask(&mut controller, 0, 1), PermitReply::Held { epoch: 1 });
    assert!(matches!(ask(&mut controller, 0, 2), PermitReply::Refused(_)));
    // The permit's holder restarts.
    let again = restart(&controller, 1);
    controller.handle(10, Request::RegisterBroker(again));
    controller.handle(11, Request::BrokerHeartbeat(heartbeat(&controller, 1)));
    assert!(matches!(ask(&mut controller, 11, 2), PermitReply::Refused(_)));
    isr::shrink(&mut controller, key, 2, &[1, 2, 3]);
    assert!(controller.image().permits().is_empty());
    assert!(matches!(ask(&mut controller, 12, 2), PermitReply::Granted { epoch: 2, .. }));
}

#[test]
fn a_controller_failover_restarts_the_permit_lifetime() {
    let mut controller = busy_cluster(3);
    ask(&mut controller, 1_000, 1);
    let mut next = Controller::new(controller.image().clone(), 50_000, config(8));
    for now in [50_000, 55_000, 62_000, 68_000, 74_000, 80_000, 86_000, 92_000, 98_000, 104_000, 109_000] {
        for id in 1..=3 {
            next.handle(now, Request::BrokerHeartbeat(heartbeat(&next, id)));
        }
        next.tick(now);
        assert_eq!(next.image().permits().len(), 1, "{now}");
    }
    next.tick(110_000);
    assert!(next.image().permits().is_empty());
}

#[test]
fn a_dry_run_grants_nothing() {
    let mut controller = busy_cluster(3);
    let dry = AcquirePermit { dry_run: true, ..AcquirePermit::for_test(1) };
    let outcome = controller.handle(0, Request::AskPermit(dry));
    assert!(outcome.records.is_empty() && controller.image().permits().is_empty());
    let granted = PermitReply::Granted { epoch: 0, overridden: crate::permit::Blockers::default() };
    assert_eq!(answer(outcome), granted);
}

#[test]
fn a_repeated_request_renews_the_permit() {
    let mut controller = busy_cluster(3);
    ask(&mut controller, 0, 1);
    let beat = |controller: &mut Controller, now| {
        for id in 1..=3 {
            controller.handle(now, Request::BrokerHeartbeat(heartbeat(controller, id)));
        }
        controller.tick(now);
    };
    (1..=10).for_each(|step| beat(&mut controller, step * 5_000));
    let again = AcquirePermit { duration_ms: 20_000, ..AcquirePermit::for_test(1) };
    let outcome = controller.handle(50_000, Request::AskPermit(again.clone()));
    assert_eq!(outcome.records.len(), 1);
    assert_eq!(answer(outcome), PermitReply::Held { epoch: 1 });
    let dry = controller.handle(51_000, Request::AskPermit(AcquirePermit { dry_run: true, ..again }));
    assert_eq!(dry, ControllerResult::reply(Reply::Permit(PermitReply::Held { epoch: 1 })));
    (11..=13).for_each(|step| beat(&mut controller, step * 5_000));
    assert_eq!(controller.image().permits().len(), 1, "its first time is over, its second is not");
    beat(&mut controller, 70_000);
    assert!(controller.image().permits().is_empty());
}

#[test]
fn a_broker_without_replicas_or_a_vote_needs_no_permit() {
    let mut controller = cluster(3);
    create(&mut controller, "t", &[&[1, 2]], &[]);
    ask(&mut controller, 0, 1);
    assert_eq!(ask(&mut controller, 0, 3), PermitReply::NotNeeded);
    assert!(matches!(ask(&mut controller, 0, 2), PermitReply::Refused(_)));
    let nodes = controller.image().brokers().values().map(|broker| broker.node()).collect();
    controller.membership_changed(Membership { voters: nodes, learners: Default::default() });
    assert!(matches!(ask(&mut controller, 0, 3), PermitReply::Refused(_)), "it votes");
}

#[test]
fn single_replicas_are_reassigned_before_the_permit_is_granted() {
    let mut controller = cluster(3);
    let mut keys = create(&mut controller, "single", &[&[1], &[2]], &[]);
    keys.extend(create(&mut controller, "double", &[&[1, 2]], &[]));
    let move_away = || AcquirePermit {
        single_replica: Some(crate::permit::SingleReplicaPolicy::MoveAway),
        ..AcquirePermit::for_test(1)
    };
    let dry = controller.handle(0, Request::AskPermit(AcquirePermit { dry_run: true, ..move_away() }));
    assert!(dry.records.is_empty());
    let PermitReply::Refused(reasons) = answer(dry) else { panic!("refused") };
    assert_eq!(reasons.total, 1);
    let refused = controller.handle(0, Request::AskPermit(move_away()));
    assert!(matches!(answer(refused), PermitReply::Refused(_)));
    let moving = partition(&controller, keys[0]);
    assert_eq!((moving.adding.len(), moving.removing.to_vec()), (1, ids(&[1])));
    assert!(
        !partition(&controller, keys[1]).is_reassigning()
            && !partition(&controller, keys[2]).is_reassigning()
    );
    let again = controller.handle(0, Request::AskPermit(move_away()));
    assert!(again.records.is_empty(), "it is under way already");
    let target = partition(&controller, keys[0]).adding[0].0;
    let joined = isr::change(&controller, keys[0], &[1, target]);
    assert_eq!(
        isr::alter(&mut controller, keys[0], 1, joined),
        Err(ErrorCode::NewLeaderElected),
        "the removed replica loses leadership"
    );
    assert_eq!(partition(&controller, keys[0]).replicas, ids(&[target]));
    let granted = controller.handle(0, Request::AskPermit(move_away()));
    assert!(matches!(answer(granted), PermitReply::Granted { epoch: 1, .. }));
}

#[test]
fn a_full_shutdown_permits_every_unfenced_broker() {
    let mut controller = busy_cluster(3);
    assert!(matches!(ask(&mut controller, 0, 2), PermitReply::Granted { epoch: 1, .. }));
    assert!(!controller.image().is_cluster_stopping(), "two are still to ask");
    let all = || Request::PermitAll { duration_ms: 60_000, reason: "hibernation".into() };
    assert_eq!(controller.handle(50_000, all()).reply, Reply::PermitAll);
    assert!(controller.image().is_cluster_stopping());
    assert_eq!(ask(&mut controller, 50_000, 2), PermitReply::Held { epoch: 1 });
    assert_eq!(ask(&mut controller, 50_000, 3), PermitReply::Held { epoch: 3 });
    assert!(controller.image().permits()[&BrokerId(1)].forced);
    // A broker that restarts is subject to the normal rules again.
    let again = restart(&controller, 1);
    controller.handle(51_000, Request::RegisterBroker(again));
    controller.handle(51_001, Request::BrokerHeartbeat(heartbeat(&controller, 1)));
    assert!(!controller.image().is_cluster_stopping());
    assert!(matches!(ask(&mut controller, 51_002, 1), PermitReply::Refused(_)));
}

#[test]
fn only_a_holder_that_is_stopping_keeps_a_stopping_broker_waiting() {
    let mut controller = busy_cluster(3);
    let stop = |controller: &mut Controller, now_ms, id| {
        let broker_epoch = heartbeat(controller, id).broker_epoch;
        let own = AcquirePermit { broker_epoch, is_stopping: true, ..AcquirePermit::for_test(id) };
        matches!(answer(controller.handle(now_ms, Request::AskPermit(own))), PermitReply::Granted { .. })
    };
    ask(&mut controller, 0, 3);
    assert!(!stop(&mut controller, 0, 1) && !stop(&mut controller, 0, 2));
    assert!(stop(&mut controller, 5_000, 1));
    assert!(!stop(&mut controller, 5_000, 2) && !stop(&mut controller, 5_000, 3));
}

/// Six brokers that all host replicas. Brokers 1 and 4 share a rack, as do 2 and 5, and 3 and 6.
fn cluster_in_racks() -> Controller {
    let mut controller = cluster(0);
    for (id, rack) in (1..).zip(["a", "b", "c", "a", "b", "c"]) {
        let request = RegisterBroker { rack: Some(rack.into()), ..registration(id) };
        controller.handle(0, Request::RegisterBroker(request));
        controller.handle(0, Request::BrokerHeartbeat(heartbeat(&controller, id)));
    }
    create(&mut controller, "t", &[&[1, 2, 3], &[4, 5, 6]], &[("min.insync.replicas", "2")]);
    controller
}

fn set_same_rack(controller: &mut Controller, resource: ConfigResource, value: &str) -> ErrorCode {
    configs::alter(controller, resource, &[("ottla.permit.same.rack", AlterOp::Set, Some(value))]).1
}

#[test]
fn the_cluster_default_or_else_the_file_lets_a_rack_restart_together() {
    for (file, dynamic, is_granted) in [
        (None, None, false),
        (None, Some("true"), true),
        (Some("true"), None, true),
        (Some("true"), Some("false"), false),
    ] {
        let mut controller = cluster_in_racks();
        controller
            .config
            .file
            .extend(file.map(|value: &str| ("ottla.permit.same.rack".into(), value.into())));
        assert!(matches!(ask(&mut controller, 0, 1), PermitReply::Granted { .. }));
        if let Some(value) = dynamic {
            assert_eq!(set_same_rack(&mut controller, ConfigResource::all_brokers(), value), ErrorCode::None);
        }
        assert!(matches!(ask(&mut controller, 0, 5), PermitReply::Refused(_)), "another rack");
        let reply = ask(&mut controller, 0, 4);
        assert_eq!(matches!(reply, PermitReply::Granted { .. }), is_granted, "{file:?}, {dynamic:?}");
    }
}

#[test]
fn restarting_a_rack_together_cannot_be_set_for_one_broker() {
    let code = set_same_rack(&mut cluster_in_racks(), ConfigResource::broker(BrokerId(1)), "true");
    assert_eq!(code, ErrorCode::InvalidRequest);
}

#[test]
fn single_replicas_never_move_to_the_holder_of_a_permit() {
    let mut controller = busy_cluster(3);
    let keys = create(&mut controller, "single", &[&[1], &[1], &[1], &[1]], &[]);
    assert!(matches!(ask(&mut controller, 0, 2), PermitReply::Granted { .. }));
    let single_replica = Some(crate::permit::SingleReplicaPolicy::MoveAway);
    controller.handle(0, Request::AskPermit(AcquirePermit { single_replica, ..AcquirePermit::for_test(1) }));
    assert!(keys.iter().all(|key| partition(&controller, *key).adding == ids(&[3])));
}
