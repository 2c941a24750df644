use super::*;
use ottla_metadata::Acls;
use ottla_types::acl::{Acl, AclFilter, Operation, Resource};
use ottla_types::limits::ACLS_CHANGED_PER_REQUEST;

fn read(user: &str, topic: &str) -> Acl {
    Acl::allow(&format!("User:{user}"), Operation::Read, Resource::topic(topic))
}

fn create_acls(controller: &mut Controller, acls: &[Acl]) -> Vec<Result<bool, ErrorCode>> {
    let outcome = controller.handle(0, Request::CreateAcls { acls: acls.to_vec() });
    let Reply::CreateAcls(results) = outcome.reply else { panic!() };
    assert_eq!(outcome.records.len(), results.iter().filter(|result| **result == Ok(true)).count());
    results.into_iter().map(|result| result.map_err(|error| error.code)).collect()
}

fn delete_acls(controller: &mut Controller, filters: &[AclFilter]) -> Vec<Result<Vec<Acl>, ErrorCode>> {
    let outcome = controller.handle(0, Request::DeleteAcls { filters: filters.to_vec() });
    let Reply::DeleteAcls(results) = outcome.reply else { panic!() };
    results.into_iter().map(|result| result.map_err(|error| error.code)).collect()
}

#[test]
fn creation_is_idempotent_and_rejects_each_invalid_acl_by_itself() {
    let mut controller = cluster(1);
    let acls = [
        read("a", "t"),
        read("a", "t"),
        read("a", ""),
        Acl { principal: "alice".into(), ..read("a", "t") },
        Acl::allow("User:a", Operation::Alter, Resource { name: "other", ..Resource::CLUSTER }),
        read("a", &"t".repeat(5_000)),
    ];
    let invalid = Err(ErrorCode::InvalidRequest);
    assert_eq!(
        create_acls(&mut controller, &acls),
        [Ok(true), Ok(false), invalid, invalid, invalid, invalid]
    );
}

#[test]
fn acls_are_bounded_by_their_memory_and_deleting_makes_room() {
    let mut controller = cluster(1);
    // New ACLs can fill three quarters of their minimum, which is a 512th of the limit.
    let limit_bytes = 512 * 3 * Acls::memory_bytes_of(&read("a", "1"));
    controller.config.memory = ottla_metadata::memory::Ledger::new(limit_bytes, 0).into();
    let acls = ["a", "b", "c"].map(|user| read(user, "1"));
    assert_eq!(create_acls(&mut controller, &acls), [Ok(true), Ok(true), Err(ErrorCode::PolicyViolation)]);
    delete_acls(&mut controller, &[acls[0].clone().into()]);
    assert_eq!(create_acls(&mut controller, &acls[1..]), [Ok(false), Ok(true)]);
}

#[test]
fn an_overfull_cluster_accepts_edits_and_denials_up_to_the_allowance() {
    const REFUSED: Result<bool, ErrorCode> = Err(ErrorCode::PolicyViolation);
    let mut controller = cluster(1);
    let bulk: Vec<_> = (0..100).map(|topic| read("bulk", &topic.to_string())).collect();
    create_acls(&mut controller, &bulk);
    create_acls(&mut controller, &[read("shop", "old"), read("bank", "old")]);
    controller.config.memory = ottla_metadata::memory::Ledger::new(8 << 20, 0).into();
    assert_eq!(create_acls(&mut controller, &[read("new", "t"), read("bulk", "t")]), [REFUSED; 2]);

    delete_acls(&mut controller, &[read("shop", "old").into()]);
    let denial = Acl { permission: ottla_types::acl::Permission::Deny, ..read("thief", "t") };
    let edit = [read("new", "t"), read("shop", "one"), read("shop", "two"), denial];
    assert_eq!(create_acls(&mut controller, &edit), [REFUSED, Ok(true), Ok(true), Ok(true)]);

    let more: Vec<_> = (100..130).map(|topic| read("bank", &topic.to_string())).collect();
    assert_eq!(create_acls(&mut controller, &more).iter().flatten().count(), 13);
    delete_acls(&mut controller, &[read("shop", "one").into()]);
    assert_eq!(
        create_acls(&mut controller, &[read("shop", "six"), read("shop", "ten")]),
        [Ok(true), REFUSED]
    );
}

#[test]
fn overlapping_filters_both_report_an_acl_and_a_snapshot_keeps_the_rest() {
    let mut controller = cluster(1);
    create_acls(&mut controller, &[read("a", "t"), read("b", "t"), read("b", "u")]);
    let of_a = AclFilter { principal: Some("User:a".into()), ..AclFilter::default() };
    let of_t = AclFilter { resource_name: Some("t".into()), ..AclFilter::default() };
    let deleted = delete_acls(&mut controller, &[of_a, of_t]);
    assert_eq!(deleted, [Ok(vec![read("a", "t")]), Ok(vec![read("a", "t"), read("b", "t")])]);
    let restored = Image::from_snapshot(controller.image().to_snapshot()).unwrap();
    assert_eq!(restored.acls().iter().collect::<Vec<_>>(), [&read("b", "u")]);
    assert_eq!(&restored, controller.image());
}

#[test]
fn one_request_changes_a_bounded_number_of_acls() {
    let mut controller = cluster(1);
    let acls: Vec<_> = (0..=ACLS_CHANGED_PER_REQUEST).map(|user| read(&user.to_string(), "t")).collect();
    assert_eq!(create_acls(&mut controller, &acls).pop(), Some(Err(ErrorCode::PolicyViolation)));
    assert_eq!(create_acls(&mut controller, &acls[ACLS_CHANGED_PER_REQUEST..]), [Ok(true)]);
    assert_eq!(delete_acls(&mut controller, &[AclFilter::default()]), [Err(ErrorCode::InvalidRequest)]);
    assert_eq!(controller.image().acls().len(), acls.len());
}
