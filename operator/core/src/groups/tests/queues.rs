use super::*;
use crate::mirrors::MirroredTopics;
use ottla_types::share::{
    ACCEPTS_DEAD_LETTERS, FILTER, KEY_ORDER, MAX_IN_FLIGHT, PAUSED, PREFETCH, QUEUE_DEFAULTS,
};
use std::sync::Arc;

pub(super) const LETTERS: &str = "dlq.shop.workers";
const ID: &str = "shop.workers";

/// A Group of the team `shop` with these fields in `spec.queue`.
pub(super) fn queue_with(mut fields: Value) -> Group {
    fields.as_object_mut().unwrap().entry("topics").or_insert(json!(["shop.jobs"]));
    let mut resource = group("shop", "a", json!({}));
    resource.spec.queue = from_value(fields).unwrap();
    resource
}

/// A cluster with these topics, whose coordinator finds [`LETTERS`] usable.
pub(super) fn cluster(topics: &[&str]) -> GroupsView {
    let grant = json!({"resource": "Topic", "name": "bank.rates", "operations": ["Read"]});
    let teams = json!([
        {"namespace": "shop", "groupPrefixes": ["shop."], "topicPrefixes": ["shop.", "dlq.shop."], "grants": [grant]},
        {"namespace": "bank", "topicPrefixes": ["bank.", "shop.cards"]},
    ]);
    GroupsView {
        teams: from_value(teams).unwrap(),
        configs: from_value(json!({ID: {}})).unwrap(),
        queues: from_value(json!({ID: {"Ok": {"dead_letter_topic": LETTERS}}})).unwrap(),
        topics: KnownTopics {
            ids: topics.iter().map(|name| ((*name).to_owned(), "id".to_owned())).collect(),
            partition_counts: topics.iter().map(|name| ((*name).to_owned(), 1)).collect(),
            dead_letter_prefix: "dlq.".to_owned(),
            ..KnownTopics::default()
        },
    }
}

/// Plans, and stores the status and the settings.
pub(super) fn reconcile(resource: &mut Group, view: &mut GroupsView) -> GroupPlan {
    let result = plan(&[&*resource], ClusterState::Up(&*view)).remove(0);
    let config = view.configs.entry(ID.to_owned()).or_default();
    config.extend(result.set.clone());
    config.retain(|key, _| !result.delete.contains(key));
    resource.status = Some(result.status.clone());
    result
}

fn reason(plan: &GroupPlan) -> &str {
    &plan.status.conditions[0].reason
}

#[track_caller]
fn assert_held(plan: &GroupPlan, expected: &str, text: &str) {
    assert_eq!((reason(plan), plan.alters_config(), plan.create.is_some()), (expected, false, false));
    assert!(plan.status.conditions[0].message.contains(text), "{plan:?}");
}

#[test]
fn a_queue_gets_its_defaults_and_its_dead_letter_topic_before_its_topics_exist() {
    let mut resource = queue_with(json!({}));
    let mut view = cluster(&[]);
    let first = reconcile(&mut resource, &mut view);
    assert!(QUEUE_DEFAULTS.iter().all(|(key, value)| first.set[*key] == *value));
    assert_eq!(first.set.len(), QUEUE_DEFAULTS.len() + 2);
    assert_eq!(reason(&first), "Changing");
    let topic = first.create.unwrap();
    assert_eq!(json!([topic.name, topic.config]), json!([LETTERS, {ACCEPTS_DEAD_LETTERS: "true"}]));

    view.topics = cluster(&[LETTERS]).topics;
    let waiting = reconcile(&mut resource, &mut view);
    assert_held(&waiting, "NoSuchTopic", "shop.jobs");
    assert_eq!(waiting.status.missing_topics, ["shop.jobs"]);

    view.topics = cluster(&[LETTERS, "shop.jobs"]).topics;
    let ready = reconcile(&mut resource, &mut view);
    assert_held(&ready, "Ready", "");
    assert!(ready.status.missing_topics.is_empty());
    assert_eq!(reconcile(&mut resource, &mut view), ready);
}

#[test]
fn fields_and_config_override_the_defaults_and_only_the_config_outlives_the_queue() {
    let mut resource = queue_with(json!({
        "topics": ["shop.b", "shop.a", "shop.b"], "deadLetterTopic": "", "paused": true, "maxInFlight": 7,
        "filter": "a=b", "orderByKey": false, "prefetch": 3,
    }));
    resource.spec.config = from_value(json!({RESET: "latest"})).unwrap();
    let mut view = cluster(&[]);
    let first = reconcile(&mut resource, &mut view);
    let keys = [TOPICS, DEAD_LETTER_TOPIC, PAUSED, MAX_IN_FLIGHT, FILTER, KEY_ORDER, PREFETCH, RESET];
    assert_eq!(
        keys.map(|key| first.set[key].as_str()),
        ["shop.a,shop.b", "", "true", "7", "a=b", "false", "3", "latest"]
    );
    assert_eq!(first.create, None);
    resource.spec.queue = None;
    assert_eq!(reason(&reconcile(&mut resource, &mut view)), "Ready");
    assert_eq!(view.configs[ID], resource.spec.config);
}

#[test]
fn a_refused_queue_creates_no_topic() {
    for (fields, config, expected, text) in [
        (json!({}), json!({PAUSED: "true"}), "InvalidConfig", "spec.queue.paused"),
        (json!({"topics": [LETTERS]}), json!({}), "InvalidConfig", "own topics"),
        (json!({"deadLetterTopic": "dlq.shop.a b"}), json!({}), "InvalidConfig", "not a valid"),
        (json!({"deadLetterTopic": "shop.dead"}), json!({}), "InvalidConfig", "must begin"),
        (json!({"deadLetterTopic": "dlq.bank"}), json!({}), "NotAllowed", "dlq.bank"),
        (json!({"topics": ["shop.a", "shop.cards"]}), json!({}), "NotAllowed", "shop.cards"),
    ] {
        let mut resource = queue_with(fields);
        resource.spec.config = from_value(config).unwrap();
        assert_held(&reconcile(&mut resource, &mut cluster(&[])), expected, text);
    }
}

#[test]
fn a_dead_letter_topic_is_left_to_an_admitted_topic_or_a_mirror() {
    let declared_in = |namespace: &str| {
        let spec = json!({"clusterRef": {"name": "prod", "namespace": "kafka"}});
        let topic = json!({"metadata": {"name": LETTERS, "namespace": namespace}, "spec": spec});
        let mut view = cluster(&[]);
        view.topics.resources.push(Arc::new(from_value(topic).unwrap()));
        view
    };
    let first_plan = |mut view: GroupsView| reconcile(&mut queue_with(json!({})), &mut view);
    assert_held(&first_plan(declared_in("shop")), "NoSuchTopic", "Topic shop/dlq.shop.workers");
    assert!(first_plan(declared_in("bank")).create.is_some());

    let mut unlisted = cluster(&[]);
    unlisted.topics.unlisted_namespaces.insert("shop".to_owned());
    assert_held(&first_plan(unlisted), "NoSuchTopic", "cannot list");
    let mut mirrored = cluster(&[]);
    mirrored.topics.mirrored = MirroredTopics::new([LETTERS.to_owned()].into(), &[]);
    assert_held(&first_plan(mirrored), "NoSuchTopic", "mirror");
}

#[test]
fn dead_letter_topics_count_towards_the_partitions_of_their_team() {
    let mut view = cluster(&["shop.jobs"]);
    view.teams[0].max_partitions = Some(2);
    view.configs.insert("shop.second".to_owned(), Properties::new());
    let mut second = queue_with(json!({}));
    second.spec.group_id = Some("shop.second".to_owned());
    let plans = plan(&[&queue_with(json!({})), &second], ClusterState::Up(&view));
    assert!(plans[0].create.is_some());
    assert_held(&plans[1], "NotAllowed", "maxPartitions");
}

#[test]
fn config_cannot_direct_the_records_of_a_foreign_topic() {
    for (config, expected) in [
        (json!({TOPICS: "shop.jobs, bank.rates"}), "Ready"),
        (json!({LIMIT: "3"}), "Ready"),
        (json!({TOPICS: "shop.jobs, bank.loans"}), "NotAllowed"),
        (json!({DEAD_LETTER_TOPIC: LETTERS}), "NotAllowed"),
        (json!({DEAD_LETTER_COPY: "true"}), "NotAllowed"),
        (json!({FILTER: ""}), "NotAllowed"),
    ] {
        let mut view = cluster(&["shop.jobs", "bank.rates"]);
        view.configs = from_value(json!({ID: {TOPICS: "bank.loans"}})).unwrap();
        let result = reconcile(&mut group("shop", "a", config), &mut view);
        assert_eq!((reason(&result), result.alters_config()), (expected, expected == "Ready"));
    }
}

#[test]
fn a_lost_topic_is_withdrawn_before_any_other_change() {
    for (next_topic, expected) in [("bank.rates", "NotAllowed"), ("shop.jobs", "Changing")] {
        let mut resource = queue_with(json!({"topics": ["bank.rates"]}));
        let mut view = cluster(&[LETTERS]);
        reconcile(&mut resource, &mut view);
        view.teams[0].grants.clear();
        resource.spec = queue_with(json!({"topics": [next_topic]})).spec;
        assert_eq!(outcome(&reconcile(&mut resource, &mut view)), json!([expected, {}, [TOPICS], false]));
    }
}

#[test]
fn any_group_reports_an_unusable_dead_letter_topic_until_the_coordinator_denies_it() {
    let mut resource = group("shop", "a", json!({DEAD_LETTER_TOPIC: LETTERS}));
    let mut view = cluster(&[]);
    let unusable = json!({"dead_letter_topic": LETTERS, "dead_letter_problem": "it is compacted"});
    for (response, expected, has_problem) in [
        (json!({"Ok": {"dead_letter_topic": "dlq.shop.old"}}), "Changing", false),
        (json!({"Ok": unusable}), "DeadLetterTopicUnusable", true),
        (json!({"Err": "timed out"}), "ClusterUnreachable", true),
        (json!({"Ok": {"dead_letter_topic": LETTERS}}), "Ready", false),
    ] {
        view.queues = from_value(json!({ID: response})).unwrap();
        let result = reconcile(&mut resource, &mut view);
        assert_eq!((reason(&result), result.status.dead_letter_problem.is_some()), (expected, has_problem));
        assert_eq!(result.create, None);
    }
}
