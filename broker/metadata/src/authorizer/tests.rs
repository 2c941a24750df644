use super::*;
use ottla_types::acl::{AclFilter, PatternFilter};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

const HOSTS: &[&str] = &["10.0.0.1", "10.0.0.2"];
const USERS: &[&str] = &["User:alice", "User:bob", "Group:alice"];
const TYPES: &[ResourceType] = &[ResourceType::Topic, ResourceType::Group];

fn ask(authorizer: &Authorizer, acls: Option<&[Acl]>, user: &str, operation: Operation, topic: &str) -> bool {
    let acls: Option<Acls> = acls.map(|acls| acls.iter().cloned().collect());
    let requester = Requester { principal: &Principal::user(user), host: HOSTS[0].parse().unwrap() };
    authorizer.authorize(acls.as_ref(), requester, operation, Resource::topic(topic)).allows()
}

fn allow(principal: &str, operation: Operation, topic: &str) -> Acl {
    Acl::allow(principal, operation, Resource::topic(topic))
}

fn deny(principal: &str, operation: Operation, topic: &str) -> Acl {
    Acl { permission: Permission::Deny, ..allow(principal, operation, topic) }
}

#[test]
fn only_super_users_pass_before_the_acls_are_loaded() {
    let authorizer = Authorizer { super_users: [Principal::user("root")].into(), allows_if_no_acl: true };
    assert!(ask(&authorizer, None, "root", Operation::Read, "t"));
    assert!(!ask(&authorizer, None, "alice", Operation::Read, "t"));
    assert!(ask(&authorizer, Some(&[deny("User:root", Operation::All, "*")]), "root", Operation::Read, "t"));
}

#[test]
fn a_deny_wins_but_implies_no_other_operation() {
    let acls = [allow("User:alice", Operation::Read, "t"), deny("User:*", Operation::Read, "*")];
    assert!(!ask(&Authorizer::default(), Some(&acls), "alice", Operation::Read, "t"));
    assert!(ask(&Authorizer::default(), Some(&acls), "alice", Operation::Describe, "t"));
}

#[test]
fn any_acl_of_a_resource_ends_the_default_allow() {
    let authorizer = Authorizer { allows_if_no_acl: true, ..Authorizer::default() };
    let acls = [deny("User:bob", Operation::Write, "t")];
    assert!(!ask(&authorizer, Some(&acls), "alice", Operation::Read, "t"));
    assert!(ask(&authorizer, Some(&acls), "alice", Operation::Read, "other"));
}

#[test]
fn hosts_are_compared_as_addresses() {
    let from = |host: &str| Acl { host: host.to_owned(), ..allow("User:a", Operation::Read, "t") };
    assert!(from("0:0:0:0:0:0:0:1").covers_host("::1".parse().unwrap()));
    assert!(from("10.0.0.1").covers_host("::ffff:10.0.0.1".parse().unwrap()));
    assert!(!from("localhost").covers_host("127.0.0.1".parse().unwrap()));
}

/// The rules as loops over all ACLs, without an index.
struct Model<'a> {
    acls: &'a [Acl],
    allows_if_no_acl: bool,
    user: &'a str,
    host: &'a str,
}

impl Model<'_> {
    fn applies(&self, acl: &Acl, permission: Permission, operations: &[Operation]) -> bool {
        [self.user, "User:*"].contains(&&*acl.principal)
            && [self.host, "*"].contains(&&*acl.host)
            && acl.permission == permission
            && (acl.operation == Operation::All || operations.contains(&acl.operation))
    }

    fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        use Operation::*;
        let covers = |acl: &&Acl| match (acl.pattern_type, acl.resource_name.as_str()) {
            _ if acl.resource_type != resource.resource_type => false,
            (PatternType::Literal, name) => name == "*" || name == resource.name,
            (PatternType::Prefixed, prefix) => resource.name.starts_with(prefix),
        };
        let covering: Vec<&Acl> = self.acls.iter().filter(covers).collect();
        let sufficient = match operation {
            Describe => vec![Describe, Read, Write, Delete, Alter],
            DescribeConfigs => vec![DescribeConfigs, AlterConfigs],
            other => vec![other],
        };
        if covering.is_empty() {
            return self.allows_if_no_acl;
        }
        !covering.iter().any(|acl| self.applies(acl, Permission::Deny, &[operation]))
            && covering.iter().any(|acl| self.applies(acl, Permission::Allow, &sufficient))
    }

    /// Searches for a writable topic. No generated name contains `z`, so it escapes every longer Deny.
    fn allows_writing_any_topic(&self) -> bool {
        let allowing = self.acls.iter().filter(|acl| {
            acl.resource_type == ResourceType::Topic
                && self.applies(acl, Permission::Allow, &[Operation::Write])
        });
        let witnesses = allowing.map(|acl| match (acl.pattern_type, acl.resource_name.as_str()) {
            (PatternType::Literal, "*") => "z".to_owned(),
            (PatternType::Literal, name) => name.to_owned(),
            (PatternType::Prefixed, prefix) => format!("{prefix}z"),
        });
        witnesses
            .chain([ARBITRARY_NAME.to_owned()])
            .any(|name| self.allows(Operation::Write, Resource::topic(&name)))
    }
}

/// Short names over a small alphabet, so that they are often prefixes of each other. `ä` and `ö` share their
/// first byte.
fn name() -> impl Strategy<Value = String> {
    vec(select(&['a', 'b', 'ä', 'ö', '*'][..]), 1..5).prop_map(String::from_iter)
}

fn or_wildcard(values: &'static [&str], wildcard: &'static str) -> impl Strategy<Value = String> {
    option::of(select(values)).prop_map(move |value| value.unwrap_or(wildcard).to_owned())
}

prop_compose! {
    fn acl()(
        principal in or_wildcard(USERS, WILDCARD_PRINCIPAL),
        resource_type in select(TYPES),
        pattern_type in select(PatternType::VALUES),
        resource_name in name(),
        host in or_wildcard(HOSTS, WILDCARD),
        operation in select(&Operation::VALUES[..10]),
        permission in select(Permission::VALUES),
    ) -> Acl {
        Acl { principal, resource_type, pattern_type, resource_name, host, operation, permission }
    }
}

/// Few ACLs leave resources without any; many give the index more than one tree node.
fn acls() -> impl Strategy<Value = Vec<Acl>> {
    prop_oneof![4 => vec(acl(), 0..60), 1 => vec(acl(), 600..900)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn decisions_equal_those_of_a_loop_over_all_acls(
        acls in acls(),
        allows_if_no_acl: bool,
        user in select(USERS),
        host in select(HOSTS),
        resources in vec((select(TYPES), name()), 20),
    ) {
        let model = Model { acls: &acls, allows_if_no_acl, user, host };
        let authorizer = Authorizer { allows_if_no_acl, ..Authorizer::default() };
        let index: Acls = acls.iter().cloned().collect();
        let requester = Requester { principal: &user.parse().unwrap(), host: host.parse().unwrap() };
        for (resource_type, name) in &resources {
            let resource = Resource { resource_type: *resource_type, name };
            for &operation in resource_type.operations() {
                let rule = authorizer.authorize(Some(&index), requester, operation, resource);
                prop_assert_eq!(rule.allows(), model.allows(operation, resource), "{} on {}", operation, resource);
            }
        }
        let rule = authorizer.authorize_any(&index, requester, Operation::Write, ResourceType::Topic);
        prop_assert_eq!(rule.allows(), model.allows_writing_any_topic());
    }

    #[test]
    fn the_index_finds_what_a_filter_selects_and_forgets_what_was_removed(
        acls in acls(),
        principal in option::of(or_wildcard(USERS, WILDCARD_PRINCIPAL)),
        resource_type in option::of(select(TYPES)),
        resource_name in option::of(name()),
        pattern in select(&[PatternFilter::Any, PatternFilter::Match, PatternFilter::Exactly(PatternType::Prefixed)][..]),
    ) {
        let filter = AclFilter { principal, resource_type, resource_name, pattern, ..AclFilter::default() };
        let mut index: Acls = acls.iter().cloned().collect();
        let (selected, others): (BTreeSet<Acl>, BTreeSet<Acl>) = acls.into_iter().partition(|acl| filter.matches(acl));
        let mut found: Vec<Acl> = index.candidates(&filter).filter(|acl| filter.matches(acl)).cloned().collect();
        found.sort();
        prop_assert_eq!(&found, &Vec::from_iter(selected));
        found.iter().for_each(|acl| index.remove(acl));
        prop_assert_eq!(index, others.into_iter().collect::<Acls>());
    }
}

#[test]
fn a_stored_network_applies_only_from_its_feature_level() {
    use crate::feature::NETWORK_ACLS;
    let topic = Resource::topic("t");
    let allow = Acl::allow("User:a", Operation::Read, topic);
    let deny = |host: &str| Acl { host: host.to_owned(), permission: Permission::Deny, ..allow.clone() };
    let mut acls: Acls =
        [deny("10.1.2.3/16"), deny("2001:db8::/32"), deny("db.test"), allow.clone()].into_iter().collect();
    let denied = |acls: &Acls| {
        ["10.1.0.0", "::ffff:10.1.255.255", "2001:db8::1", "10.2.0.0", "2001:db9::1"].map(|host| {
            let requester = Requester { principal: &Principal::user("a"), host: host.parse().unwrap() };
            !Authorizer::default().authorize(Some(acls), requester, Operation::Read, topic).allows()
        })
    };
    acls.set_metadata_version(NETWORK_ACLS - 1);
    assert_eq!(denied(&acls), [false; 5]);
    assert_eq!(acls.dormant(), [&deny("10.1.2.3/16"), &deny("2001:db8::/32")]);
    acls.set_metadata_version(NETWORK_ACLS);
    assert_eq!(denied(&acls), [true, true, true, false, false]);
    assert!(acls.dormant().is_empty());
    assert_eq!(acls.ineffective(), [&deny("db.test")]);
}
