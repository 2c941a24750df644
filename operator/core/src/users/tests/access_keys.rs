use super::*;
use crate::cluster::AuthenticationType;
use ottla_types::security::AccessSecret;

const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";

fn set_level(view: &mut UsersView, level: i32) {
    let features = json!({"levels": [{"name": "ottla.metadata.version", "level": level, "supported": 10}]});
    view.cluster.status.as_mut().unwrap().features = serde_json::from_value(features).unwrap();
    view.access.access_keys = uses_access_keys(&view.cluster).then(BTreeMap::new);
}

fn with_sqs() -> UsersView {
    let mut view = view();
    view.cluster.spec.sqs = serde_json::from_value(json!({"tls": true})).unwrap();
    view.ca_bundles.insert("sqs.ca.crt".to_owned(), "cluster CA".to_owned());
    set_level(&mut view, 10);
    view
}

fn app() -> User {
    user("app", json!({"authentication": {"type": "tls"}}))
}

fn keys(view: &mut UsersView) -> &mut BTreeMap<String, String> {
    view.access.access_keys.as_mut().unwrap()
}

/// Reconciles twice, and returns the key in the Secret, which the brokers must have after the first time.
fn settle(user: &mut User, view: &mut UsersView) -> String {
    reconcile(user, view);
    let key = value(view, user.secret_name(), SECRET_KEY);
    assert_eq!(keys(view)[user.principal().name()], fingerprint(&AccessSecret(key.clone())));
    let again = plan_of(user, view);
    assert!(again.changes.is_empty() && again.secret.is_none());
    assert_eq!(reason(&again.status), "Ready");
    key
}

#[test]
fn the_secret_has_the_variables_of_the_sdks() {
    for (mut user, id) in [(alice(), "alice"), (app(), "CN%3Dapp")] {
        let mut view = with_sqs();
        let first = plan_of(&user, &view);
        assert!(first.intent.unwrap().managed.has_access_key(), "the key is recorded before it exists");
        assert!(!format!("{:?}", first.changes).contains(&first.changes.set_access_key.as_ref().unwrap().0));
        settle(&mut user, &mut view);
        let values = ["AWS_ACCESS_KEY_ID", "AWS_ENDPOINT_URL_SQS", "AWS_REGION", "sqs.ca.crt"]
            .map(|key| value(&view, user.secret_name(), key));
        assert_eq!(values, [id, "https://prod-sqs.shop.svc:9324", "us-east-1", "cluster CA"]);
    }
}

#[test]
fn there_is_no_key_without_the_field_logins_or_a_credential_of_the_operator() {
    let mut open = with_sqs();
    open.cluster.spec.authorization = None;
    assert!(!uses_access_keys(&open.cluster) && !uses_access_keys(&view().cluster));
    let external = user("u", json!({"authentication": {"type": "tls-external"}}));
    for (user, view) in
        [(alice(), view()), (alice(), open), (external, with_sqs()), (user("u", json!({})), with_sqs())]
    {
        let plan = plan_of(&user, &view);
        assert!(plan.changes.set_access_key.is_none() && !plan.changes.delete_access_key);
        assert!(plan.secret.unwrap().data.unwrap().keys().all(|key| !key.starts_with("AWS_")));
    }
}

#[test]
fn a_key_is_replaced_with_the_password_and_the_secret() {
    let (mut user, mut view) = (with_password_from("own"), with_sqs());
    put(&mut view, "own", "password", "old");
    let first = settle(&mut user, &mut view);
    put(&mut view, "own", "password", "new");
    let second = settle(&mut user, &mut view);
    view.secrets.remove(&key_of("alice"));
    let third = settle(&mut user, &mut view);
    assert!(first != second && second != third);
}

#[test]
fn a_key_outlasts_a_renewal_and_a_change_of_the_mechanism_or_the_listener() {
    let (mut app, mut alice, mut view) = (app(), alice(), with_sqs());
    let before = [settle(&mut app, &mut view), settle(&mut alice, &mut view)];
    view.now += 300 * DAY;
    alice.spec.authentication = serde_json::from_value(json!({"type": "scram-sha-256"})).unwrap();
    view.cluster.status.as_mut().unwrap().listeners[1].authentication = AuthenticationType::Plain;
    assert_eq!([settle(&mut app, &mut view), settle(&mut alice, &mut view)], before);
}

#[test]
fn a_lost_or_changed_key_is_set_again() {
    let (mut user, mut view) = (alice(), with_sqs());
    let key = settle(&mut user, &mut view);
    keys(&mut view).clear();
    assert_eq!(settle(&mut user, &mut view), key);
    keys(&mut view).insert("alice".to_owned(), "another".to_owned());
    assert_eq!(settle(&mut user, &mut view), key);
}

#[test]
fn a_key_ends_with_its_user_and_with_the_field() {
    let (mut deleted, mut user, mut view) = (app(), alice(), with_sqs());
    settle(&mut deleted, &mut view);
    settle(&mut user, &mut view);
    deleted.metadata.deletion_timestamp = Some(Time(view.now));
    reconcile(&mut deleted, &mut view);
    assert_eq!(Vec::from_iter(keys(&mut view).keys()), ["alice"]);
    (view.cluster.spec.sqs, view.access.access_keys) = (None, None);
    assert!(reconcile(&mut user, &mut view).delete_access_key);
    assert_eq!(text(stored(&view, "alice"), SECRET_KEY), None);
    assert!(reconcile(&mut user, &mut view).is_empty());
}

#[test]
fn a_key_stays_while_the_password_is_unavailable() {
    let (mut user, mut view) = (with_password_from("own"), with_sqs());
    put(&mut view, "own", "password", "secret");
    settle(&mut user, &mut view);
    view.secrets.remove(&key_of("own"));
    assert!(reconcile(&mut user, &mut view).is_empty());
    assert!(user.status.unwrap().managed.has_access_key());
}

#[test]
fn a_foreign_key_is_neither_replaced_nor_deleted_unless_it_is_adopted() {
    let (mut user, mut view) = (app(), with_sqs());
    keys(&mut view).insert("CN=app".to_owned(), "by hand".to_owned());
    assert!(reconcile(&mut user, &mut view).is_empty());
    assert_eq!(reason(user.status.as_ref().unwrap()), "AccessKeyUnavailable");
    let mut deleted = user.clone();
    deleted.metadata.deletion_timestamp = Some(Time(view.now));
    assert!(plan_of(&deleted, &view).changes.is_empty());
    user.spec.adoption_policy = Some(crate::topic::AdoptionPolicy::Adopt);
    let key = settle(&mut user, &mut view);
    assert_eq!(settle(&mut app(), &mut view), key, "the Secret proves that the key is the operator's");
}

#[test]
fn a_lower_level_holds_back_only_the_key() {
    let (mut user, mut view) = (alice(), with_sqs());
    set_level(&mut view, 9);
    let changes = reconcile(&mut user, &mut view);
    assert!(changes.set_credential.is_some() && changes.set_access_key.is_none());
    assert_eq!(reason(user.status.as_ref().unwrap()), "AccessKeyUnavailable");
    let key = value(&view, "alice", SECRET_KEY);
    set_level(&mut view, 10);
    assert_eq!(settle(&mut user, &mut view), key);
}

#[test]
fn a_user_with_a_key_needs_no_kafka_listener() {
    let mut view = with_sqs();
    view.cluster.status.as_mut().unwrap().listeners.clear();
    settle(&mut alice(), &mut view);
}
