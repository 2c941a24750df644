use super::*;

#[test]
fn a_failover_needs_neither_the_source_nor_its_secret_and_happens_once() {
    let mut world = World::running();
    world.view.secrets.clear();
    world.described().source_error = Some("timed out".to_owned());
    world.states("FAILED", "DRAINING");
    world.set("promote", json!([{"topics": ["b"], "fenceSource": true}, {"topics": [".*"], "force": true}]));
    assert_eq!(world.step(), json!({"stop": {"topics": [".*"]}}));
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
fn the_source_is_fenced_only_after_the_topics_have_caught_up() {
    let mut world = World::running();
    world.set("promote", json!([{"topics": ["a"], "fenceSource": true, "quietPeriodSeconds": 1}]));
    world.partition(0).lag_ms = Some(60_000);
    assert_eq!(
        world.rests_at(&["Mirroring", "Behind", "Waiting", "Promoting"]).conditions[2].message,
        "a-0 is 60 s behind"
    );
    world.states("MIRRORING", "PAUSED");
    assert_eq!(world.plan().fence.unwrap().topics, ["a"]);
    assert_eq!(world.step(), json!({"promote": {"topics": ["a"], "quiet_period_ms": 1000}}));
}

#[test]
fn a_fence_that_is_added_during_the_drain_is_retried_and_a_removal_undoes_nothing() {
    let mut world = World::running();
    world.set("promote", json!([{"topics": ["a"]}]));
    assert_eq!((world.plan().fence, world.step()["promote"].is_object()), (None, true));
    world.states("DRAINING", "MIRRORING");
    world.rests_at(&["Mirroring", "CaughtUp", "Draining", "Promoting"]);
    world.set("promote", json!([{"topics": ["a"], "fenceSource": true}]));
    world.fail();
    assert!(world.plan().fence.is_some());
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
    assert_eq!(world.step(), json!({"stop": {"topics": ["a"]}}));
    world.rests_at(&["Invalid", "CaughtUp", "NoSuchTopic", "Invalid"]);
}
