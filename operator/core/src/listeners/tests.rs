use super::*;
use crate::cluster::ListenerType;
use crate::cluster::PoolId;
use crate::objects;
use crate::observed::{BrokerView, BrokersView, PodView, ServiceView};
use crate::plan::{self, Plan, Step, WaitReason};
use serde_json::{Value, json};

/// The listeners choose to have no login, unless they name one.
fn cluster(mut listeners: Value) -> Cluster {
    for listener in listeners.as_array_mut().unwrap().iter_mut().filter(|it| it["authentication"].is_null()) {
        listener["authentication"] = json!({"type": "none"});
    }
    let spec =
        json!({"replicas": 2, "listeners": listeners, "authorization": {"superUsers": ["User:admin"]}});
    let mut cluster = Cluster::new("prod", serde_json::from_value(spec).unwrap());
    cluster.metadata.namespace = Some("shop".to_owned());
    cluster
}

fn observed(cluster: &Cluster) -> Observed<'_> {
    Observed {
        cluster,
        default_image: "ottla:1",
        sets: [].into(),
        pods: Default::default(),
        claims: Default::default(),
        brokers: Err(String::new()),
        services: Default::default(),
        certificates: None,
        image_check: None,
        template_faults: [].into(),
        bucket: crate::observed::BucketView::default(),
        unlisted_sets: Vec::new(),
        scheduling_checks: [].into(),
        topic_rules: None,
        now: Default::default(),
    }
}

/// Adds the Services of the listener `out` as Kubernetes would set them up.
fn with_services(cluster: &Cluster, kind: ListenerType) -> Observed<'_> {
    let mut observed = observed(cluster);
    for (index, broker) in (0..).zip([Some(0), Some(1), None]) {
        let service = ServiceView {
            uid: format!("u{index}"),
            kind: Some(kind),
            node_port: Some(30_000 + index),
            load_balancer: Some(format!("lb{index}.example")),
            route: RouteState::Accepted,
        };
        observed.services.insert(names::listener_service("prod", "out", broker), service);
    }
    observed
}

fn advertised(plan: &Plan, broker: i32) -> &str {
    plan.config.files[&format!("prod-{broker}.properties")]["advertised.listeners"].split_once(',').unwrap().1
}

#[test]
fn only_the_inter_broker_listener_trusts_the_cluster_ca() {
    let cluster = cluster(json!([
        {"name": "mtls", "port": 9093, "authentication": {"type": "tls"}},
        {"name": "scram", "port": 9094, "authentication": {"type": "scram"}, "certificateSecretName": "own"},
    ]));
    let file = plan::next(&observed(&cluster)).config.file;
    let own = "/etc/ottla-tls/keys/prod-broker-tls";
    for (key, value) in [
        ("listener.security.protocol.map", "INTER_BROKER:SSL,MTLS:SSL,SCRAM:SASL_SSL"),
        ("listener.name.inter_broker.ssl.truststore.location", &format!("{own}/ca.crt")),
        ("listener.name.inter_broker.ssl.client.auth", "required"),
        ("listener.name.mtls.ssl.truststore.location", &format!("{own}/clients-ca.crt")),
        ("listener.name.mtls.ssl.client.auth", "required"),
        ("listener.name.scram.ssl.keystore.location", "/etc/ottla-tls/keys/own"),
        ("super.users", "User:ottla:broker;User:ottla:operator;User:admin"),
        ("ottla.inter.broker.tls.mode", "require"),
    ] {
        assert_eq!(file[key], value);
    }
    assert!(!file.keys().any(|key| key.starts_with("ssl.")), "a listener would inherit the setting");
}

#[test]
fn secrets_are_mounted_as_directories_and_the_key_of_a_ca_is_not() {
    let cluster = cluster(
        json!([{"name": "a", "port": 9093, "authentication": {"type": "tls", "caSecretName": "corp"}}]),
    );
    let set = objects::stateful_set(&cluster, &plan::next(&observed(&cluster)).shapes[&PoolId::DEFAULT]);
    let pod = set.spec.unwrap().template.spec.unwrap();
    let secrets: Vec<Value> =
        pod.volumes.iter().flatten().filter_map(|volume| Some(json!(volume.secret.as_ref()?))).collect();
    let ca = json!({"secretName": "corp", "items": [{"key": "ca.crt", "path": "ca.crt"}]});
    assert_eq!(secrets, [ca, json!({"secretName": "prod-broker-tls"})]);
    assert!(pod.containers[0].volume_mounts.iter().flatten().all(|mount| mount.sub_path.is_none()));
}

#[test]
fn listing_the_default_listener_changes_nothing() {
    let cluster = |spec| Cluster::new("prod", serde_json::from_value(spec).unwrap());
    let listed = cluster(json!({"listeners": [{"name": "open", "port": 9092, "tls": false}]}));
    let [default, listed] = [cluster(json!({})), listed].map(|cluster| {
        let plan = plan::next(&observed(&cluster));
        assert!(plan.steps.is_empty() && !plan.holds_pods);
        let set = objects::stateful_set(&cluster, &plan.shapes[&PoolId::DEFAULT]);
        (plan.config, set, objects::services(&cluster), objects::network_policy(&cluster, "ops"))
    });
    assert_eq!(default, listed);
    assert_eq!(default.0.files.keys().collect::<Vec<_>>(), ["server.properties"]);
}

#[test]
fn a_node_port_listener_advertises_the_node_unless_it_is_overridden() {
    let overrides = json!([{"id": 1, "advertisedHost": "nat.example", "advertisedPort": 19094}]);
    let cluster = cluster(json!([{"name": "out", "port": 9094, "type": "NodePort", "brokers": overrides}]));
    let mut observed = with_services(&cluster, ListenerType::NodePort);
    let plan = plan::next(&observed);
    assert_eq!(advertised(&plan, 0), "OUT://[${env:BROKER_NODE_IP}]:30000");
    assert_eq!(advertised(&plan, 1), "OUT://nat.example:19094");
    let listener = &plan.listeners.clients[0];
    assert_eq!(listener.status(&observed).bootstrap, None);
    observed.pods.insert(0, PodView { node_ip: Some("fd00::7".to_owned()), ..PodView::default() });
    let status = listener.status(&observed);
    assert_eq!(status.bootstrap.unwrap(), "[fd00::7]:30002");
    assert_eq!(status.brokers, ["[fd00::7]:30000", "nat.example:19094"]);
    assert_eq!(Vec::from_iter(listener.certificate_names(&observed)), ["fd00::7", "nat.example"]);
}

#[test]
fn pods_wait_for_their_load_balancers() {
    let cluster = cluster(json!([{"name": "out", "port": 9094, "type": "LoadBalancer"}]));
    let mut observed = with_services(&cluster, ListenerType::LoadBalancer);
    assert_eq!(advertised(&plan::next(&observed), 1), "OUT://lb1.example:9094");
    observed.services.get_mut("prod-out-1").unwrap().load_balancer = None;
    let plan = plan::next(&observed);
    let operation = plan.operation.unwrap();
    assert!(plan.holds_pods && operation.wait == Some(WaitReason::AddressPending));
    assert_eq!(operation.message, "Service prod-out-1 has no address yet");
}

#[test]
fn only_the_broker_whose_address_has_changed_restarts() {
    let cluster = cluster(json!([{"name": "out", "port": 9094, "type": "LoadBalancer"}]));
    let mut observed = with_services(&cluster, ListenerType::LoadBalancer);
    let first = plan::next(&observed);
    let (shape, mut view) = (&first.shapes[&PoolId::DEFAULT], BrokersView::default());
    for id in 0..2 {
        let (hash, node_ip) = (Some(shape.hash.clone()), Some("10.0.0.1".to_owned()));
        observed
            .pods
            .insert(id, PodView { hash, node_ip, inter_broker: shape.inter_broker, ..PodView::default() });
        let advertised = first.listeners.advertised(&cluster, id, "10.0.0.1");
        view.brokers.insert(id, BrokerView { advertised, ..BrokerView::default() });
    }
    observed.brokers = Ok(view);
    assert_eq!(plan::next(&observed).restarts, []);
    observed.services.get_mut("prod-out-1").unwrap().load_balancer = Some("new.example".to_owned());
    assert_eq!(plan::next(&observed).restarts, [(1, "an advertised address has changed".to_owned())]);
}

#[test]
fn each_broker_gets_a_route_that_its_service_owns() {
    let listener = |kind| {
        let parents = if kind == "TLSRoute" { json!([{"name": "edge"}]) } else { json!([]) };
        json!([{
            "name": "out", "port": 9094, "type": kind, "parentRefs": parents,
            "advertisedHost": "b{id}.example", "bootstrap": {"host": "kafka.example"},
        }])
    };
    let plan = plan::next(&with_services(&cluster(listener("Ingress")), ListenerType::Ingress));
    assert_eq!(advertised(&plan, 1), "OUT://b1.example:443");
    let ingress = json!(plan.external.ingresses[1]);
    assert_eq!(ingress["spec"]["rules"][0]["host"], "b1.example");
    assert_eq!(ingress["metadata"]["ownerReferences"][0]["uid"], "u1");
    assert_eq!(ingress["metadata"]["annotations"]["nginx.ingress.kubernetes.io/ssl-passthrough"], "true");
    let plan = plan::next(&with_services(&cluster(listener("TLSRoute")), ListenerType::TlsRoute));
    let backend = json!({"backendRefs": [{"name": "prod-out-bootstrap", "port": 9094}]});
    let expected =
        json!({"parentRefs": [{"name": "edge"}], "hostnames": ["kafka.example"], "rules": [backend]});
    assert_eq!(json!(plan.external.tls_routes[2].spec), expected);
}

#[test]
fn services_are_deleted_with_their_broker_or_when_the_type_changes() {
    let mut cluster = cluster(json!([{"name": "out", "port": 9094, "type": "NodePort"}]));
    cluster.spec.replicas = 1;
    let deleted = |kind| {
        let plan = plan::next(&with_services(&cluster, kind));
        (
            plan.steps.iter().filter(|step| matches!(step, Step::DeleteService { .. })).count(),
            plan.external.services.len(),
        )
    };
    assert_eq!(deleted(ListenerType::NodePort), (1, 2));
    assert_eq!(deleted(ListenerType::Ingress), (3, 0));
}

/// The Cluster with the status that one reconciliation gives it.
fn reconciled(mut cluster: Cluster) -> Cluster {
    let observed = observed(&cluster);
    let status = crate::status::compute(&observed, &plan::next(&observed), &Default::default(), observed.now);
    cluster.status = Some(status);
    cluster
}

fn with_status(spec: &Value, status: &Value) -> Cluster {
    let metadata = json!({"name": "prod", "namespace": "shop"});
    serde_json::from_value(json!({"metadata": metadata, "spec": spec, "status": status})).unwrap()
}

/// The peers of each rule for `port`. Null stands for any source.
fn peers(cluster: &Cluster, port: i32) -> Value {
    let rules = objects::network_policy(cluster, "ops").spec.unwrap().ingress.unwrap();
    let ports = json!([{"port": port, "protocol": "TCP"}]);
    rules.iter().filter(|rule| json!(rule.ports) == ports).map(|rule| json!(rule.from)).collect()
}

fn members() -> Value {
    let operator = json!({"app.kubernetes.io/part-of": "ottla", "app.kubernetes.io/component": "operator"});
    json!([
        {"podSelector": {"matchLabels": names::selector("prod")}},
        {"podSelector": {"matchLabels": operator}, "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "ops"}}},
    ])
}

#[test]
fn the_network_policy_keeps_clients_off_the_inter_broker_port() {
    let cluster = cluster(json!([{"name": "a", "port": 9093, "authentication": {"type": "scram"}}]));
    assert_eq!([9093, 9092].map(|port| peers(&cluster, port)), [json!([null]), json!([members()])]);
}

#[test]
fn a_new_cluster_admits_only_its_namespace_without_a_login_and_an_earlier_one_stays_open() {
    let own = json!([{"podSelector": {}}]);
    let unread = json!({"observedGeneration": 1, "conditions": [
        {"type": "Stalled", "status": "True", "reason": "RequestRefused", "message": "", "lastTransitionTime": "2027-01-01T00:00:00Z"},
    ]});
    for (status, from, admits) in [
        (json!({"observedGeneration": -1}), &own, json!(["namespace shop", "the brokers and the operator"])),
        (unread, &own, json!(["namespace shop", "the brokers and the operator"])),
        (json!({"defaultImage": "ottla:0.5.0"}), &Value::Null, json!(["any source"])),
        (json!({"clusterId": "c"}), &Value::Null, json!(["any source"])),
    ] {
        let mut cluster = with_status(&json!({}), &status);
        for _ in 0..3 {
            assert_eq!(peers(&cluster, 9092), json!([from, members()]), "{status}");
            assert_eq!(peers(&cluster, 9644), json!([from]), "{status}");
            cluster = reconciled(cluster);
            let status = json!(cluster.status);
            assert_eq!(
                (&status["listeners"][0]["admits"], &status["metricsAdmit"][0]),
                (&admits, &admits[0])
            );
        }
    }
}

#[test]
fn the_policy_and_the_status_follow_the_sources_that_the_spec_names() {
    let named = json!([
        {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "bank"}}},
        {"podSelector": {"matchLabels": {"app": "a"}}},
        {"namespaceSelector": {}, "podSelector": {"matchExpressions": [{"key": "app", "operator": "In", "values": ["b"]}]}},
        {"ipBlock": {"cidr": "10.0.0.0/8", "except": ["10.1.0.0/16"]}},
    ]);
    let phrases = json!([
        "namespace bank",
        "pods with app=a in namespace shop",
        "pods with app In (b) in all namespaces",
        "10.0.0.0/8 except 10.1.0.0/16",
    ]);
    let everyone = json!([{"ipBlock": {"cidr": "0.0.0.0/0"}}, {"ipBlock": {"cidr": "::/0"}}]);
    let ranges =
        json!(["192.0.2.0/24 through the load balancer", "any source that reaches a pod or a node port"]);
    for (mut listener, from, admits) in [
        (json!({}), json!([{"podSelector": {}}]), json!(["namespace shop"])),
        (json!({"type": "NodePort"}), json!([{"podSelector": {}}]), json!(["namespace shop"])),
        (json!({"authentication": {"type": "tls"}}), Value::Null, json!(["any source"])),
        (json!({"networkPolicyPeers": []}), Value::Null, json!(["any source"])),
        (json!({"networkPolicyPeers": everyone}), Value::Null, json!(["any source"])),
        (json!({"networkPolicyPeers": named}), named.clone(), phrases.clone()),
        (json!({"type": "LoadBalancer", "loadBalancerSourceRanges": ["192.0.2.0/24"]}), Value::Null, ranges),
    ] {
        (listener["name"], listener["port"]) = ("a".into(), 9093.into());
        let cluster = reconciled(cluster(json!([listener])));
        assert_eq!(peers(&cluster, 9093), json!([from]), "{listener}");
        assert_eq!(json!(cluster.status)["listeners"][0]["admits"], admits, "{listener}");
    }
    let scraped = reconciled(with_status(&json!({"networkPolicy": {"metricsPeers": named}}), &Value::Null));
    assert_eq!((peers(&scraped, 9644), &json!(scraped.status)["metricsAdmit"]), (json!([named]), &phrases));
    let unprotected = reconciled(with_status(&json!({"networkPolicy": {"enabled": false}}), &Value::Null));
    assert_eq!(unprotected.status.unwrap().listeners[0].admits, ["any source"]);
}

#[test]
fn only_a_new_cluster_must_choose_the_authentication_of_an_outside_listener() {
    let errors = |authentication: &Value, status: Value| {
        let listener =
            json!({"name": "out", "port": 9094, "type": "NodePort", "authentication": authentication});
        let cluster = reconciled(with_status(&json!({"listeners": [listener]}), &status));
        let plan = plan::next(&observed(&cluster));
        assert_eq!(plan.external.services.is_empty(), !plan.invalid.is_empty());
        Vec::from_iter(plan.invalid.into_iter().map(|error| error.field))
    };
    assert_eq!(errors(&json!({}), Value::Null), ["spec.listeners[out].authentication.type"]);
    assert!(errors(&json!({"type": "none"}), Value::Null).is_empty());
    assert!(errors(&json!({}), json!({"defaultImage": "ottla:0.5.0"})).is_empty());
}
