use super::*;
use ottla_metadata::quota::QuotaAlteration;

fn mutation_rate(user: &str, value: Option<f64>) -> QuotaAlteration {
    QuotaAlteration::parse([("user", Some(user))], [("controller_mutation_rate", value)]).unwrap()
}

/// The number of records, and the error of each alteration.
fn alter(controller: &mut Controller, alterations: Vec<QuotaAlteration>) -> (usize, Vec<Option<ErrorCode>>) {
    let outcome = controller.handle(0, Request::AlterClientQuotas { alterations, validate_only: false });
    let Reply::AlterClientQuotas(results) = outcome.reply else { panic!() };
    (outcome.records.len(), results.into_iter().map(|result| result.err().map(|error| error.code)).collect())
}

/// Creates topics of 20 partitions as alice. Returns the error of each, and the throttle time.
fn create_as_alice(
    controller: &mut Controller,
    now_ms: u64,
    names: &[&str],
    is_strict: bool,
) -> (Vec<Option<ErrorCode>>, u64) {
    let topics = names.iter().map(|name| CreateTopic { partitions: 20, ..CreateTopic::with_defaults(*name) });
    let request = Box::new(Request::CreateTopics { topics: topics.collect(), validate_only: false });
    let client = MeteredClient { user: "alice".into(), client_id: "app".into(), is_strict };
    let outcome = controller.handle(now_ms, Request::Metered { client, request });
    let Reply::Metered { reply, throttle_ms } = outcome.reply else { panic!() };
    let Reply::CreateTopics(results) = *reply else { panic!() };
    (results.into_iter().map(|(_, result)| result.err().map(|error| error.code)).collect(), throttle_ms)
}

#[test]
fn only_a_change_is_written_and_it_survives_a_snapshot() {
    let mut controller = cluster(1);
    assert_eq!(alter(&mut controller, vec![mutation_rate("alice", Some(0.1))]), (1, vec![None]));
    let unchanged = vec![mutation_rate("alice", Some(0.1)), mutation_rate("bob", None)];
    assert_eq!(alter(&mut controller, unchanged), (0, vec![None, None]));
    assert_eq!(&Image::from_snapshot(controller.image().to_snapshot()).unwrap(), controller.image());
    assert_eq!(alter(&mut controller, vec![mutation_rate("alice", None)]), (1, vec![None]));
    assert!(controller.image().client_quotas().entities().is_empty());
}

#[test]
fn an_entity_that_occurs_twice_is_left_unchanged() {
    let twice = vec![mutation_rate("alice", Some(1.0)), mutation_rate("alice", Some(2.0))];
    assert_eq!(alter(&mut cluster(1), twice), (0, vec![Some(ErrorCode::InvalidRequest); 2]));
}

#[test]
fn a_strict_client_is_refused_until_its_bucket_has_refilled() {
    let mut controller = cluster(1);
    alter(&mut controller, vec![mutation_rate("alice", Some(1.0))]);
    let exceeded = Some(ErrorCode::ThrottlingQuotaExceeded);
    assert_eq!(create_as_alice(&mut controller, 0, &["a", "b"], true), (vec![None, exceeded], 9_000));
    assert_eq!(controller.image().topic_id("b"), None);
    create(&mut controller, "of-another-client", &[&[1]], &[]);
    assert_eq!(create_as_alice(&mut controller, 9_000, &["b"], true), (vec![None], 0));
}

#[test]
fn an_older_client_is_only_delayed() {
    let mut controller = cluster(1);
    alter(&mut controller, vec![mutation_rate("alice", Some(1.0))]);
    assert_eq!(create_as_alice(&mut controller, 0, &["a", "b"], false), (vec![None, None], 29_000));
}
