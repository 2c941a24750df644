mod promotion;
mod settings;

use super::*;
use crate::conditions;
use k8s_openapi::ByteString;
use ottla_types::mirror::HandoverReport;
use serde_json::{Value, from_value, json};

const PASSWORD: &str = "hunter2";

struct World {
    mirror: Mirror,
    view: MirrorsView,
}

impl World {
    /// A Mirror that the brokers do not have yet.
    fn new() -> Self {
        let source = json!({"bootstrapServers": ["old:9093"], "secretName": "reader"});
        let spec = json!({"clusterRef": {"name": "prod", "namespace": "shop"}, "source": source});
        let mirror =
            from_value(json!({"metadata": {"name": "old", "namespace": "shop"}, "spec": spec})).unwrap();
        let mut world = Self { mirror, view: MirrorsView::default() };
        world.secret("reader", "1", &[("username", "reader"), ("password", PASSWORD), ("ca.crt", "CA")]);
        world
    }

    /// A Mirror whose topics `a` and `b` have caught up.
    fn running() -> Self {
        let mut world = Self::new();
        let mut config = world.step()["create"]["config"].take();
        config["sasl.jaas.config"] = Value::Null;
        world.view.mirrors =
            from_value(json!([{"name": "old", "source_cluster_id": "id", "config": config}])).unwrap();
        assert_eq!(world.step(), json!({"start": {"topics": [".*"], "existing": "keep"}}));
        world.described().started.push(".*".to_owned());
        world.states("MIRRORING", "MIRRORING");
        world.rests_at(&["Mirroring", "CaughtUp"]);
        world
    }

    fn secret(&mut self, name: &str, version: &str, values: &[(&str, &str)]) {
        let data: BTreeMap<_, _> =
            values.iter().map(|&(key, value)| (key, ByteString(value.into()))).collect();
        let secret =
            json!({"metadata": {"name": name, "uid": "u", "resourceVersion": version}, "data": data});
        self.view.secrets.insert(name.to_owned(), Ok(from_value(secret).unwrap()));
    }

    fn set(&mut self, field: &str, value: Value) {
        let mut spec = json!(self.mirror.spec);
        spec[field] = value;
        self.mirror.spec = from_value(spec).unwrap();
    }

    fn described(&mut self) -> &mut Described {
        &mut self.view.mirrors[0]
    }

    fn partition(&mut self, topic: usize) -> &mut ottla_types::mirror::PartitionStatus {
        &mut self.described().topics[topic].partitions[0]
    }

    fn states(&mut self, a: &str, b: &str) {
        let partition =
            |state| json!([{"state": state, "end_offset": 7, "source_end_offset": 9, "lag_ms": 2000}]);
        let topics =
            [("a", a), ("b", b)].map(|(name, state)| json!({"name": name, "partitions": partition(state)}));
        self.described().topics = from_value(json!(topics)).unwrap();
    }

    fn plan(&self) -> MirrorPlan {
        let plan = plan(&self.mirror, ClusterState::Up(&self.view));
        assert!(!format!("{plan:?}").contains(PASSWORD));
        plan
    }

    /// Stores the outcome of a plan, and returns its action.
    fn step(&mut self) -> Value {
        self.step_with(&HandoverReport::default())
    }

    /// The brokers respond to a handover with `report`.
    fn step_with(&mut self, report: &HandoverReport) -> Value {
        let mut plan = self.plan();
        let mut sent = json!(plan.action);
        for handover in plan.handovers.clone() {
            plan.record(&self.mirror, &handover, report);
            sent[handover.request.intent.unwrap().name()] = json!(handover.request.topics);
        }
        self.mirror.metadata.finalizers = plan.needs_finalizer.then(|| vec![Mirror::FINALIZER.to_owned()]);
        self.mirror.status = Some(plan.status);
        sent
    }

    fn fail(&mut self) {
        let mut plan = self.plan();
        plan.refuse(&self.mirror, "timed out");
        self.mirror.status = Some(plan.status);
    }

    /// Asserts that nothing is sent, and that the conditions have these reasons.
    #[track_caller]
    fn rests_at(&mut self, reasons: &[&str]) -> MirrorStatus {
        assert_eq!(self.step(), Value::Null);
        let status = self.mirror.status.clone().unwrap();
        assert_eq!(status.conditions.iter().map(|it| &it.reason).collect::<Vec<_>>(), reasons);
        status
    }
}

#[test]
fn only_a_new_pattern_is_started() {
    let mut world = World::running();
    world.described().started = vec!["a".to_owned()];
    world.set("topics", json!({"include": ["a", "c"]}));
    world.described().config = from_value(world.step()["update"]["config"].take()).unwrap();
    assert_eq!(world.step(), json!({"start": {"topics": ["c"], "existing": "keep"}}));
}

#[test]
fn a_pause_needs_no_secret_and_a_resumption_follows_new_settings() {
    let mut world = World::running();
    let secrets = std::mem::take(&mut world.view.secrets);
    world.set("paused", json!(true));
    assert_eq!(world.step(), json!({"pause": {"topics": []}}));
    world.described().is_paused = true;
    world.states("PAUSED", "PAUSED");
    world.rests_at(&["Paused", "Behind"]);
    world.view.secrets = secrets;
    world.set("paused", json!(false));
    world.set("groups", json!({"include": []}));
    world.described().config = from_value(world.step()["update"]["config"].take()).unwrap();
    assert_eq!(world.step(), json!({"resume": {"topics": []}}));
}

#[test]
fn deleting_the_resource_pauses_the_mirror_unless_all_topics_are_writable() {
    for (state, action) in
        [("MIRRORING", json!({"pause": {"topics": []}})), ("STOPPED", json!({"delete": {}}))]
    {
        let mut world = World::running();
        world.states("STOPPED", state);
        world.set("promote", json!([{"topics": [".*"], "force": true}]));
        world.mirror.metadata.deletion_timestamp = from_value(json!("2026-01-01T00:00:00Z")).unwrap();
        assert!(plan(&world.mirror, ClusterState::Unreachable("down")).needs_finalizer);
        assert!(!plan(&world.mirror, ClusterState::Missing).needs_finalizer);
        assert_eq!((world.step(), world.mirror.has_finalizer()), (action, false));
    }
}

#[test]
fn a_mirror_that_was_deleted_by_hand_is_not_created_again() {
    let mut world = World::running();
    world.view.mirrors.clear();
    world.rests_at(&["Missing", "NotStarted", "Missing"]);
}

#[test]
fn a_team_can_neither_steer_nor_see_a_mirror_of_the_same_name() {
    let mut world = World::running();
    (world.mirror.metadata.namespace, world.mirror.status) = (Some("team".to_owned()), None);
    world.set("promote", json!([{"topics": [".*"], "force": true}]));
    assert_eq!(
        world.rests_at(&["NotAllowed", "NotStarted", "Waiting", "NotAllowed"]).source_cluster_id,
        None
    );
    assert!(secret_names(&[&world.mirror]).is_empty());
    assert_eq!(MirroredTopics::new([].into(), &[world.mirror]).wait_message("a", false), None);
}

#[test]
fn failures_and_late_records_are_reported_once() {
    let mut world = World::running();
    let before = world.rests_at(&["Mirroring", "CaughtUp"]);
    assert_eq!((before.lag_records, before.lag_seconds), (Some(4), Some(2)));
    world.states("FAILED", "STOPPED");
    world.partition(0).failure =
        from_value(json!({"cause": "diverged", "message": "", "truncate_to": 5})).unwrap();
    world.partition(1).stop_offset = Some(6);
    let after = world.rests_at(&["PartitionsFailed", "Behind", "PartitionsFailed"]);
    assert!(after.failures[0].remedy.contains("recover old --topics a --truncate"));
    assert_eq!(
        json!([after.topics, after.late_records, after.lag_records]),
        json!([{"FAILED": 1, "STOPPED": 1}, {"b": 3}, 2])
    );
    let reasons: Vec<_> = events(&before, &after).into_iter().map(|event| event.reason).collect();
    assert_eq!(reasons, ["PartitionsFailed", "LateRecords"]);
    assert_eq!(events(&after, &world.plan().status), []);
}

#[test]
fn an_unknown_lag_is_neither_zero_nor_caught_up() {
    let mut world = World::running();
    let stale = plan(&world.mirror, ClusterState::Unreachable("down")).status;
    assert_eq!((stale.lag_records, conditions::is_true(&stale.conditions, "CaughtUp")), (None, false));
    world.described().source_error = Some("timed out".to_owned());
    assert_eq!(world.plan().status.lag_records, None);
    *world.partition(1) = Default::default();
    let status = world.rests_at(&["SourceUnreachable", "Behind"]);
    assert_eq!((status.lag_records, status.lag_seconds), (None, None));
}

#[test]
fn a_new_topic_waits_only_until_its_selection_has_started() {
    let waits = |world: &World| {
        let topics = MirroredTopics::new(["a".to_owned()].into(), std::slice::from_ref(&world.mirror));
        [("a", true), ("local", true), ("new", false), ("tmp-1", false)]
            .map(|(name, exists)| topics.wait_message(name, exists).is_some())
    };
    let mut world = World::new();
    for include in [".*", "*"] {
        world.set("topics", json!({"include": [include], "exclude": ["tmp-.*"]}));
        assert_eq!(waits(&world), [true, false, true, false]);
    }
    world.rests_at(&["Invalid", "NotStarted", "Invalid"]);
    assert_eq!(waits(&World::running()), [true, false, false, false]);
}
