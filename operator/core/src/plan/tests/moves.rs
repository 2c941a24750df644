//! Scaling and rebalancing through the controller's executor.

use super::*;
use ottla_types::move_plan::MovePlanState;

pub(super) fn request(id: u8, state: RebalanceState) -> Rebalance {
    Rebalance { id: id.to_string(), proposal: None, state, bytes_per_second: None, max_moves: None }
}

/// Adds partitions on the first three brokers, if those are available.
pub(super) fn skew(model: &mut Model, count: usize) {
    let observed = model.observe();
    if (0..3).all(|id| observed.is_available(id)) {
        for _ in 0..count {
            let (topic, replicas) = (format!("t{}", model.partitions.len()), vec![0, 1, 2]);
            let partition = crate::observed::PartitionView {
                topic,
                isr: replicas.clone(),
                replicas,
                ..Default::default()
            };
            model.partitions.push(partition);
        }
    }
}

fn with_executor(replicas: i32) -> Model {
    settled(json!({"replicas": replicas, "image": "ottla:2", "rollout": {"maxMoves": 1}}))
}

fn replicas_on(model: &Model, broker: i32) -> usize {
    model.partitions.iter().filter(|partition| partition.is_on(broker)).count()
}

fn rebalance(model: &mut Model, request: Option<Rebalance>, turns: usize) -> RebalanceStatus {
    model.cluster.spec.rebalance = request;
    run_with_status(model, turns);
    model.status().rebalance.clone().unwrap()
}

#[test]
fn scaling_submits_one_plan_whose_rate_follows_the_spec() {
    let mut model = with_executor(3);
    for (replicas, expected) in [(4, 9), (3, 0)] {
        (model.cluster.spec.replicas, model.executor) = (replicas, Default::default());
        model.run(7);
        model.cluster.spec.rollout.move_bytes_per_second = Some(replicas.into());
        model.settle();
        assert_eq!((replicas_on(&model, 3), model.executor.submissions), (expected, 1));
        assert_eq!(model.executor.view()[0].bytes_per_second, replicas as u64);
    }
}

#[test]
fn a_scale_up_does_not_even_out_the_counts_that_the_brokers_have_weighed() {
    let mut model = with_executor(3);
    model.cluster.spec.replicas = 4;
    for _ in 0..40 {
        let mut plan = next(&model.observe());
        for step in &mut plan.steps {
            if let Step::SubmitMoves(new) = step {
                new.moves.retain(|to| to.replicas.contains(&3));
                new.moves.truncate(2);
            }
        }
        model.apply(&plan, usize::MAX);
        model.tick();
    }
    assert!(next(&model.observe()).is_idle());
    assert_eq!((replicas_on(&model, 3), model.executor.submissions), (2, 1));
}

#[test]
fn a_drain_respects_a_pause_and_is_cancelled_with_its_scale_down() {
    let mut model = with_executor(4);
    model.cluster.spec.replicas = 3;
    model.run(2);
    model.executor.alter("operator/drain", MovePlanAction::Pause, &mut model.partitions);
    model.run(20);
    assert_eq!(wait_of(&model), Some(WaitReason::Paused));
    model.cluster.spec.replicas = 4;
    model.settle();
    assert_eq!((model.executor.view()[0].state, replicas_on(&model, 3)), (MovePlanState::Cancelled, 8));
}

#[test]
fn a_rebalancing_can_be_paused_and_throttled_and_runs_once() {
    let mut model = with_executor(4);
    skew(&mut model, 12);
    let running = request(1, RebalanceState::Running);
    assert_eq!(rebalance(&mut model, Some(running.clone()), 3).phase, RebalancePhase::Running);
    assert_condition(&model, "Progressing", &["True/Rebalance", "1 of"]);
    let paused = Rebalance { bytes_per_second: Some(5), ..request(1, RebalanceState::Paused) };
    let status = rebalance(&mut model, Some(paused), 30);
    assert_eq!((status.phase, status.bytes_per_second), (RebalancePhase::Paused, Some(5)));
    assert!(status.done < status.total);
    let status = rebalance(&mut model, Some(running.clone()), 30);
    assert_eq!(
        (status.phase, status.done, replicas_on(&model, 3)),
        (RebalancePhase::Completed, status.total, 18)
    );
    skew(&mut model, 12);
    model.status().rebalance = None;
    assert_eq!(rebalance(&mut model, Some(running.clone()), 3), status, "the controller remembers it");
    model.executor.plans.clear();
    assert_eq!(rebalance(&mut model, Some(running), 3), status, "the status remembers it");
    rebalance(&mut model, Some(request(2, RebalanceState::Running)), 30);
    assert_eq!((replicas_on(&model, 3), model.executor.submissions), (27, 2));
}

#[test]
fn a_rebalancing_ends_when_it_is_cancelled_or_removed_or_the_cluster_is_scaled() {
    let [paused, cancelled] =
        [RebalanceState::Paused, RebalanceState::Cancelled].map(|it| Some(request(1, it)));
    for (changed, replicas) in [(cancelled, 4), (None, 4), (paused.clone(), 3), (paused, 5)] {
        let mut model = with_executor(4);
        skew(&mut model, 12);
        rebalance(&mut model, Some(request(1, RebalanceState::Running)), 3);
        model.cluster.spec.replicas = replicas;
        assert_eq!(rebalance(&mut model, changed, 40).phase, RebalancePhase::Cancelled);
        assert_condition(&model, "Progressing", &["False"]);
        assert_eq!(model.pods().len(), replicas as usize);
    }
}

#[test]
fn spreading_in_small_steps_ends() {
    for (max_moves, partitions) in [(1, 12), (2, 18), (2, 24), (2, 30), (3, 36)] {
        let mut model =
            settled(json!({"replicas": 4, "image": "ottla:1", "rollout": {"maxMoves": max_moves}}));
        skew(&mut model, partitions);
        model.cluster.spec.replicas = 6;
        model.settle();
        let counts: Vec<_> = (0..6).map(|broker| replicas_on(&model, broker)).collect();
        assert!(counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1, "{counts:?}");
    }
}
