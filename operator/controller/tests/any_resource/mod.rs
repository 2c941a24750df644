//! Resources that are drawn from the schemas of the CRDs are each answered, and harm no other.
//!
//! The validation rules of the schemas are ignored, so these are more than the API server accepts.

use super::*;
use crate::fake::process::{Operator, put, reason, seconds};
use kube::CustomResourceExt;
use ottla_operator_core::group::Group;
use ottla_operator_core::mirror::Mirror;
use ottla_operator_core::user::User;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::{collection, option};

/// Every text with a character that has a meaning in a URL or a selector contains `quirk`.
const TEXTS: [&str; 22] = [
    "",
    "a",
    "prod",
    "shop",
    "team",
    "1Gi",
    "*",
    "User:a",
    "/quirk",
    "quirk/status",
    "../quirk",
    "quirk?x=1",
    "quirk,a=b",
    "quirk\nb=c",
    "quirk ü\0",
    "${quirk}",
    "retention.ms",
    "9999999999999999999Ei",
    "https://a",
    "incident-0123456789abcdef",
    "plan-0123456789abcdef",
    "9999-12-31T23:59:59Z",
];

fn drawn(schema: &Value) -> BoxedStrategy<Value> {
    let limit = |key: &str, default: usize| schema[key].as_u64().map_or(default, |limit| limit as usize);
    if let Some(values) = schema["enum"].as_array() {
        return select(values.clone()).boxed();
    }
    match schema["type"].as_str() {
        Some("object") if schema["additionalProperties"].is_object() => {
            collection::btree_map(select(&TEXTS[..]), drawn(&schema["additionalProperties"]), 0..3)
                .prop_map(|map| json!(map))
                .boxed()
        }
        Some("object") => object(schema),
        Some("array") => {
            collection::vec(drawn(&schema["items"]), limit("minItems", 0)..=limit("maxItems", 2).min(2))
                .prop_map(Value::from)
                .boxed()
        }
        Some("boolean") => any::<bool>().prop_map(Value::from).boxed(),
        Some("integer" | "number") => number(schema),
        Some(_) => {
            let pattern = regex::Regex::new(schema["pattern"].as_str().unwrap_or_default()).unwrap();
            let lengths = limit("minLength", 0)..=limit("maxLength", 70_000);
            let longest = "a".repeat(*lengths.end());
            let texts = TEXTS
                .into_iter()
                .chain([&*longest])
                .filter(|text| pattern.is_match(text) && lengths.contains(&text.len()));
            let texts: Vec<Value> = texts.map(Value::from).collect();
            assert!(!texts.is_empty(), "add a text for {schema}");
            select(texts).boxed()
        }
        None => prop_oneof![number(schema), drawn(&json!({"type": "string"}))].boxed(),
    }
}

fn object(schema: &Value) -> BoxedStrategy<Value> {
    let fields = schema["properties"].as_object().into_iter().flatten().map(|(name, field)| {
        let is_required = schema["required"].as_array().is_some_and(|all| all.contains(&json!(name)));
        let entry = (Just(name.clone()), drawn(field));
        if is_required { entry.prop_map(Some).boxed() } else { option::weighted(0.25, entry).boxed() }
    });
    fields.collect::<Vec<_>>().prop_map(|fields| fields.into_iter().flatten().collect()).boxed()
}

/// The API server takes a fraction that is nearly whole for an integer.
fn number(schema: &Value) -> BoxedStrategy<Value> {
    let (min, max) =
        (schema["minimum"].as_f64().unwrap_or(f64::MIN), schema["maximum"].as_f64().unwrap_or(f64::MAX));
    let all = json!([-1, 0, 1, 3, 9093, min as i64, max as i64, i32::MAX, min.max(1.0) + 1e-10, 1e300]);
    let allowed =
        all.as_array().unwrap().iter().filter(|number| (min..=max).contains(&number.as_f64().unwrap()));
    select(allowed.cloned().collect::<Vec<_>>()).boxed()
}

/// A spec, and sometimes a status, as from a backup.
fn resource<K: CustomResourceExt>() -> BoxedStrategy<Value> {
    object(&json!(K::crd())["spec"]["versions"][0]["schema"]["openAPIV3Schema"])
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn check(cluster: Value, dependents: Vec<(Value, Value, Value, Value)>) {
    let fixture = fixture();
    let team =
        json!({"namespace": "team", "topicPrefixes": ["a"], "userPrefixes": ["a"], "maxPartitions": 5});
    running(&fixture, json!({"teams": [team]})).await;
    let store = |kind: &str, namespace: &str, name: &str, drawn: &Value| {
        let path = put(&fixture, kind, namespace, name, drawn["spec"].clone());
        let mut stored = fixture.kubernetes.get(&path).unwrap();
        (stored["status"], stored["metadata"]["generation"]) = (drawn["status"].clone(), json!(77));
        fixture.kubernetes.put(&path, stored);
        path
    };
    let mut paths = vec![store("Cluster", "team", "prod", &cluster)];
    for (index, (topic, user, group, mirror)) in dependents.into_iter().enumerate() {
        for (kind, mut drawn) in [("Topic", topic), ("User", user), ("Group", group), ("Mirror", mirror)] {
            if index > 1 || drawn["status"].is_object() {
                drawn["spec"]["clusterRef"] = json!({"name": "prod", "namespace": "shop"});
            }
            // The fake brokers create nothing, so every topic exists.
            let name = format!("a{index}");
            let topic = drawn["spec"]["topicName"].as_str().unwrap_or(&name).to_owned();
            fixture.brokers.metadata.lock().unwrap().ids.insert(topic.clone(), topic);
            paths.push(store(kind, ["shop", "team"][index % 2], &name, &drawn));
        }
    }
    let others = ["Topic", "User", "Group"]
        .map(|kind| put(&fixture, kind, "shop", "t", json!({"clusterRef": {"name": "prod"}})));
    let operator = Operator::start(&fixture);
    seconds(2).await;
    assert_eq!(others.map(|path| reason(&fixture, &path)), ["Ready"; 3]);
    for path in paths {
        assert_eq!(fixture.kubernetes.get(&path).unwrap()["status"]["observedGeneration"], 77, "{path}");
    }
    assert!(!operator.task.is_finished() && operator.context.health.problems().is_empty());
    assert_eq!(operator.requests().iter().find(|(_, line)| line.contains("quirk")), None);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: ProptestConfig::default().cases / 8, max_shrink_iters: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_resource_is_reconciled_or_reported(
        cluster in resource::<Cluster>(),
        dependents in collection::vec((resource::<Topic>(), resource::<User>(), resource::<Group>(), resource::<Mirror>()), 0..8),
    ) {
        check(cluster, dependents);
    }
}

#[test]
fn a_teams_topic_with_a_cleanup_record_gets_its_status() {
    let plain = json!({"spec": {"clusterRef": {"name": "a"}}});
    let mirror = json!({"spec": {"clusterRef": {"name": "a"}, "source": {"bootstrapServers": ["a"]}}});
    let topic = json!({"spec": {"deletionPolicy": "Delete"}, "status": {}});
    check(json!({"spec": {}}), vec![(topic, plain.clone(), plain, mirror); 2]);
}

#[test]
fn a_status_with_an_impossible_broker_id_is_survived() {
    check(json!({"spec": {}, "status": {"brokers": [{"id": i32::MAX, "pod": ""}]}}), vec![]);
}
