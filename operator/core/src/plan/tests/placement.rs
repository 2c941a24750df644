//! Every plan keeps the racks of a Topic. The model asserts that after each tick.

use super::storage::volumes;
use super::*;
use crate::observed::{PartitionView, TopicRulesView};
use ottla_types::tolerance::TopicRules;

/// Adds `count` topics on `replicas` that are restricted to `racks`.
pub(super) fn pin(model: &mut Model, count: usize, replicas: &[i32], racks: &[&str]) {
    for _ in 0..count {
        let topic = format!("pinned{}", model.partitions.len());
        model.zones.placements.insert(topic.clone(), racks.iter().map(|rack| (*rack).to_owned()).collect());
        let (leader, isr) = (replicas[0], replicas.to_vec());
        model.partitions.push(PartitionView {
            topic,
            leader,
            replicas: isr.clone(),
            isr,
            ..Default::default()
        });
    }
}

fn pinned_on(model: &Model, broker: i32) -> usize {
    model.partitions.iter().filter(|it| it.topic.starts_with("pinned") && it.is_on(broker)).count()
}

#[test]
fn spreading_and_draining_keep_the_racks() {
    let mut model = settled(json!({"rack": {}}));
    pin(&mut model, 30, &[0], &["z0"]);
    model.cluster.spec.replicas = 6;
    model.settle();
    assert!(pinned_on(&model, 3) > 0);
    model.cluster.spec.replicas = 3;
    model.settle();
    assert_eq!(pinned_on(&model, 0), 30);
}

#[test]
fn a_move_to_another_pool_keeps_the_racks() {
    let mut model = settled(json!({"image": "ottla:6", "rack": {}, "rollout": {"clientRefreshSeconds": 0}}));
    pin(&mut model, 6, &[0], &["z0"]);
    model.cluster.spec.replicas = 0;
    model.cluster.spec.pools = spec(json!({"pools": [{"name": "new", "firstId": 300, "replicas": 3}]})).pools;
    model.settle();
    assert_eq!((model.pods(), pinned_on(&model, 300)), (vec![300, 301, 302], 6));
}

#[test]
fn a_rebalancing_keeps_the_racks_of_a_topic_or_of_its_setting() {
    let mut model = settled(json!({"image": "ottla:2", "rack": {}}));
    pin(&mut model, 6, &[0], &["z0"]);
    model.cluster.spec.rebalance = Some(moves::request(1, RebalanceState::Running));
    let moved = |topic_rules| {
        let plan = next(&Observed { topic_rules, ..model.observe() });
        let submitted = plan.steps.iter().find_map(|step| match step {
            Step::SubmitMoves(plan) => {
                Some(plan.moves.iter().filter(|to| to.topic.starts_with("pinned")).count())
            }
            _ => None,
        });
        (submitted, plan.needs_topic_rules)
    };
    let setting =
        |racks: &Vec<String>| TopicRules { min_insync_replicas: 1, racks: racks.clone(), is_weak: false };
    let stored =
        model.zones.placements.iter().map(|(topic, racks)| (topic.clone(), setting(racks))).collect();
    assert_eq!(moved(Some(Ok(TopicRulesView::default()))), (Some(4), false));
    assert_eq!(moved(model.observe().topic_rules), (Some(0), false));
    assert_eq!(moved(Some(Ok(TopicRulesView { stored, ..Default::default() }))), (Some(0), false));
    assert_eq!(moved(None), (None, true));
    assert_eq!(moved(Some(Err("timed out".to_owned()))), (None, false));
}

#[test]
fn a_scale_down_that_cannot_keep_the_racks_cordons_nothing() {
    let mut model = settled(json!({"replicas": 4, "rack": {}}));
    pin(&mut model, 1, &[0, 3], &["z0"]);
    model.cluster.spec.replicas = 3;
    let before = model.partitions.clone();
    run_with_status(&mut model, 10);
    assert_condition(
        &model,
        "Stalled",
        &["ScaleDownRefused", "topic pinned12 needs 2 brokers in the racks z0"],
    );
    assert!(model.status().leaving.is_empty());
    assert_eq!(model.partitions, before);
    model.zones.placements.clear();
    model.settle();
    assert_eq!(model.pods(), [0, 1, 2]);
}

#[test]
fn single_replicas_leave_a_stopping_broker_within_their_racks() {
    let changes: [fn(&mut ClusterSpec); 2] =
        [|spec| spec.storage.class = Some("fast".to_owned()), |spec| spec.image = Some("ottla:2".to_owned())];
    for change in changes {
        let mut model = settled(json!({
            "replicas": 4, "rack": {}, "storage": {"updateStrategy": "Replace"}, "rollout": {"singleReplica": "MoveAway"},
        }));
        pin(&mut model, 2, &[0], &["z0"]);
        change(&mut model.cluster.spec);
        model.settle();
        assert_eq!(model.restarted.len(), 4);
    }
}

#[test]
fn a_volume_is_kept_if_its_single_replica_has_no_other_broker() {
    let mut model = settled(json!({"rack": {}, "storage": {"updateStrategy": "Replace"}}));
    pin(&mut model, 1, &[1], &["z1"]);
    let before = volumes(&model);
    model.cluster.spec.storage.class = Some("fast".to_owned());
    run_with_status(&mut model, 20);
    assert_eq!(volumes(&model)[1], before[1]);
    assert_condition(&model, "Stalled", &["NoPlacement", "pinned12-0"]);
}
