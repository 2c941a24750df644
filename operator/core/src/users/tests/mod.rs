mod access_keys;
mod ownership;

use super::*;
use crate::certificates::{CaKind, text};
use crate::conditions;
use crate::dependent::Dependent;
use k8s_openapi::ByteString;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use ottla_security::access_key::fingerprint;
use ottla_types::acl::{Acl, Operation, Resource};
use ottla_types::quota::QuotaKey;
use ottla_types::scram::ScramMechanism;
use serde_json::{Value, json};
use std::time::Duration;

const DAY: Duration = Duration::from_secs(86_400);

fn view() -> UsersView {
    let listener = |name: &str, protocol: &str| json!({"name": name, "bootstrap": format!("{name}:9093"), "securityProtocol": protocol, "authentication": name});
    let cluster = json!({
        "apiVersion": "ottla.dev/v1", "kind": "Cluster", "metadata": {"name": "prod", "namespace": "shop"},
        "spec": {"authorization": {"superUsers": ["User:root", "User:CN=root"]}},
        "status": {"clusterId": "id", "listeners": [listener("tls", "SSL"), listener("scram", "SASL_SSL")]}
    });
    let cluster: Cluster = serde_json::from_value(cluster).unwrap();
    let now = Timestamp::from_second(1_800_000_000).unwrap();
    UsersView {
        clients_ca: Some(Authority::advance(None, &cluster, CaKind::Clients, now).unwrap().0),
        cluster,
        access: AccessView { acls: Some([].into()), ..AccessView::default() },
        secrets: BTreeMap::new(),
        ca_bundles: [("ca.crt".to_owned(), "first line\nsecond line\n".to_owned())].into(),
        now,
    }
}

fn user(name: &str, mut spec: Value) -> User {
    spec["clusterRef"] = json!({"name": "prod"});
    let metadata = json!({"name": name, "namespace": "shop", "uid": name, "generation": 1});
    serde_json::from_value(
        json!({"apiVersion": "ottla.dev/v1", "kind": "User", "metadata": metadata, "spec": spec}),
    )
    .unwrap()
}

fn alice() -> User {
    let acls = json!([{"resource": "Topic", "name": "orders", "operations": ["Read", "Write"]}]);
    let quotas = json!({"producerByteRate": 1000});
    user("alice", json!({"authentication": {"type": "scram-sha-512"}, "acls": acls, "quotas": quotas}))
}

fn with_password_from(name: &str) -> User {
    let mut user = alice();
    user.spec.authentication =
        serde_json::from_value(json!({"type": "scram-sha-512", "passwordFrom": {"name": name}})).unwrap();
    user
}

fn acl(operation: Operation) -> Acl {
    Acl::allow("User:alice", operation, Resource::topic("orders"))
}

fn plan_of(user: &User, view: &UsersView) -> UserPlan {
    plan(&[user], &Records::default(), ClusterState::Up(view)).next().unwrap()
}

/// Executes the plan for `user` a second later, and returns the changes on the brokers.
fn reconcile(user: &mut User, view: &mut UsersView) -> AccessChanges {
    view.now += Duration::from_secs(1);
    execute(plan_of(user, view), user, view)
}

fn execute(plan: UserPlan, user: &mut User, view: &mut UsersView) -> AccessChanges {
    let UserPlan { add_finalizer, secret, changes, status, remove_finalizer, .. } = plan;
    user.finalizers_mut().extend(add_finalizer.then(|| User::FINALIZER.to_owned()));
    user.finalizers_mut().retain(|_| !remove_finalizer);
    user.status = Some(status);
    view.secrets.extend(secret.map(|secret| ((secret.namespace().unwrap(), secret.name_any()), Ok(secret))));
    alter(view, changes)
}

fn alter(view: &mut UsersView, changes: AccessChanges) -> AccessChanges {
    let credentials = view.access.credentials.entry(changes.user.clone()).or_default();
    credentials.retain(|mechanism| !changes.delete_credentials.contains(mechanism));
    let is_deleted = credentials.is_empty() && !changes.delete_credentials.is_empty();
    if let Some(keys) = &mut view.access.access_keys {
        keys.retain(|user, _| *user != changes.user || !(is_deleted || changes.delete_access_key));
        keys.extend(changes.set_access_key.iter().map(|key| (changes.user.clone(), fingerprint(key))));
    }
    credentials.extend(changes.set_credential.iter().map(|(mechanism, _)| *mechanism));
    if let Some(acls) = &mut view.access.acls {
        acls.retain(|acl| !changes.delete_acls.contains(acl));
        acls.extend(changes.create_acls.clone());
    }
    let quotas = view.access.quotas.entry(changes.user.clone()).or_default();
    quotas.retain(|key, _| !changes.quotas.contains_key(key));
    quotas.extend(changes.quotas.iter().filter_map(|(key, value)| Some((*key, (*value)?))));
    changes
}

fn reason(status: &UserStatus) -> &str {
    &conditions::find(&status.conditions, "Ready").unwrap().reason
}

fn key_of(secret: &str) -> (String, String) {
    ("shop".to_owned(), secret.to_owned())
}

fn stored<'a>(view: &'a UsersView, secret: &str) -> &'a Secret {
    view.secrets[&key_of(secret)].as_ref().unwrap()
}

fn value(view: &UsersView, secret: &str, key: &str) -> String {
    text(stored(view, secret), key).unwrap().to_owned()
}

fn put(view: &mut UsersView, secret: &str, key: &str, value: &str) {
    let data = view
        .secrets
        .entry(key_of(secret))
        .or_insert(Ok(Secret::default()))
        .as_mut()
        .unwrap()
        .data
        .get_or_insert_default();
    data.insert(key.to_owned(), ByteString(value.into()));
}

fn sent_password(changes: &AccessChanges) -> Option<&str> {
    changes.set_credential.as_ref().map(|(_, password)| password.expose())
}

#[test]
fn a_new_user_gets_its_access_and_a_secret_and_then_needs_no_write() {
    let (mut user, mut view) = (alice(), view());
    let first = plan_of(&user, &view);
    assert!(first.add_finalizer);
    assert_eq!(first.intent.unwrap().managed, first.status.managed, "entries are recorded before they exist");
    let changes = reconcile(&mut user, &mut view);
    let password = value(&view, "alice", "password");
    assert_eq!(sent_password(&changes), Some(&*password));
    assert_eq!(changes.create_acls, [acl(Operation::Read), acl(Operation::Write)]);
    assert_eq!(changes.quotas, [(QuotaKey::ProducerByteRate, Some(1000.0))].into());
    assert!(!format!("{user:?}{changes:?}").contains(&password));

    view.now += DAY;
    let again = plan_of(&user, &view);
    assert!(
        again.changes.is_empty() && again.secret.is_none() && again.intent.is_none() && !again.add_finalizer
    );
    assert_eq!((reason(&again.status), Some(&again.status)), ("Ready", user.status.as_ref()));
}

#[test]
fn the_secret_has_complete_settings_for_both_kinds_of_client() {
    let (mut user, mut view) = (with_password_from("own"), view());
    put(&mut view, "own", "password", "ü\"\\");
    reconcile(&mut user, &mut view);
    let java = [
        "bootstrap.servers=scram:9093",
        r#"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="alice" password="\u00fc\\"\\\\";"#,
        "sasl.mechanism=SCRAM-SHA-512",
        "security.protocol=SASL_SSL",
        r"ssl.truststore.certificates=first line\nsecond line\n",
        "ssl.truststore.type=PEM",
    ];
    assert_eq!(value(&view, "alice", "client.properties").lines().collect::<Vec<_>>(), java);
    let librdkafka = "bootstrap.servers=scram:9093\nssl.ca.location=/etc/ottla-user/ca.crt\nsasl.password=ü\"\\\n\
        sasl.mechanism=SCRAM-SHA-512\nsecurity.protocol=SASL_SSL\nsasl.username=alice\n";
    assert_eq!(value(&view, "alice", "librdkafka.properties"), librdkafka);
}

#[test]
fn a_credential_is_written_only_when_its_password_changes_or_it_is_lost() {
    let (mut user, mut view) = (alice(), view());
    reconcile(&mut user, &mut view);
    let first = value(&view, "alice", "password");
    view.ca_bundles.insert("scram.ca.crt".to_owned(), "another CA".to_owned());
    assert!(reconcile(&mut user, &mut view).is_empty());
    assert_eq!(value(&view, "alice", "ca.crt"), "another CA");
    view.access.credentials.clear();
    assert_eq!(sent_password(&reconcile(&mut user, &mut view)), Some(&*first));
    put(&mut view, "alice", "password", "edited");
    assert_eq!(sent_password(&reconcile(&mut user, &mut view)), Some("edited"));
    view.secrets.clear();
    assert!(
        sent_password(&reconcile(&mut user, &mut view)).is_some_and(|new| new != "edited" && new != first)
    );
    assert!(reconcile(&mut user, &mut view).is_empty());
}

#[test]
fn a_password_change_survives_a_crash_before_the_brokers_get_it() {
    let (mut user, mut view) = (with_password_from("own"), view());
    put(&mut view, "own", "password", "old");
    reconcile(&mut user, &mut view);
    put(&mut view, "own", "password", "new");
    view.now += DAY;
    let interrupted = plan_of(&user, &view);
    view.secrets.insert(key_of("alice"), Ok(interrupted.secret.unwrap()));
    assert_eq!(sent_password(&plan_of(&user, &view).changes), Some("new"));
    user.status = interrupted.intent;
    assert_eq!(sent_password(&plan_of(&user, &view).changes), Some("new"));
}

#[test]
fn deletion_removes_only_what_the_spec_lists() {
    let (mut user, mut view) = (alice(), view());
    view.access.acls = Some([acl(Operation::Delete)].into());
    view.access.credentials.insert("alice".to_owned(), [].into());
    view.access.quotas.insert("alice".to_owned(), [(QuotaKey::ConsumerByteRate, 5.0)].into());
    let before = view.access.clone();
    view.access.acls.as_mut().unwrap().insert(acl(Operation::Read));
    reconcile(&mut user, &mut view);
    assert_ne!(view.access, before);
    user.metadata.deletion_timestamp = Some(Time(view.now));
    assert!(
        !plan(&[&user], &Records::default(), ClusterState::Unreachable("no answer"))
            .next()
            .unwrap()
            .remove_finalizer
    );
    assert!(plan(&[&user], &Records::default(), ClusterState::Terminating).next().unwrap().remove_finalizer);
    reconcile(&mut user, &mut view);
    assert_eq!((view.access, user.has_finalizer()), (before, false));
}

#[test]
fn a_retained_user_leaves_its_secret_to_a_successor() {
    let (mut user, mut view) = (alice(), view());
    reconcile(&mut user, &mut view);
    assert_eq!(stored(&view, "alice").owner_references().len(), 1);
    user.spec.deletion_policy = crate::user::DeletionPolicy::Retain;
    reconcile(&mut user, &mut view);
    assert!(stored(&view, "alice").owner_references().is_empty() && !user.has_finalizer());
    user.metadata.deletion_timestamp = Some(Time(view.now));
    assert!(reconcile(&mut user, &mut view).is_empty());
    let password = value(&view, "alice", "password");
    assert_eq!(sent_password(&reconcile(&mut alice(), &mut view)), Some(&*password));
}

#[test]
fn a_new_principal_is_granted_after_the_old_one_is_revoked() {
    let (mut user, mut view) = (alice(), view());
    reconcile(&mut user, &mut view);
    user.spec.authentication = serde_json::from_value(json!({"type": "tls"})).unwrap();
    let revoked = reconcile(&mut user, &mut view);
    assert_eq!((revoked.delete_credentials, revoked.delete_acls.len()), (vec![ScramMechanism::Sha512], 2));
    let granted = reconcile(&mut user, &mut view);
    assert_eq!((&*granted.user, &*granted.create_acls[0].principal), ("CN=alice", "User:CN=alice"));
    assert_eq!(text(stored(&view, "alice"), "password"), None);
}

#[test]
fn a_certificate_is_renewed_in_the_last_third_of_its_life() {
    let (mut user, mut view) = (user("app", json!({"authentication": {"type": "tls"}})), view());
    reconcile(&mut user, &mut view);
    let (first, not_after) =
        (value(&view, "app", "user.crt"), user.status.clone().unwrap().certificate_not_after);
    assert_eq!(value(&view, "app", "bootstrap.servers"), "tls:9093");
    view.now += 240 * DAY;
    assert!(plan_of(&user, &view).secret.is_none());
    view.now += 5 * DAY;
    reconcile(&mut user, &mut view);
    assert_ne!(value(&view, "app", "user.crt"), first);
    assert!(user.status.unwrap().certificate_not_after > not_after);
}

#[test]
fn a_principal_stays_with_the_user_that_has_it() {
    let (mut holder, mut view) = (alice(), view());
    reconcile(&mut holder, &mut view);
    let rival = user("aaa", json!({"userName": "alice", "authentication": {"type": "scram-sha-256"}}));
    let plans: Vec<_> = plan(&[&rival, &holder], &Records::default(), ClusterState::Up(&view)).collect();
    assert_eq!([reason(&plans[0].status), reason(&plans[1].status)], ["Conflict", "Ready"]);
    assert!(plans[0].changes.is_empty() && plans[0].secret.is_none());
}

#[test]
fn a_privileged_or_malformed_user_gets_nothing() {
    let named = |name: &str, method: &str| json!({"userName": name, "authentication": {"type": method}});
    let cases = [
        (named("root", "scram-sha-512"), "ReservedPrincipal"),
        (named("root", "tls"), "ReservedPrincipal"),
        (named("ottla:broker", "scram-sha-256"), "ReservedPrincipal"),
        (named("ANONYMOUS", "scram-sha-256"), "ReservedPrincipal"),
        (json!({"userName": "*"}), "ReservedPrincipal"),
        (named("CN=other", "scram-sha-512"), "Invalid"),
        (named("CN=other", "tls"), "Invalid"),
        (json!({"acls": [{"resource": "Topic", "operations": ["Read"]}]}), "Invalid"),
        (json!({"acls": [{"resource": "Group", "name": "g", "operations": ["Write"]}]}), "Invalid"),
    ];
    for (spec, expected) in cases {
        let plan = plan_of(&user("u", spec.clone()), &view());
        assert_eq!(reason(&plan.status), expected, "{spec}");
        assert!(plan.changes.is_empty() && plan.secret.is_none());
    }
}

#[test]
fn secrets_of_others_are_neither_overwritten_nor_disclosed() {
    let mut view = view();
    reconcile(&mut user("bob", json!({"authentication": {"type": "scram-sha-512"}})), &mut view);
    put(&mut view, "foreign", "password", "with a line break\n");
    put(&mut view, "prod-cluster-ca", "password", "key");
    let with_secret =
        |name: &str| user("u", json!({"secretName": name, "authentication": {"type": "scram-sha-512"}}));
    let conflicts = ["foreign", "bob", "later-cluster-ca"].map(|name| (with_secret(name), "SecretConflict"));
    let sources = ["missing", "foreign", "bob", "prod-cluster-ca"];
    for (user, expected) in
        conflicts.into_iter().chain(sources.map(|name| (with_password_from(name), "PasswordUnavailable")))
    {
        let plan = plan_of(&user, &view);
        assert_eq!(reason(&plan.status), expected);
        assert!(plan.secret.is_none() && plan.changes.set_credential.is_none());
    }
}

#[test]
fn an_acl_is_revoked_even_while_the_password_is_unavailable() {
    let (mut user, mut view) = (with_password_from("own"), view());
    put(&mut view, "own", "password", "secret");
    reconcile(&mut user, &mut view);
    view.secrets.remove(&key_of("own"));
    user.spec.acls[0].operations.pop();
    let expected = AccessChanges {
        user: "alice".to_owned(),
        delete_acls: vec![acl(Operation::Write)],
        ..AccessChanges::default()
    };
    assert_eq!(reconcile(&mut user, &mut view), expected);
}

#[test]
fn a_user_is_not_ready_without_authorization_or_a_listener() {
    let (user, mut view) = (alice(), view());
    view.access.acls = None;
    assert_eq!(reason(&plan_of(&user, &view).status), "AuthorizationDisabled");
    view.cluster.status = None;
    assert_eq!(reason(&plan_of(&user, &view).status), "NoListener");
}

#[test]
fn the_schema_refuses_a_password_for_a_certificate() {
    let with_password =
        |method| user("u", json!({"authentication": {"type": method, "passwordFrom": {"name": "s"}}}));
    assert!(kube::core::cel::validate_cel(&with_password("scram-sha-256")).is_ok());
    assert!(kube::core::cel::validate_cel(&with_password("tls")).is_err());
}

#[test]
fn a_listener_with_a_public_certificate_gets_no_ca() {
    let mut view = view();
    view.ca_bundles.insert("scram.ca.crt".to_owned(), String::new());
    reconcile(&mut alice(), &mut view);
    assert_eq!(text(stored(&view, "alice"), "ca.crt"), None);
}

#[test]
fn the_secret_follows_its_template_and_keeps_its_stores() {
    let template = json!({"labels": {"a": "1"}, "annotations": {"b": "2"}});
    let mut user =
        user("app", json!({"authentication": {"type": "tls"}, "pkcs12": true, "secretTemplate": template}));
    let mut view = view();
    view.ca_bundles.insert("ca.crt".to_owned(), view.clients_ca.as_ref().unwrap().bundle());
    reconcile(&mut user, &mut view);
    let secret = stored(&view, "app").clone();
    assert_eq!((&*secret.labels()["a"], &*secret.annotations()["b"]), ("1", "2"));
    assert!(["ca.p12", "user.p12"].iter().all(|key| secret.data.as_ref().unwrap().contains_key(*key)));
    assert!(plan_of(&user, &view).secret.is_none());
    user.spec.secret_template = None;
    let bare = plan_of(&user, &view).secret.unwrap();
    assert_eq!((bare.labels().get("a"), bare.annotations().len(), &bare.data), (None, 1, &secret.data));
    view.now += 300 * DAY;
    let (old, new) = (secret.data.unwrap(), plan_of(&user, &view).secret.unwrap().data.unwrap());
    assert!(old["user.p12"] != new["user.p12"] && old["user.password"] == new["user.password"]);
}
