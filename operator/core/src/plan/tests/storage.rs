use super::*;
use crate::observed::{ClaimView, PartitionView};
use k8s_openapi::jiff::SignedDuration;

pub(super) fn volumes(model: &Model) -> Vec<String> {
    model.observe().claims.into_values().map(|claim| claim.uid).collect()
}

fn blocked(model: &Model) -> String {
    next(&model.observe()).storage_blocked.unwrap_or_default()
}

pub(super) fn single_replica(broker: i32) -> PartitionView {
    PartitionView {
        topic: "single".to_owned(),
        leader: -1,
        replicas: vec![broker],
        isr: vec![broker],
        ..PartitionView::default()
    }
}

#[test]
fn a_refused_expansion_blocks_nothing_and_can_be_reverted() {
    let mut model = settled(json!({}));
    model.refuses_expansion = true;
    model.cluster.spec.storage.size = "10Ti".to_owned();
    model.cluster.spec.image = Some("ottla:2".to_owned());
    for (replicas, hibernate, pods) in [(5, false, 5), (4, false, 4), (4, true, 0), (4, false, 4)] {
        (model.cluster.spec.replicas, model.cluster.spec.hibernate) = (replicas, hibernate);
        model.run(60);
        assert_eq!(model.pods().len(), pods);
        assert!(model.pods().into_iter().all(|id| model.pod(id).image == "ottla:2"));
    }
    model.cluster.spec.storage.size = "10240Mi".to_owned();
    assert_eq!((model.settle(), blocked(&model)), (0, String::new()));
}

#[test]
fn volumes_are_replaced_only_on_request() {
    for storage in [json!({"size": "1Gi"}), json!({"class": "fast"})] {
        let mut model = settled(json!({}));
        let before = volumes(&model);
        model.cluster.spec.storage = serde_json::from_value(storage).unwrap();
        model.run(30);
        assert_eq!(volumes(&model), before);
        assert!(blocked(&model).contains("updateStrategy"));
        model.cluster.spec.storage.update_strategy = UpdateStrategy::Replace;
        model.settle();
        assert!(volumes(&model).iter().all(|uid| !before.contains(uid)));
        assert_eq!(claims::outdated(&model.observe()).count(), 0);
    }
}

#[test]
fn a_corrected_template_is_applied_in_a_later_second_than_the_unbound_claim_was_created() {
    let mut model = settled(json!({}));
    model.cluster.spec.storage.size = "20Gi".to_owned();
    for (is_bound, age_seconds, expected) in
        [(false, 0, false), (false, 1, false), (false, 2, true), (false, -3600, true), (true, 0, true)]
    {
        let mut observed = model.observe();
        let created_at = Some(observed.now - SignedDuration::from_secs(age_seconds));
        for claim in observed.claims.values_mut() {
            *claim = ClaimView { size: Some("20Gi".to_owned()), created_at, is_bound, ..claim.clone() };
        }
        assert_eq!(
            next(&observed).recreates_set.is_some(),
            expected,
            "bound: {is_bound}, age: {age_seconds} s"
        );
    }
}

#[test]
fn a_replacement_that_cannot_succeed_does_not_start() {
    for (replicas, size, expected) in
        [(1, "1Gi", "3 brokers"), (2, "1Gi", "3 brokers"), (3, "10Mi", "too many")]
    {
        let mut model = settled(json!({"replicas": replicas, "storage": {"updateStrategy": "Replace"}}));
        let before = model.observe().pods;
        model.cluster.spec.storage.size = size.to_owned();
        model.run(30);
        assert_eq!(model.observe().pods, before);
        assert!(blocked(&model).contains(expected));
    }
}

#[test]
fn a_stopped_broker_keeps_its_volume_if_anything_changed_after_the_permit() {
    let changes: [fn(&mut Model); 5] = [
        |model| model.partitions.push(single_replica(1)),
        |model| model.partitions[0].isr = vec![0],
        |model| model.is_unreachable = true,
        |model| model.cluster.spec.paused = true,
        |model| model.cluster.spec.storage.class = None,
    ];
    for change in changes {
        let mut model = settled(json!({"storage": {"updateStrategy": "Replace"}}));
        let before = volumes(&model);
        model.cluster.spec.storage.class = Some("fast".to_owned());
        model.run(3);
        assert!(model.pod(1).has_volume_finalizer);
        change(&mut model);
        model.run(3);
        assert!(!model.pod(1).has_volume_finalizer);
        assert_eq!(volumes(&model), before);
    }
}

#[test]
fn the_volume_of_a_lost_node_is_replaced_after_the_timeout_unless_it_holds_a_last_replica() {
    for (timeout, has_last_replica, is_replaced) in
        [(None, false, false), (Some(61), false, false), (Some(60), true, false), (Some(60), false, true)]
    {
        let mut model = settled(json!({"storage": {"lostNodeTimeoutSeconds": timeout}}));
        let before = volumes(&model);
        model.partitions.extend(has_last_replica.then(|| single_replica(2)));
        model.lose_node(2, 60);
        model.run(20);
        assert_eq!((volumes(&model) != before, model.pod(2).is_ready), (is_replaced, is_replaced));
        assert_eq!(blocked(&model).contains("single-0"), has_last_replica);
    }
}

fn capacities(model: &Model) -> Vec<String> {
    model.observe().claims.into_values().filter_map(|claim| claim.capacity).collect()
}

#[test]
fn a_claim_that_a_resizer_grew_is_outdated_only_when_the_spec_is_lowered() {
    for strategy in ["InPlace", "Replace"] {
        let mut model = settled(json!({"storage": {"updateStrategy": strategy}}));
        model.grow_claim(1, "20Gi");
        assert_eq!((model.settle(), blocked(&model)), (0, String::new()));
        model.cluster.spec.storage.size = "15Gi".to_owned();
        model.settle();
        assert_eq!(capacities(&model), ["15Gi", "20Gi", "15Gi"]);
        assert_eq!(blocked(&model), "");
        model.cluster.spec.storage.size = "12Gi".to_owned();
        assert_eq!(claims::outdated(&model.observe()).count(), 3);
    }
}

#[test]
fn a_file_system_that_does_not_grow_online_gets_one_restart() {
    let mut model = settled(json!({}));
    let before = uids(&model);
    model.expands_offline = true;
    model.cluster.spec.storage.size = "20Gi".to_owned();
    model.run(170);
    assert_eq!((uids(&model), wait_of(&model)), (before, Some(WaitReason::Expansion)));
    model.settle();
    assert_eq!(capacities(&model), ["20Gi"; 3]);
    assert_eq!(model.restarted.len(), 3);
}

#[test]
fn volumes_are_expanded_during_hibernation() {
    let mut model = settled(json!({}));
    model.expands_offline = true;
    model.cluster.spec.hibernate = true;
    model.settle();
    model.cluster.spec.storage.size = "20Gi".to_owned();
    model.settle();
    model.cluster.spec.hibernate = false;
    model.settle();
    assert_eq!(capacities(&model), ["20Gi"; 3]);
    assert_eq!(model.restarted.len(), 0);
}

#[test]
fn a_broker_that_lags_on_a_full_volume_gets_a_larger_one_first() {
    for (size, is_full, expected) in [("20Gi", true, Some(2)), ("20Gi", false, None), ("5Gi", true, None)] {
        let mut model = settled(json!({}));
        model.cluster.spec = spec(json!({
            "storage": {"size": size, "class": "fast", "updateStrategy": "Replace"},
            "rollout": {"paused": true},
        }));
        model.refuses_expansion = true;
        model.run(20);
        model.cluster.spec.rollout.paused = false;
        let mut observed = model.observe();
        let lagging = observed.brokers.as_mut().unwrap().brokers.get_mut(&2).unwrap();
        lagging.is_caught_up = false;
        lagging.is_full = is_full;
        let stopped = match next(&observed).disruption {
            Some(Disruption::Restart(choices)) => Some(choices[0].broker),
            _ => None,
        };
        assert_eq!(stopped, expected, "{size}, full: {is_full}");
    }
}
