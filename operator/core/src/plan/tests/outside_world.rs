//! Random histories in which others change the claims, Secrets, pods and nodes of a cluster.

use super::comeback::choose_pool;
use super::histories::Event;
use super::*;
use crate::certificates::Authority;
use k8s_openapi::jiff::SignedDuration;

#[derive(Debug, Clone)]
enum Change {
    Common(Event),
    ChoosePool(&'static str),
    GrowClaim(i32),
    ExpandOffline(bool),
    DeleteCa(CaKind),
    RestoreCa(CaKind),
    Cordon(usize, bool),
    Relabel(usize, &'static str),
    SchedulerDown(bool),
    /// Minutes pass, and the operator reconciles a few times in each.
    Wait(i64),
}

fn change() -> impl Strategy<Value = Change> {
    let pool = || prop::sample::select(&["old", "new", "new", "other"][..]);
    let kind = || prop::sample::select(&CaKind::ALL[..]);
    let common = prop_oneof![
        1 => (3..=4).prop_map(Event::Scale),
        1 => (2u8..4).prop_map(Event::Image),
        1 => (9u8..12).prop_map(|size| Event::Storage(size, UpdateStrategy::InPlace)),
        2 => (9u8..12).prop_map(|size| Event::Storage(size, UpdateStrategy::Replace)),
        1 => any::<bool>().prop_map(Event::Hibernate),
        2 => (0..4).prop_map(Event::Crash),
        1 => (0..4).prop_map(Event::PruneClaim),
        5 => (0usize..6).prop_map(|writes| Event::Reconcile { writes }),
        3 => Just(Event::Tick),
    ];
    prop_oneof![
        17 => common.prop_map(Change::Common),
        2 => pool().prop_map(Change::ChoosePool),
        1 => (0..4).prop_map(Change::GrowClaim),
        1 => any::<bool>().prop_map(Change::ExpandOffline),
        1 => kind().prop_map(Change::DeleteCa),
        1 => kind().prop_map(Change::RestoreCa),
        1 => (0usize..6, any::<bool>()).prop_map(|(node, is)| Change::Cordon(node, is)),
        1 => (0usize..6, pool()).prop_map(|(node, pool)| Change::Relabel(node, pool)),
        1 => prop::bool::weighted(0.3).prop_map(Change::SchedulerDown),
        5 => (1i64..4).prop_map(Change::Wait),
    ]
}

struct World {
    model: Model,
    backups: BTreeMap<CaKind, Option<Authority>>,
}

impl World {
    fn new(is_secure: bool) -> Self {
        let listeners = is_secure.then(|| json!([{"name": "tls", "port": 9093}]));
        let mut model = settled(json!({"image": "ottla:2", "listeners": listeners}));
        model.nodes.are_readable = true;
        let backups = CaKind::ALL.map(|kind| (kind, model.security.ca(kind).clone())).into();
        Self { model, backups }
    }

    fn apply(&mut self, change: Change) {
        let model = &mut self.model;
        match change {
            Change::Common(event) => happen(model, event),
            Change::ChoosePool(pool) => choose_pool(model, pool),
            Change::GrowClaim(id) => model.grow_claim(id, "20Gi"),
            Change::ExpandOffline(is) => model.expands_offline = is,
            Change::DeleteCa(kind) => *model.security.ca(kind) = None,
            Change::RestoreCa(kind) => model.security.ca(kind).clone_from(&self.backups[&kind]),
            Change::Cordon(node, is) => model.nodes.cordon(node, is),
            Change::Relabel(node, pool) => model.nodes.relabel(node, pool),
            Change::SchedulerDown(is) => model.nodes.is_scheduler_down = is,
            Change::Wait(minutes) => {
                for _ in 0..minutes {
                    model.security.now += SignedDuration::from_mins(1);
                    run_with_status(model, 3);
                }
            }
        }
        for (kind, backup) in &self.backups {
            let present = model.security.ca(*kind).as_ref().map(Authority::bundle);
            assert!(
                present.is_none() || present == backup.as_ref().map(Authority::bundle),
                "a CA was replaced"
            );
        }
    }

    fn assert_converges_or_stalls(&mut self) {
        for _ in 0..90 {
            self.apply(Change::Wait(1));
            let is = |kind, status| condition(&self.model, kind).starts_with(status);
            if is("Stalled", "True") || is("Progressing", "False") && is("Healthy", "True") {
                return;
            }
        }
        panic!("the cluster neither converges nor stalls: {:#?}", self.model.cluster.status);
    }

    /// Follows the remedies that need no new volume, but for deleted claims and a lowered size.
    fn repair(&mut self) {
        CaKind::ALL.into_iter().for_each(|kind| self.apply(Change::RestoreCa(kind)));
        (0..6).for_each(|node| self.apply(Change::Cordon(node, false)));
        self.apply(Change::SchedulerDown(false));
        let spec = &mut self.model.cluster.spec;
        spec.pod_template.node_selector.clear();
        spec.storage.update_strategy = UpdateStrategy::Replace;
        spec.hibernate = false;
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, ..ProptestConfig::default() })]

    /// The model asserts that no last copy is destroyed, and that no pod is stopped for good.
    #[test]
    fn every_state_converges_or_stalls_and_can_be_repaired(
        changes in prop::collection::vec(change(), 1..50),
        is_secure in prop::bool::weighted(0.2),
    ) {
        let mut world = World::new(is_secure);
        for change in changes {
            world.apply(change);
        }
        world.assert_converges_or_stalls();
        world.repair();
        world.model.settle();
        run_with_status(&mut world.model, 1);
        assert_condition(&world.model, "Stalled", &["absent"]);
        assert_condition(&world.model, "Healthy", &["True"]);
    }
}
