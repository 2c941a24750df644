use super::*;

#[test]
fn a_failover_needs_neither_the_source_nor_its_secret_and_happens_once() {
    let mut world = World::running();
    world.view.secrets.clear();
    world.described().source_error = Some("timed out".to_owned());
    world.states("FAILED", "DRAINING");
    world.set("promote", json!([{"topics": ["b"], "fenceSource": true}, {"topics": [".*"], "force": true}]));
    assert_eq!(world.step(), json!({"failover": [".*"]}));
    world.states("STOPPED", "STOPPED");
    world.rests_at(&["Stopped", "CaughtUp", "Promoted"]);
    world.states("MIRRORING", "MIRRORING");
    world.rests_at(&["SecretUnavailable", "CaughtUp", "Promoted"]);
}

#[test]
fn a_new_mirror_cannot_fail_over() {
    let mut world = World::new();
    world.set("promote", json!([{"topics": [".*"], "force": true}]));
    world.rests_at(&["Invalid", "NotStarted", "Waiting", "Invalid"]);
}

#[test]
fn an_entry_is_submitted_until_the_brokers_let_it_begin() {
    let mut world = World::running();
    world.set("promote", json!([{"topics": ["a"], "fenceSource": true, "quietPeriodSeconds": 1}]));
    world.step_with(&HandoverReport {
        waiting_for: Some("a-0 is 60 s behind".into()),
        ..HandoverReport::default()
    });
    let status = world.mirror.status.clone().unwrap();
    assert_eq!((&*status.conditions[2].message, status.promotions.len()), ("a-0 is 60 s behind", 0));
    let request = world.plan().handovers.remove(0).request;
    assert_eq!((request.fence_source, request.quiet_period_ms), (true, 1000));
}

#[test]
fn the_topic_of_a_drill_is_not_promoted_until_a_failover_accepts_it() {
    use ottla_types::mirror::StopReason::{Drill, Failover, Kept, PresumedDrill};
    for reason in [None, Some(Drill), Some(PresumedDrill), Some(Kept)] {
        let mut world = World::running();
        world.states("STOPPED", "MIRRORING");
        world.described().topics[0].has_failed_over = true;
        world.described().topics[0].stop_reason = reason;
        world.set("promote", json!([{"topics": ["a"]}]));
        assert!(!world.plan().handovers[0].request.accept_stopped);
        world.step_with(&HandoverReport { blockers: vec!["a drill".into()], ..HandoverReport::default() });
        assert_eq!(world.mirror.status.as_ref().unwrap().conditions[2].reason, "Blocked");
        world.set("promote", json!([{"topics": ["a"], "force": true}]));
        assert_eq!(world.step()["failover"].is_array(), reason.is_some_and(|reason| reason != Kept));
        world.described().topics[0].stop_reason = reason.and(Some(Failover));
        world.rests_at(&["Mirroring", "CaughtUp", "Promoted"]);
    }
}

#[test]
fn a_fence_that_is_added_during_the_drain_is_retried_and_a_removal_undoes_nothing() {
    let mut world = World::running();
    world.set("promote", json!([{"topics": ["a"]}]));
    assert_eq!((world.plan().handovers.remove(0).fence, world.step()["move"].is_array()), (None, true));
    world.states("DRAINING", "MIRRORING");
    world.rests_at(&["Mirroring", "CaughtUp", "Draining", "Promoting"]);
    world.set("promote", json!([{"topics": ["a"], "fenceSource": true}]));
    world.fail();
    assert!(world.plan().handovers[0].fence.is_some());
    world.step();
    world.rests_at(&["Mirroring", "CaughtUp", "Draining", "Promoting"]);
    world.set("promote", json!([]));
    assert_eq!(world.rests_at(&["Mirroring", "CaughtUp"]).promotions, []);
}

#[test]
fn a_misspelled_topic_holds_up_a_promotion_but_not_a_failover() {
    let mut world = World::running();
    world.set("promote", json!([{"topics": ["a", "bb"]}]));
    let before = world.rests_at(&["Mirroring", "CaughtUp", "NoSuchTopic", "Promoting"]).conditions.clone();
    assert!(before[2].message.contains("bb"));
    let mut later = before.clone();
    crate::conditions::stamp_dependent(&mut later, &before, k8s_openapi::jiff::Timestamp::MAX);
    assert_eq!((&*later[3].type_, &*later[3].reason, later.len()), ("Stalled", "NoSuchTopic", 4));
    world.set("promote", json!([{"topics": ["a", "bb", "b("], "force": true}]));
    assert_eq!(world.step(), json!({"failover": ["a"]}));
    world.rests_at(&["Invalid", "CaughtUp", "NoSuchTopic", "Invalid"]);
}
