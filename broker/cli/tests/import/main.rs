//! Tests of `ottla import strimzi`. The operator's tests check `ottla.yaml` against the CRDs.

#![allow(clippy::unwrap_used, reason = "a panic is the right failure in test helpers")]

use serde_json::{Value, json};
use std::io::{Seek, Write};
use std::process::Command;

const STRIMZI: &str = include_str!("strimzi.yaml");

/// Returns the exit code, stdout and stderr.
fn import(args: &[&str], stdin: &str) -> (i32, String, String) {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(stdin.as_bytes()).unwrap();
    file.rewind().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    let done = command.args(["import", "strimzi", "-f"]).args(args).stdin(file).output().unwrap();
    (
        done.status.code().unwrap(),
        String::from_utf8(done.stdout).unwrap(),
        String::from_utf8(done.stderr).unwrap(),
    )
}

fn manifest(kind: &str, name: &str, spec: &Value) -> String {
    let metadata = json!({"name": name, "namespace": "shop", "labels": {"strimzi.io/cluster": "old"}});
    json!({"apiVersion": "kafka.strimzi.io/v1", "kind": kind, "metadata": metadata, "spec": spec}).to_string()
}

fn topic(name: &str) -> String {
    manifest("KafkaTopic", name, &json!({"partitions": 3}))
}

#[test]
fn every_field_is_converted_or_reported() {
    for input in [STRIMZI.to_owned(), format!("\u{feff}{}", STRIMZI.replace('\n', "\r\n"))] {
        let (code, resources, report) = import(&["-"], &input);
        assert_eq!(report, include_str!("report.txt"));
        assert_eq!((code, resources.as_str()), (0, include_str!("ottla.yaml")));
        assert!(!(resources + &report).contains("hunter2"));
    }
}

#[test]
fn a_directory_is_read_at_any_depth_and_a_file_may_have_thousands_of_documents() {
    let root = tempfile::tempdir().unwrap();
    let many: Vec<_> = (0..2000).map(|number| topic(&format!("t{number}"))).collect();
    std::fs::create_dir(root.path().join("sub")).unwrap();
    std::os::unix::fs::symlink(root.path(), root.path().join("sub/cycle")).unwrap();
    for (file, text) in
        [("a.json", topic("a")), ("sub/b.yml", many.join("\n---\n")), ("README.md", "{".into())]
    {
        std::fs::write(root.path().join(file), text).unwrap();
    }
    let (code, resources, _) = import(&[root.path().to_str().unwrap(), "--cluster", "demo"], "");
    assert_eq!(
        (code, ["name: demo", "namespace: shop"].map(|it| resources.matches(it).count())),
        (0, [2001; 2])
    );
}

#[test]
fn a_resource_that_could_gain_access_or_is_ambiguous_is_left_out_with_an_error() {
    let rule = json!({"resource": {"type": "topic", "name": "a"}, "operation": "Read", "type": "Denied"});
    let oauth = json!({"replicas": 1, "listeners": [{"authentication": {"type": "oauth"}}]});
    for (kind, spec, error) in [
        ("KafkaUser", json!({"authorization": {"acls": [rule]}}), "acls[0].type must be one of allow, deny"),
        ("Kafka", json!({"kafka": oauth}), "no listener can be converted"),
        ("Kafka", json!({"kafka": {}}), "add its KafkaNodePools"),
        ("KafkaTopic", json!({}), "defined twice"),
    ] {
        let (code, resources, report) = import(&["-"], &(topic("a") + &manifest(kind, "a", &spec)));
        assert_eq!((code, resources.matches("kind:").count()), (1, 1), "{report}");
        assert!(report.contains(error), "{report}");
    }
}

#[test]
fn unusable_input_prints_no_resource_and_no_secret() {
    for (input, error) in
        [("", "has no Kafka"), ("password: hunter2\na: [", "not valid YAML"), (STRIMZI, "would merge")]
    {
        let (code, resources, report) = import(&["-", "--cluster", "demo"], input);
        assert_eq!((code, resources.as_str()), (1, ""));
        assert!(report.contains(error) && !report.contains("hunter2"), "{report}");
    }
}

#[test]
fn a_resource_outside_the_namespace_of_its_kafka_is_reported() {
    let input = manifest("Kafka", "old", &json!({})) + &topic("a") + &topic("b").replace("shop", "other");
    let (_, _, report) = import(&["-"], &input);
    assert_eq!(report.matches("its Kafka is in another namespace").count(), 1, "{report}");
}

#[test]
fn a_cluster_that_keeps_the_manifests_has_their_ports_secrets_and_cas() {
    let (code, resources, report) = import(&["-", "--keep-manifests"], STRIMZI);
    let clusters: Vec<Value> =
        resources.split("---\n").skip(1).map(|it| serde_saphyr::from_str(it).unwrap()).collect();
    assert_eq!((code, clusters.len()), (0, 2), "{report}");
    let spec = &clusters[0]["spec"];
    assert_eq!(
        spec["strimzi"],
        json!({"cluster": "shop", "secretPrefix": "kafka-", "bootstrapPorts": {"cleartext": 9092}})
    );
    assert_eq!(spec["tls"]["clientsCa"]["secretName"], "shop-ottla-former-clients-ca");
    assert!(!resources.contains("caSecretName") && report.contains("validityDays is not converted"));
}
