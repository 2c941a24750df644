use super::*;

#[test]
fn a_rotated_secret_is_sent_until_the_brokers_accept_it() {
    let mut world = World::running();
    world.secret("reader", "2", &[("username", "reader"), ("password", "next\n"), ("ca.crt", "CA")]);
    world.fail();
    assert!(world.step()["update"]["config"]["sasl.jaas.config"].as_str().unwrap().contains("\"next\""));
    assert_eq!(world.rests_at(&["Mirroring", "CaughtUp"]).secret_version.unwrap(), "u/2");
}

#[test]
fn the_principals_of_users_are_excluded_until_all_topics_have_stopped() {
    let mut world = World::running();
    world.view.principals.insert("User:CN=a.b,O=shop".to_owned());
    world.set("acls", json!({"exclude": ["Topic:x{1,2}"]}));
    assert_eq!(world.step()["update"]["config"]["acls.exclude"], r"User:CN=a\.b\,O=shop,Topic:x{1,2}");
    world.states("STOPPED", "STOPPED");
    world.rests_at(&["Stopped", "CaughtUp"]);
}

#[test]
fn the_secrets_of_strimzi_are_understood() {
    let mut world = World::new();
    world.mirror.spec.source.ca_secret_name = Some("ca".to_owned());
    world.secret("ca", "1", &[("ca.crt", "NEW"), ("ca-2026.crt", "OLD"), ("ca.password", "x")]);
    let keys = ["security.protocol", "ssl.truststore.certificates", "sasl.mechanism", "ssl.keystore.key"];
    for (values, expected) in [
        (
            &[("password", "x"), ("sasl.jaas.config", "J")][..],
            json!(["SASL_SSL", "OLD\nNEW", "SCRAM-SHA-512", null]),
        ),
        (
            &[("ca.crt", "CLIENTS"), ("user.crt", "C"), ("user.key", "K")],
            json!(["SSL", "OLD\nNEW", null, "K"]),
        ),
    ] {
        world.secret("reader", "1", values);
        let action = world.step();
        assert_eq!(json!(keys.map(|key| &action["create"]["config"][key])), expected);
    }
}

#[test]
fn a_password_is_used_without_tls_only_on_request() {
    let mut world = World::new();
    world.secret("reader", "1", &[("username", "reader"), ("password", PASSWORD)]);
    world.rests_at(&["SecretUnavailable", "NotStarted"]);
    world.mirror.spec.source.tls = Some(false);
    assert_eq!(world.step()["create"]["config"]["security.protocol"], "SASL_PLAINTEXT");
}

#[test]
fn the_key_of_the_brokers_is_no_credential() {
    let mut world = World::new();
    world.mirror.spec.source.secret_name = Some("prod-broker-tls".to_owned());
    world.secret("prod-broker-tls", "1", &[("tls.crt", "C"), ("tls.key", "K"), ("ca.crt", "CA")]);
    world.rests_at(&["SecretUnavailable", "NotStarted"]);
}

#[test]
fn the_schema_refuses_credentials_in_the_spec_and_a_fenced_failover() {
    for (field, value, is_valid) in [
        ("config", json!({"replication.factor": "2", "ottla.mirror.start": "latest"}), true),
        ("config", json!({"sasl.jaas.config": "x"}), false),
        ("promote", json!([{"topics": ["a"], "force": true, "fenceSource": true}]), false),
    ] {
        let mut world = World::new();
        world.set(field, value);
        assert_eq!(kube::core::cel::validate_cel(&world.mirror).is_ok(), is_valid, "{field}");
    }
}
