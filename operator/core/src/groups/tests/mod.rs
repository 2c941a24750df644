mod queues;
mod redrives;

use super::*;
use ottla_types::share::{DEAD_LETTER_COPY, DEAD_LETTER_TOPIC};
use serde_json::{Value, from_value, json};

const LIMIT: &str = "share.delivery.count.limit";
const RESET: &str = "share.auto.offset.reset";

/// A Group for `shop.workers`, whose Cluster is in the namespace `kafka`.
fn group(namespace: &str, name: &str, config: Value) -> Group {
    let cluster = json!({"name": "prod", "namespace": "kafka"});
    let spec = json!({"clusterRef": cluster, "groupId": "shop.workers", "config": config});
    from_value(json!({"metadata": {"name": name, "namespace": namespace}, "spec": spec})).unwrap()
}

fn managing(mut group: Group, keys: &[&str]) -> Group {
    group.metadata.finalizers = Some(vec![Group::FINALIZER.to_owned()]);
    group.status = from_value(json!({"configKeys": keys})).unwrap();
    group
}

fn deleted(mut group: Group) -> Group {
    group.metadata.deletion_timestamp = from_value(json!("2026-01-01T00:00:00Z")).unwrap();
    group
}

fn planned<const N: usize>(groups: [&Group; N], current: Value) -> [GroupPlan; N] {
    let teams = json!([
        {"namespace": "shop", "groupPrefixes": ["shop."], "topicPrefixes": ["dlq.shop."]},
        {"namespace": "bank", "groupPrefixes": ["bank."], "topicPrefixes": ["dlq.bank.", "dlq.shop.cards"]},
    ]);
    // The coordinator finds the dead-letter topic usable that the group will have.
    let declared = groups[0].spec.config.get(DEAD_LETTER_TOPIC).map(|name| json!(name));
    let letters = declared.unwrap_or_else(|| current[DEAD_LETTER_TOPIC].clone());
    let queues = from_value(json!({"shop.workers": {"Ok": {"dead_letter_topic": letters}}})).unwrap();
    let configs = from_value(json!({"shop.workers": current})).unwrap();
    let view = GroupsView { teams: from_value(teams).unwrap(), configs, queues, ..GroupsView::default() };
    plan(&groups, ClusterState::Up(&view)).try_into().unwrap()
}

/// The reason, the keys to set, the keys to delete, and whether the finalizer is needed.
fn outcome(plan: &GroupPlan) -> Value {
    json!([plan.status.conditions[0].reason, plan.set, plan.delete, plan.needs_finalizer])
}

#[test]
fn drift_is_corrected_and_unlisted_settings_stay() {
    let group = group("kafka", "a", json!({LIMIT: "3", RESET: "earliest"}));
    let [plan] = planned([&group], json!({LIMIT: "9", RESET: "earliest", DEAD_LETTER_TOPIC: "dlq.a"}));
    assert_eq!(outcome(&plan), json!(["Ready", {LIMIT: "3"}, [], true]));
    assert_eq!(plan.status.config_keys, [RESET, LIMIT]);
}

#[test]
fn a_removed_key_is_recorded_until_it_is_deleted() {
    let group = managing(group("kafka", "a", json!({LIMIT: "3"})), &[RESET]);
    let [plan] = planned([&group], json!({}));
    assert_eq!(outcome(&plan), json!(["Ready", {LIMIT: "3"}, [RESET], true]));
    assert_eq!(plan.intent(&group).config_keys, [LIMIT, RESET]);
    assert_eq!(plan.status.config_keys, [LIMIT]);
}

#[test]
fn an_invalid_setting_is_named_and_changes_nothing() {
    for (key, value) in [(LIMIT, "many"), ("retention.ms", "1"), (DEAD_LETTER_TOPIC, &"a".repeat(40_000))] {
        let [plan] = planned([&managing(group("kafka", "a", json!({key: value})), &[RESET])], json!({}));
        assert_eq!(outcome(&plan), json!(["InvalidConfig", {}, [], true]));
        assert!(plan.status.conditions[0].message.contains(key));
        assert_eq!(plan.status.config_keys, [RESET]);
    }
}

#[test]
fn a_second_resource_conflicts_and_its_deletion_changes_nothing() {
    let owner = managing(group("kafka", "b", json!({LIMIT: "3"})), &[LIMIT]);
    let second = group("shop", "a", json!({LIMIT: "4"}));
    for second in [second.clone(), deleted(second)] {
        let [second, owner] = planned([&second, &owner], json!({LIMIT: "3"}));
        assert_eq!(outcome(&owner), json!(["Ready", {}, [], true]));
        assert_eq!(outcome(&second), json!(["Conflict", {}, [], false]));
        assert!(second.status.conditions[0].message.contains("kafka/b"));
    }
}

#[test]
fn a_deleted_resource_removes_its_keys_except_those_of_a_valid_successor() {
    let old = deleted(managing(group("kafka", "b", json!({})), &[RESET, LIMIT]));
    for (value, keys) in [("4", json!([RESET])), ("many", json!([RESET, LIMIT]))] {
        let new = group("kafka", "a", json!({LIMIT: value}));
        let [old, new] = planned([&old, &new], json!({DEAD_LETTER_TOPIC: "dlq.a"}));
        assert_eq!(outcome(&old), json!(["Deleting", {}, keys, false]));
        assert!(!new.alters_config());
    }
}

#[test]
fn a_deletion_waits_for_the_brokers_only_while_the_cluster_exists() {
    let group = deleted(managing(group("kafka", "a", json!({})), &[LIMIT]));
    for (cluster, reason, waits) in [
        (ClusterState::Missing, "ClusterMissing", false),
        (ClusterState::Terminating, "ClusterMissing", false),
        (ClusterState::Unreachable(""), "ClusterUnreachable", true),
        (ClusterState::Paused(""), "Paused", true),
    ] {
        assert_eq!(outcome(&plan(&[&group], cluster)[0]), json!([reason, {}, [], waits]));
    }
}

#[test]
fn another_namespace_neither_changes_nor_blocks_a_teams_group() {
    for namespace in ["bank", "unlisted"] {
        let foreign = managing(group(namespace, "a", json!({LIMIT: "4"})), &[LIMIT]);
        for foreign in [foreign.clone(), deleted(foreign)] {
            let [foreign, own] = planned([&foreign, &group("shop", "b", json!({LIMIT: "3"}))], json!({}));
            assert_eq!(outcome(&foreign), json!(["NotAllowed", {}, [], false]));
            assert_eq!(outcome(&own), json!(["Ready", {LIMIT: "3"}, [], true]));
        }
    }
}

#[test]
fn a_team_directs_letters_and_copies_only_to_its_own_topics() {
    for (namespace, config, is_allowed) in [
        ("shop", json!({DEAD_LETTER_TOPIC: "dlq.shop.jobs", DEAD_LETTER_COPY: "true"}), true),
        ("shop", json!({DEAD_LETTER_TOPIC: ""}), true),
        ("shop", json!({LIMIT: "3"}), true),
        ("kafka", json!({DEAD_LETTER_TOPIC: "dlq.bank.jobs"}), true),
        ("shop", json!({DEAD_LETTER_TOPIC: "dlq.bank.jobs"}), false),
        ("shop", json!({DEAD_LETTER_TOPIC: " dlq.shop.cards"}), false),
        ("shop", json!({DEAD_LETTER_COPY: "TRUE"}), false),
    ] {
        let expected = if is_allowed {
            json!(["Ready", config, [], true])
        } else {
            json!(["NotAllowed", {}, [], false])
        };
        let [plan] = planned([&group(namespace, "a", config)], json!({DEAD_LETTER_TOPIC: "dlq.central"}));
        assert_eq!(outcome(&plan), expected);
    }
}

#[test]
fn a_dead_letter_topic_is_withdrawn_only_if_the_team_has_lost_it() {
    let group = managing(group("shop", "a", json!({DEAD_LETTER_TOPIC: "dlq.bank.a"})), &[DEAD_LETTER_TOPIC]);
    for (current, keys) in [("dlq.shop.a", json!([])), ("dlq.bank.a", json!([DEAD_LETTER_TOPIC]))] {
        let [plan] = planned([&group], json!({DEAD_LETTER_TOPIC: current}));
        assert_eq!(outcome(&plan), json!(["NotAllowed", {}, keys, true]));
    }
}
