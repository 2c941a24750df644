//! Records, adoption and teams.

use super::*;
use crate::topic::AdoptionPolicy;
use crate::user::DeletionPolicy;

struct World {
    view: UsersView,
    records: Records,
    users: Vec<User>,
}

impl World {
    fn new(users: impl Into<Vec<User>>) -> Self {
        let mut view = view();
        let teams = json!([
            {"namespace": "a", "topicPrefixes": ["a-"], "groupPrefixes": ["a-"], "userPrefixes": ["a-"], "maxUsers": 2,
             "maxAcls": 3, "maxPartitions": 9, "maxQuotas": {"producerByteRate": 100},
             "grants": [{"resource": "Topic", "name": "prices", "operations": ["Read"]}]},
            {"namespace": "b", "topicPrefixes": ["a-b-"], "userPrefixes": ["b-"]}
        ]);
        view.cluster.spec.teams = serde_json::from_value(teams).unwrap();
        Self { view, records: Records::default(), users: users.into() }
    }

    fn write(&mut self, change: RecordChange) {
        let (RecordChange::Store(record) | RecordChange::Delete(record)) = &change;
        let stored = Record::from_config_map(&record.to_config_map("prod"), "prod")
            .filter(|_| matches!(change, RecordChange::Store(_)));
        let others = self.records.iter().filter(|other| other.principal_name != record.principal_name);
        self.records = others.cloned().chain(stored).collect();
    }

    /// Reconciles until nothing is written, and returns the reasons of the Users.
    fn settle(&mut self) -> Vec<&str> {
        assert!((0..5).any(|_| !self.round()), "the writes do not end");
        self.users.iter().map(|user| reason(user.status.as_ref().unwrap())).collect()
    }

    fn round(&mut self) -> bool {
        self.view.now += Duration::from_secs(1);
        let mut has_written = false;
        let is_gone = |record: &Record| !self.users.iter().any(|user| record.belongs_to(user));
        for Revocation { changes, record } in revocations(&self.records, &self.view, is_gone) {
            alter(&mut self.view, changes);
            self.write(record);
            has_written = true;
        }
        let users: Vec<_> = self.users.iter().collect();
        let plans: Vec<_> = plan(&users, &self.records, ClusterState::Up(&self.view)).collect();
        for (index, mut plan) in plans.into_iter().enumerate() {
            for record in [plan.intended_record.take(), plan.record.take()].into_iter().flatten() {
                self.write(record);
                has_written = true;
            }
            has_written |= !execute(plan, &mut self.users[index], &mut self.view).is_empty();
        }
        has_written
    }

    /// The numbers of credentials, ACLs and quotas on the brokers.
    fn entries(&self) -> [usize; 3] {
        let AccessView { credentials, acls, quotas, .. } = &self.view.access;
        [
            credentials.values().flatten().count(),
            acls.iter().flatten().count(),
            quotas.values().flatten().count(),
        ]
    }
}

fn member(namespace: &str, name: &str, acls: Value) -> User {
    let mut user = user(name, json!({"authentication": {"type": "scram-sha-512"}, "acls": acls}));
    user.spec.cluster_ref.namespace = user.metadata.namespace.replace(namespace.to_owned());
    user
}

fn read(topics: &[&str]) -> Value {
    topics.iter().map(|name| json!({"resource": "Topic", "name": name, "operations": ["Read"]})).collect()
}

#[test]
fn a_recreated_user_loses_what_left_its_spec_meanwhile() {
    let mut world = World::new([alice()]);
    world.settle();
    assert_eq!(world.entries(), [1, 2, 1]);
    world.view.secrets.clear();
    world.users = vec![user("alice", json!({"authentication": {"type": "scram-sha-256"}}))];
    assert_eq!(world.settle(), ["Ready"]);
    assert_eq!(world.entries(), [1, 0, 0]);
    world.users = vec![user("alice", json!({"userName": "renamed"}))];
    assert_eq!(world.settle(), ["Ready"]);
    assert_eq!(world.entries(), [0, 0, 0]);
}

#[test]
fn a_user_that_disappears_loses_its_access_unless_it_is_retained() {
    for (policy, left) in [(DeletionPolicy::Delete, [0; 3]), (DeletionPolicy::Retain, [1, 2, 1])] {
        let mut world = World::new([alice()]);
        world.users[0].spec.deletion_policy = policy;
        world.settle();
        world.users.clear();
        world.settle();
        assert_eq!(world.entries(), left);
    }
}

#[test]
fn the_records_of_other_volumes_remove_nothing() {
    let mut world = World::new([alice()]);
    world.settle();
    world.users.clear();
    world.view.cluster.status.as_mut().unwrap().cluster_id = Some("another".to_owned());
    world.settle();
    assert_eq!((world.entries(), world.records.is_empty()), ([1, 2, 1], true));
}

#[test]
fn an_existing_password_is_replaced_only_on_request() {
    let mut world = World::new([alice()]);
    world.view.access.credentials.insert("alice".to_owned(), ScramMechanism::ALL.into());
    assert_eq!(world.settle(), ["Exists"]);
    assert!(world.entries() == [2, 0, 0] && world.view.secrets.is_empty() && world.records.is_empty());
    world.users[0].spec.adoption_policy = Some(AdoptionPolicy::Adopt);
    assert_eq!(world.settle(), ["Ready"]);
    assert_eq!(world.entries(), [1, 2, 1]);
}

#[test]
fn a_team_claims_only_its_own_rights() {
    let cases = [
        ("Topic a-x Literal Write", true),
        ("Topic a-c Prefixed Delete", true),
        ("Topic prices Literal Describe", true),
        ("Group a- Prefixed All", true),
        ("Cluster kafka-cluster Literal IdempotentWrite", true),
        ("Topic * Literal Describe", false),
        ("Topic a Prefixed Read", false),
        ("Topic a- Prefixed Read", false),
        ("Topic a-b-x Literal Read", false),
        ("Topic a-x Literal All", false),
        ("Topic a-x Literal Alter", false),
        ("Topic prices Literal Write", false),
        ("Topic prices Prefixed Read", false),
        ("Group prices Literal Read", false),
        ("TransactionalId a-x Literal Write", false),
        ("Cluster kafka-cluster Literal Alter", false),
    ];
    for (rule, is_allowed) in cases {
        let words: Vec<_> = rule.split(' ').collect();
        let acls = json!([{"resource": words[0], "name": words[1], "patternType": words[2], "operations": [words[3]]}]);
        let mut world = World::new([member("a", "a-app", acls)]);
        assert_eq!(world.settle(), [if is_allowed { "Ready" } else { "NotAllowed" }], "{rule}");
        assert_eq!(world.entries(), [usize::from(is_allowed); 3], "{rule}");
    }
}

#[test]
fn a_team_neither_squats_a_principal_nor_removes_entries_with_a_forged_status() {
    let mut world = World::new(["a", "stranger", "b"].map(|namespace| member(namespace, "b-app", read(&[]))));
    let mut victim = alice();
    reconcile(&mut victim, &mut world.view);
    world.users.push(User { status: victim.status, ..member("b", "b-forger", read(&[])) });
    assert_eq!(world.settle(), ["NotAllowed", "NotAllowed", "Ready", "Ready"]);
    assert_eq!(world.entries(), [3, 2, 1]);
}

#[test]
fn a_team_stays_within_its_limits() {
    let topics = [&["a-1", "a-2"][..], &["a-1", "a-2"], &[], &["a-1"], &[]];
    let users =
        topics.iter().enumerate().map(|(index, topics)| member("a", &format!("a-{index}"), read(topics)));
    let mut world = World::new(users.collect::<Vec<_>>());
    world.users[2].spec.quotas = alice().spec.quotas;
    assert_eq!(world.settle(), ["Ready", "LimitExceeded", "LimitExceeded", "Ready", "LimitExceeded"]);
}

#[test]
fn a_narrowed_admission_applies_to_invalid_and_to_retained_users() {
    let mut world = World::new(["a-invalid", "a-retained"].map(|name| member("a", name, read(&["prices"]))));
    world.users[1].spec.deletion_policy = DeletionPolicy::Retain;
    world.settle();
    world.users.pop();
    "nonsense".clone_into(&mut world.users[0].spec.acls[0].host);
    assert_eq!(world.settle(), ["Invalid"]);
    assert_eq!(world.entries(), [2, 2, 2]);
    let team = &mut world.view.cluster.spec.teams[0];
    team.grants.clear();
    team.max_quotas.as_mut().unwrap().producer_byte_rate = Some(7);
    world.settle();
    assert_eq!(world.entries(), [2, 0, 2]);
    assert_eq!(world.view.access.quotas["a-retained"], [(QuotaKey::ProducerByteRate, 7.0)].into());
    world.view.cluster.spec.teams.clear();
    assert_eq!(world.settle(), ["NotAllowed"]);
    assert_eq!((world.entries(), world.records.is_empty()), ([0; 3], true));
}

#[test]
fn a_team_gets_no_credential_for_a_cluster_that_is_open() {
    let mut world = World::new([member("a", "a-app", read(&[]))]);
    world.view.cluster.spec.authorization.as_mut().unwrap().allow_everyone_if_no_acl_found = true;
    assert_eq!(world.settle(), ["AuthorizationDisabled"]);
    assert_eq!(world.entries(), [0; 3]);
}

#[test]
fn a_user_whose_claims_are_refused_keeps_its_access_and_a_current_certificate() {
    let mut world = World::new([member("a", "a-app", read(&["a-1"]))]);
    world.users[0].spec.authentication = serde_json::from_value(json!({"type": "tls"})).unwrap();
    world.settle();
    let not_after = |world: &World| world.users[0].status.clone().unwrap().certificate_not_after;
    let (first, access) = (not_after(&world), world.view.access.clone());
    world.users[0].spec.acls = alice().spec.acls;
    world.view.now += 300 * DAY;
    assert_eq!(world.settle(), ["NotAllowed"]);
    assert!(not_after(&world) > first && world.view.access == access);
}

#[test]
fn a_teams_default_leaves_a_lower_quota_alone() {
    let mut world = World::new([member("a", "a-app", read(&[]))]);
    world.view.access.quotas.insert("a-app".to_owned(), [(QuotaKey::ProducerByteRate, 5.0)].into());
    assert_eq!(world.settle(), ["Ready"]);
    world.users.clear();
    world.settle();
    assert_eq!(world.view.access.quotas["a-app"], [(QuotaKey::ProducerByteRate, 5.0)].into());
}
