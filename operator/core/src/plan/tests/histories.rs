//! Random histories of spec changes and faults, for the properties of the planner.

use super::*;

/// A spec change, a fault, a reconciliation, or the passing of time.
#[derive(Debug, Clone)]
pub(super) enum Event {
    Scale(i32),
    Image(u8),
    AutomaticFeatures,
    Rebalance(Option<(u8, RebalanceState)>),
    /// New topics are placed on the first three brokers, which gives a rebalancing something to do.
    Skew,
    Setting(u8),
    Storage(u8, UpdateStrategy),
    Hibernate(bool),
    Crash(i32),
    /// The claim of a running broker is deleted by mistake.
    PruneClaim(i32),
    Unreachable(bool),
    /// The operator crashes after this number of writes.
    Reconcile {
        writes: usize,
    },
    Tick,
    /// Several reconciliations, so that longer operations also reach their later steps.
    Run(usize),
}

pub(super) fn event() -> impl Strategy<Value = Event> {
    let states = prop::sample::select(
        &[RebalanceState::Running, RebalanceState::Paused, RebalanceState::Cancelled][..],
    );
    prop_oneof![
        2 => prop::option::weighted(0.9, (0u8..2, states)).prop_map(Event::Rebalance),
        1 => Just(Event::Skew),
        1 => (3..=6).prop_map(Event::Scale),
        1 => (1u8..4).prop_map(Event::Image),
        1 => (1u8..4).prop_map(Event::Setting),
        1 => (9u8..12).prop_map(|size| Event::Storage(size, UpdateStrategy::InPlace)),
        1 => (9u8..12).prop_map(|size| Event::Storage(size, UpdateStrategy::Replace)),
        1 => any::<bool>().prop_map(Event::Hibernate),
        1 => (0..6).prop_map(Event::Crash),
        1 => (0..6).prop_map(Event::PruneClaim),
        1 => any::<bool>().prop_map(Event::Unreachable),
        6 => prop_oneof![Just(usize::MAX), 0usize..4].prop_map(|writes| Event::Reconcile { writes }),
        6 => Just(Event::Tick),
        1 => (1usize..25).prop_map(Event::Run),
        1 => Just(Event::AutomaticFeatures),
    ]
}

pub(super) fn happen(model: &mut Model, event: Event) {
    match event {
        Event::Scale(replicas) => model.cluster.spec.replicas = replicas,
        Event::Image(tag) => model.cluster.spec.image = Some(format!("ottla:{tag}")),
        Event::Setting(value) => {
            model.cluster.spec.config.insert("num.partitions".to_owned(), value.to_string());
        }
        Event::Storage(size, strategy) => {
            model.cluster.spec.storage.size = format!("{size}Gi");
            model.cluster.spec.storage.update_strategy = strategy;
        }
        Event::Hibernate(is) => model.cluster.spec.hibernate = is,
        Event::Crash(id) => model.crash(id),
        Event::PruneClaim(id) => model.prune_claim(id),
        Event::Unreachable(is) => model.is_unreachable = is,
        Event::Reconcile { writes } => {
            let plan = next(&model.observe());
            model.apply(&plan, writes);
        }
        Event::Rebalance(request) => {
            model.cluster.spec.rebalance = request.map(|(id, state)| moves::request(id, state));
        }
        Event::Skew => moves::skew(model, 6),
        Event::Tick => model.tick(),
        Event::Run(ticks) => model.run(ticks),
        Event::AutomaticFeatures => {
            model.cluster.spec.features = spec(json!({"features": {"upgrade": "Automatic"}})).features;
        }
    }
}

/// Withdraws the faults and requests that block the operator, and checks the state in which it comes to rest.
pub(super) fn assert_converges(model: &mut Model) {
    model.is_unreachable = false;
    if model.features.level == 10 && model.cluster.spec.image.as_deref() == Some("ottla:1") {
        model.cluster.spec.image = Some("ottla:2".to_owned());
    }
    model.cluster.spec.hibernate = false;
    if let Some(request) = &mut model.cluster.spec.rebalance {
        request.state = RebalanceState::Running;
    }
    if model.observe().claims.values().any(|claim| claim.is_terminating) {
        model.cluster.spec.storage.update_strategy = UpdateStrategy::Replace;
    }
    model.settle();
    assert!(model.executor.view().iter().all(|stored| stored.state.is_finished()));
    let wanted: Vec<i32> = model.cluster.spec.wanted_ids().collect();
    assert_eq!(model.pods(), wanted.clone());
    assert_eq!(model.registered(), wanted.clone());
    assert_eq!(model.claims(), wanted);
    assert!(model.observe().brokers.unwrap().brokers.values().all(|broker| broker.permit.is_none()));
    assert!(model.partitions.iter().all(|partition| partition.leader >= 0 && partition.isr.len() == 3));
}
