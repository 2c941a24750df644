//! The requests of the User reconciler.

use super::*;
use ottla_operator::users::{self, UserContext};
use ottla_operator_core::user::User;

const USERS: &str = "/apis/ottla.dev/v1/namespaces/shop/users";
const SECRETS: &str = "/api/v1/namespaces/shop/secrets";

/// Stores SCRAM users, and returns a context whose cache holds them.
fn with_users(fixture: &Fixture, names: &[&str]) -> UserContext {
    for name in names {
        let user = json!({
            "apiVersion": "ottla.dev/v1", "kind": "User",
            "metadata": {"name": name, "namespace": "shop", "uid": name, "generation": 1},
            "spec": {"clusterRef": {"name": "prod"}, "authentication": {"type": "scram-sha-512"}}
        });
        fixture.kubernetes.put(&format!("{USERS}/{name}"), user);
    }
    cached(fixture, names)
}

fn cached(fixture: &Fixture, names: &[&str]) -> UserContext {
    let (store, mut writer) = reflector::store::<User>();
    writer.apply_watcher_event(&Event::Init);
    for name in names {
        let user = fixture.kubernetes.get(&format!("{USERS}/{name}")).unwrap();
        writer.apply_watcher_event(&Event::InitApply(serde_json::from_value(user).unwrap()));
    }
    writer.apply_watcher_event(&Event::InitDone);
    UserContext::new(fixture.context.clone(), store)
}

async fn requests(fixture: &Fixture, context: &UserContext) -> Vec<String> {
    users::reconcile_all(context, "shop", "prod").await.unwrap();
    fixture.log.take()
}

#[tokio::test]
async fn the_brokers_are_changed_after_the_secret_and_the_intent_are_stored() {
    let fixture = fixture();
    running(&fixture, json!({})).await;
    let status = format!("PUT {USERS}/alice/status");
    let expected = [
        &format!("PATCH {USERS}/alice"),
        &format!("POST {SECRETS}/alice"),
        &status,
        "PATCH /api/v1/namespaces/shop/configmaps/prod-user-2bd806c97f0e00af1a1fc332",
        "alter 1 users",
        &status,
    ];
    let outdated = with_users(&fixture, &["alice"]);
    assert_eq!(requests(&fixture, &outdated).await, expected);
    fixture.brokers.access.lock().unwrap().credentials =
        [("alice".to_owned(), [ottla_types::scram::ScramMechanism::Sha512].into())].into();
    assert_eq!(requests(&fixture, &cached(&fixture, &["alice"])).await, [""; 0]);
}

#[tokio::test]
async fn a_plan_for_an_outdated_user_does_not_reach_the_brokers() {
    let fixture = fixture();
    running(&fixture, json!({})).await;
    requests(&fixture, &with_users(&fixture, &["alice"])).await;
    let outdated = cached(&fixture, &["alice"]);
    let mut newer = fixture.kubernetes.get(&format!("{USERS}/alice")).unwrap();
    newer["metadata"]["resourceVersion"] = json!("99");
    fixture.kubernetes.put(&format!("{USERS}/alice"), newer);
    assert_eq!(requests(&fixture, &outdated).await, [format!("PUT {USERS}/alice/status")]);
}

#[tokio::test]
async fn many_users_share_their_admin_requests_and_a_foreign_secret_stops_only_its_own() {
    let fixture = fixture();
    running(&fixture, json!({})).await;
    fixture.kubernetes.put(&format!("{SECRETS}/u7"), json!({"metadata": {"name": "u7"}}));
    let names: Vec<String> = (0..501).map(|number| format!("u{number}")).collect();
    let log =
        requests(&fixture, &with_users(&fixture, &names.iter().map(String::as_str).collect::<Vec<_>>()))
            .await;
    let batches =
        log.iter().filter_map(|line| line.strip_prefix("alter ")?.strip_suffix(" users")?.parse().ok());
    let batches: Vec<usize> = batches.collect();
    assert!(batches.len() <= 2 && batches.iter().sum::<usize>() == 500, "{batches:?}");
    assert!(!log.iter().any(|line| line.ends_with("secrets/u7")));
    let status = &fixture.kubernetes.get(&format!("{USERS}/u7")).unwrap()["status"];
    assert_eq!(condition(status, "Ready"), ("False".to_owned(), "SecretConflict".to_owned()));
}

#[tokio::test]
async fn a_deleted_user_is_released_after_its_access_is_removed_or_its_cluster_is_deleted() {
    for has_cluster in [true, false] {
        let (fixture, path) = (fixture(), format!("{USERS}/alice"));
        running(&fixture, json!({})).await;
        requests(&fixture, &with_users(&fixture, &["alice"])).await;
        let mut deleted = fixture.kubernetes.get(&path).unwrap();
        deleted["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        fixture.kubernetes.put(&path, deleted);
        if !has_cluster {
            fixture.kubernetes.remove(CLUSTER);
        }
        let log = requests(&fixture, &cached(&fixture, &["alice"])).await;
        assert_eq!(log.contains(&"alter 1 users".to_owned()), has_cluster);
        assert_eq!((log.last(), fixture.kubernetes.get(&path)), (Some(&format!("PATCH {path}")), None));
    }
}
