mod placement;

use super::*;
use crate::observed::BrokerView;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use ottla_types::move_plan::{MovePlanState, MovePlanStatus};
use serde_json::json;

fn topic(name: &str, spec: serde_json::Value) -> Topic {
    let mut whole = json!({"clusterRef": {"name": "demo"}, "partitions": 2});
    whole.as_object_mut().unwrap().extend(spec.as_object().unwrap().clone());
    let mut topic = Topic::new(name, serde_json::from_value(whole).unwrap());
    topic.metadata.generation = Some(1);
    topic.metadata.creation_timestamp = Some(Time(Timestamp::UNIX_EPOCH));
    topic
}

fn known(mut topic: Topic, id: &str, keys: &[&str]) -> Topic {
    let keys = keys.iter().map(|key| (*key).to_owned()).collect();
    topic.status =
        Some(TopicStatus { topic_id: Some(id.to_owned()), config_keys: keys, ..TopicStatus::default() });
    topic
}

/// The metadata of a cluster with three brokers in three racks.
struct Metadata {
    view: BrokersView,
    teams: Vec<Team>,
    ids: BTreeMap<String, String>,
    configs: BTreeMap<String, Properties>,
}

impl Metadata {
    fn new() -> Self {
        let broker = |id: i32| {
            let rack = Some(format!("z{id}"));
            (id, BrokerView { is_active: true, is_caught_up: true, rack, ..BrokerView::default() })
        };
        let view = BrokersView { brokers: (0..3).map(broker).collect(), ..BrokersView::default() };
        Self { view, teams: vec![], ids: BTreeMap::new(), configs: BTreeMap::new() }
    }

    fn with(mut self, name: &str, id: &str, partitions: i32, replicas: &[i32]) -> Self {
        self.ids.insert(name.to_owned(), id.to_owned());
        self.configs.insert(name.to_owned(), Properties::new());
        for partition in 0..partitions {
            self.view.partitions.push(PartitionView {
                topic: name.to_owned(),
                partition,
                leader: replicas[0],
                replicas: replicas.to_vec(),
                isr: replicas.to_vec(),
                ..PartitionView::default()
            });
        }
        self
    }

    fn configured(mut self, name: &str, settings: &[(&str, &str)]) -> Self {
        let settings = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        self.configs.insert(name.to_owned(), settings.collect());
        self
    }

    fn plan(&self, topics: &[&Topic]) -> Vec<TopicPlan> {
        let mirrored = MirroredTopics::default();
        let cluster = ClusterState::Up(TopicsView {
            brokers: &self.view,
            teams: &self.teams,
            move_limits: MoveLimits::default(),
            ids: &self.ids,
            configs: &self.configs,
            mirrored: &mirrored,
        });
        plan(&ObservedTopics { resources: topics, cluster })
    }

    fn plan_one(&self, topic: &Topic) -> (Vec<Action>, String, TopicStatus) {
        let plan = self.plan(&[topic]).remove(0);
        (plan.actions, reason(&plan.status), plan.status)
    }
}

fn reason(status: &TopicStatus) -> String {
    status.conditions.iter().find(|condition| condition.type_ == "Ready").unwrap().reason.clone()
}

#[test]
fn only_a_refusal_for_a_mirror_has_the_reason_mirrored() {
    let messages =
        ["POLICY_VIOLATION: mirror old copies it", "POLICY_VIOLATION: too many", "topic mirror is invalid"];
    assert_eq!(messages.map(|it| is_mirrored(&failed(&topic("t", json!({})), it))), [true, false, false]);
}

#[test]
fn a_missing_topic_is_created_from_its_spec() {
    let topic =
        topic("orders", json!({"partitions": 6, "replicationFactor": 3, "config": {"retention.ms": "1"}}));
    let (actions, state, status) = Metadata::new().plan_one(&topic);
    let [Action::Create { partitions: 6, replication_factor: Some(3), config, .. }] = &actions[..] else {
        panic!("{actions:?}")
    };
    assert_eq!((config["retention.ms"].as_str(), state.as_str()), ("1", "Creating"));
    assert_eq!(status.config_keys, ["retention.ms"]);
}

#[test]
fn an_up_to_date_topic_is_ready_and_unchanged() {
    let topic = topic("orders", json!({"replicationFactor": 3}));
    let (actions, state, status) = Metadata::new().with("orders", "A", 2, &[0, 1, 2]).plan_one(&topic);
    assert!(actions.is_empty());
    assert_eq!((state.as_str(), status.topic_id.as_deref()), ("Ready", Some("A")));
    assert_eq!(status.partitions.unwrap().count, 2);
}

#[test]
fn partitions_grow_and_never_shrink() {
    let brokers = Metadata::new().with("orders", "A", 2, &[0]);
    let (actions, ..) = brokers.plan_one(&topic("orders", json!({"partitions": 5})));
    assert_eq!(actions, [Action::CreatePartitions { count: 5, assignments: None }]);
    let (actions, state, _) = brokers.plan_one(&topic("orders", json!({"partitions": 1})));
    assert_eq!((actions.len(), state.as_str()), (0, "PartitionsCannotShrink"));
}

#[test]
fn a_new_replication_factor_starts_and_tracks_a_reassignment() {
    let more = topic("orders", json!({"replicationFactor": 3}));
    let mut brokers = Metadata::new().with("orders", "A", 2, &[0]);
    let (actions, ..) = brokers.plan_one(&more);
    let [Action::SubmitMoves(NewMovePlan { moves, .. })] = &actions[..] else { panic!("{actions:?}") };
    assert!(moves.len() == 2 && moves.iter().all(|to| to.replicas.len() == 3 && to.replicas[0] == 0));
    for partition in &mut brokers.view.partitions {
        partition.replicas = vec![0, 1, 2];
        partition.adding = vec![1, 2];
        partition.is_moving = true;
    }
    let (actions, state, status) = brokers.plan_one(&more);
    assert!(is_moving(&status) && !is_moving(&failed(&more, "timeout")));
    assert_eq!((actions.len(), state.as_str(), status.partitions.unwrap().moving), (0, "Moving", 2));
    let (actions, state, _) = brokers.plan_one(&topic("orders", json!({"replicationFactor": 4})));
    assert_eq!((actions.len(), state.as_str()), (0, "Moving"));
    let brokers = Metadata::new().with("orders", "A", 2, &[0]);
    let (_, state, _) = brokers.plan_one(&topic("orders", json!({"replicationFactor": 4})));
    assert_eq!(state, "NoPlacement");
}

#[test]
fn a_new_replication_factor_is_submitted_once_and_cancelled_when_it_is_undone() {
    let with_factor = |factor| topic("orders", json!({"replicationFactor": factor}));
    let mut brokers = Metadata::new().with("orders", "A", 2, &[0]);
    let (actions, ..) = brokers.plan_one(&with_factor(3));
    let [Action::SubmitMoves(new)] = &actions[..] else { panic!("{actions:?}") };
    let (name, reason) = (new.name.clone(), new.reason.clone());
    let stored = MovePlanStatus { name, reason, state: MovePlanState::Running, ..Default::default() };
    brokers.view.move_plans = vec![stored];
    let cancel = Action::AlterMoves { name: "operator/topic/A".to_owned(), action: MovePlanAction::Cancel };
    for (factor, expected) in [(3, vec![]), (1, vec![cancel])] {
        let (actions, state, _) = brokers.plan_one(&with_factor(factor));
        assert_eq!((actions, state.as_str()), (expected, "Moving"));
    }
    for factor in [1, 9] {
        let mut forged = topic("other", json!({"replicationFactor": factor}));
        forged.status = Some(TopicStatus { topic_id: Some("A".to_owned()), ..TopicStatus::default() });
        let (actions, ..) = brokers.plan_one(&forged);
        assert!(!actions.iter().any(|action| matches!(action, Action::AlterMoves { .. })), "{actions:?}");
    }
}

#[test]
fn the_topics_of_one_namespace_do_not_fill_the_executor() {
    let names: Vec<String> = (0..70).map(|index| format!("t{index}")).collect();
    let brokers = names.iter().fold(Metadata::new(), |all, name| all.with(name, name, 2, &[0]));
    let topics: Vec<Topic> = names.iter().map(|name| topic(name, json!({"replicationFactor": 2}))).collect();
    let plans = brokers.plan(&Vec::from_iter(&topics));
    assert_eq!(plans.iter().flat_map(|plan| &plan.actions).count(), 16);
    assert_eq!(reason(&plans[69].status), "Moving");
}

#[test]
fn adoption_keeps_unmanaged_config_overrides() {
    let brokers = Metadata::new()
        .with("orders", "A", 2, &[0])
        .configured("orders", &[("a", "1"), ("retention.ms", "9")]);
    let (actions, ..) = brokers.plan_one(&topic("orders", json!({"config": {"retention.ms": "5"}})));
    let set: Properties = [("retention.ms".to_owned(), "5".to_owned())].into();
    assert_eq!(actions, [Action::AlterConfig { set, delete: vec![] }]);
}

#[test]
fn a_key_removed_from_the_spec_is_deleted() {
    let brokers = Metadata::new()
        .with("orders", "A", 2, &[0])
        .configured("orders", &[("a", "1"), ("retention.ms", "9")]);
    let (actions, ..) = brokers.plan_one(&known(topic("orders", json!({})), "A", &["retention.ms"]));
    assert_eq!(
        actions,
        [Action::AlterConfig { set: Properties::new(), delete: vec!["retention.ms".to_owned()] }]
    );
}

#[test]
fn the_exact_policy_deletes_unmanaged_overrides() {
    let brokers =
        Metadata::new().with("orders", "A", 2, &[0]).configured("orders", &[("a", "1"), ("b", "2")]);
    let (actions, ..) = brokers.plan_one(&topic("orders", json!({"configPolicy": "Exact"})));
    let delete = vec!["a".to_owned(), "b".to_owned()];
    assert_eq!(actions, [Action::AlterConfig { set: Properties::new(), delete }]);
}

#[test]
fn an_externally_deleted_topic_is_reported_and_not_recreated() {
    let (actions, state, _) = Metadata::new().plan_one(&known(topic("orders", json!({})), "A", &[]));
    assert_eq!((actions.len(), state.as_str()), (0, "Missing"));
    let other = Metadata::new().with("orders", "B", 2, &[0]);
    let (actions, state, status) = other.plan_one(&known(topic("orders", json!({})), "A", &[]));
    assert_eq!((actions.len(), state.as_str(), status.topic_id.as_deref()), (0, "Replaced", Some("A")));
}

#[test]
fn the_older_of_two_resources_manages_the_topic() {
    let older = topic("z-older", json!({"topicName": "orders"}));
    let mut younger = topic("a-younger", json!({"topicName": "orders", "partitions": 9}));
    younger.metadata.creation_timestamp = Some(Time(Timestamp::from_second(5).unwrap()));
    let brokers = Metadata::new().with("orders", "A", 2, &[0]);
    let plans = brokers.plan(&[&younger, &older]);
    assert_eq!((reason(&plans[0].status).as_str(), plans[0].actions.len()), ("Conflict", 0));
    assert_eq!(reason(&plans[1].status), "Ready");
}

#[test]
fn the_refuse_policy_adopts_only_a_topic_that_the_resource_created() {
    let brokers = Metadata::new().with("orders", "A", 2, &[0]);
    let mut refusing = topic("orders", json!({"adoptionPolicy": "Refuse"}));
    assert_eq!(brokers.plan_one(&refusing).1, "Exists");
    assert!(Metadata::new().plan_one(&refusing).0.contains(&Action::RecordCreating));
    refusing.status = Some(TopicStatus { creating: true, ..TopicStatus::default() });
    assert_eq!(brokers.plan_one(&refusing).1, "Ready");
}

#[test]
fn the_finalizer_follows_the_deletion_policy() {
    let brokers = Metadata::new().with("orders", "A", 2, &[0]);
    assert_eq!(
        brokers.plan_one(&topic("orders", json!({"deletionPolicy": "Delete"}))).0,
        [Action::AddFinalizer]
    );
    let mut retained = topic("orders", json!({}));
    retained.metadata.finalizers = Some(vec![Topic::FINALIZER.to_owned()]);
    assert_eq!(brokers.plan_one(&retained).0, [Action::RemoveFinalizer]);
}

#[test]
fn a_deleted_resource_deletes_only_the_topic_with_its_id() {
    let mut terminating = known(topic("orders", json!({"deletionPolicy": "Delete"})), "A", &[]);
    terminating.metadata.finalizers = Some(vec![Topic::FINALIZER.to_owned()]);
    terminating.metadata.deletion_timestamp = Some(Time(Timestamp::UNIX_EPOCH));
    assert_eq!(Metadata::new().with("orders", "A", 2, &[0]).plan_one(&terminating).0, [Action::Delete]);
    assert_eq!(Metadata::new().plan_one(&terminating).0, [Action::RemoveFinalizer]);
    assert_eq!(
        Metadata::new().with("orders", "B", 2, &[0]).plan_one(&terminating).0,
        [Action::RemoveFinalizer]
    );
    let mut never_had = terminating.clone();
    never_had.status = None;
    assert_eq!(
        Metadata::new().with("orders", "A", 2, &[0]).plan_one(&never_had).0,
        [Action::RemoveFinalizer]
    );
}

#[test]
fn the_finalizer_is_removed_if_the_cluster_is_missing_or_terminating() {
    let mut terminating = known(topic("orders", json!({"deletionPolicy": "Delete"})), "A", &[]);
    terminating.metadata.finalizers = Some(vec![Topic::FINALIZER.to_owned()]);
    terminating.metadata.deletion_timestamp = Some(Time(Timestamp::UNIX_EPOCH));
    for cluster in [ClusterState::Missing, ClusterState::Terminating] {
        let plans = plan(&ObservedTopics { resources: &[&terminating], cluster });
        assert_eq!(plans[0].actions, [Action::RemoveFinalizer]);
    }
    let plans =
        plan(&ObservedTopics { resources: &[&terminating], cluster: ClusterState::Unreachable("no answer") });
    assert!(plans[0].actions.is_empty());
}

#[test]
fn replicas_are_placed_only_in_the_allowed_racks() {
    let spec = json!({"partitions": 4, "replicationFactor": 2, "placement": {"racks": ["z0", "z2"]}});
    let (actions, ..) = Metadata::new().plan_one(&topic("orders", spec));
    let [Action::Create { config, .. }] = &actions[..] else { panic!("{actions:?}") };
    assert_eq!(config["ottla.placement.racks"], "z0,z2");
    let spec = json!({"replicationFactor": 2, "placement": {"racks": ["z0"]}});
    assert_eq!(Metadata::new().plan_one(&topic("orders", spec)).1, "NoPlacement");
}

#[test]
fn an_invalid_setting_is_reported_with_its_field() {
    let (actions, state, status) =
        Metadata::new().plan_one(&topic("orders", json!({"config": {"retention.ms": "soon"}})));
    assert_eq!((actions.len(), state.as_str()), (0, "InvalidConfig"));
    assert!(status.conditions[0].message.contains("spec.config[retention.ms]"));
}

#[test]
fn configs_are_described_only_if_they_may_differ() {
    let mut done = known(topic("done", json!({"config": {"retention.ms": "1"}})), "A", &["retention.ms"]);
    let brokers = Metadata::new().with("done", "A", 2, &[0]).configured("done", &[("retention.ms", "1")]);
    done.status = Some(brokers.plan_one(&done).2);
    let new = topic("new", json!({"config": {"retention.ms": "1"}}));
    let plain = topic("plain", json!({}));
    assert_eq!(configs_needed(&[&done, &new, &plain], false), ["new"]);
    assert_eq!(configs_needed(&[&done, &new, &plain], true), ["done", "new"]);
}

#[test]
fn only_the_last_resource_that_names_a_topic_deletes_it() {
    let brokers = Metadata::new().with("payments", "P", 2, &[0]);
    for (policy, name) in [("Delete", "a"), ("Delete", "z"), ("Retain", "a"), ("Retain", "z")] {
        let mut old =
            known(topic("m", json!({"topicName": "payments", "deletionPolicy": "Delete"})), "P", &[]);
        old.metadata.finalizers = Some(vec![Topic::FINALIZER.to_owned()]);
        let mut new = topic(name, json!({"topicName": "payments", "deletionPolicy": policy}));
        assert_eq!(reason(&brokers.plan(&[&old, &new])[1].status), "Conflict");

        old.metadata.deletion_timestamp = Some(Time(Timestamp::UNIX_EPOCH));
        let plans = brokers.plan(&[&old, &new]);
        assert_eq!(plans[0].actions, [Action::RemoveFinalizer]);
        assert_eq!(plans[1].status.topic_id.as_deref(), Some("P"));

        new.metadata.deletion_timestamp = Some(Time(Timestamp::UNIX_EPOCH));
        let expected = if policy == "Retain" { Action::RemoveFinalizer } else { Action::Delete };
        assert_eq!(brokers.plan(&[&old, &new])[0].actions, [expected]);
    }
}

fn of_team(namespace: &str, name: &str, mut spec: serde_json::Value) -> Topic {
    spec["clusterRef"] = json!({"name": "demo", "namespace": "kafka"});
    let mut topic = topic(name, spec);
    topic.metadata.namespace = Some(namespace.to_owned());
    topic
}

fn with_teams() -> Metadata {
    let teams = json!([
        {"namespace": "shop", "topicPrefixes": ["shop-"], "maxPartitions": 5},
        {"namespace": "eu", "topicPrefixes": ["shop-eu-"]}
    ]);
    Metadata { teams: serde_json::from_value(teams).unwrap(), ..Metadata::new() }
}

#[test]
fn a_topic_of_another_team_can_be_neither_seen_nor_squatted_nor_deleted() {
    let metadata = with_teams().with("shop-eu-orders", "id", 2, &[0]);
    for (namespace, is_deleted) in [("shop", false), ("shop", true), ("stranger", false), ("stranger", true)]
    {
        let mut rival =
            known(of_team(namespace, "shop-eu-orders", json!({"deletionPolicy": "Delete"})), "id", &[]);
        rival.metadata.finalizers = Some(vec![Topic::FINALIZER.to_owned()]);
        rival.metadata.deletion_timestamp = is_deleted.then_some(Time(Timestamp::UNIX_EPOCH));
        let (actions, refusal, status) = metadata.plan_one(&rival);
        assert_eq!(
            (actions, &*refusal, status.partitions),
            (vec![Action::RemoveFinalizer], "NotAllowed", None)
        );
        assert_eq!(
            reason(&metadata.plan(&[&rival, &of_team("eu", "shop-eu-orders", json!({}))])[1].status),
            "Ready"
        );
    }
}

#[test]
fn a_teams_limit_counts_retained_topics_and_those_of_the_same_batch() {
    let metadata = with_teams().with("shop-kept", "id", 2, &[0]).with("shop-eu-large", "other", 50, &[0]);
    let topics = [("shop-a", 2), ("shop-b", 2), ("shop-c", 1), ("shop-kept", 3)]
        .map(|(name, partitions)| of_team("shop", name, json!({"partitions": partitions})));
    let plans = metadata.plan(&topics.each_ref());
    let reasons: Vec<_> = plans.iter().map(|plan| reason(&plan.status)).collect();
    assert_eq!(reasons, ["Creating", "LimitExceeded", "Creating", "LimitExceeded"]);
    assert!(plans[1].actions.is_empty() && plans[3].actions.is_empty());
}
