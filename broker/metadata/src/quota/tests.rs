use super::*;
use ottla_types::limits::QUOTA_TRACKED_CLIENTS;
use ottla_types::quota::{QuotaEntity, QuotaKey};

const WINDOW: Window = Window { samples: 11, sample_ms: 1_000 };
const PRODUCE: QuotaKey = QuotaKey::ProducerByteRate;

type Parts = &'static [(&'static str, Option<&'static str>)];

fn entity(parts: Parts) -> QuotaEntity {
    QuotaAlteration::parse(parts.iter().copied(), []).unwrap().entity
}

fn set(quotas: &mut ClientQuotas, parts: Parts, key: QuotaKey, value: Option<f64>) {
    let mut values = QuotaValues::default();
    values.set(key, value);
    quotas.replay(&values.to_record(&entity(parts))).unwrap();
}

fn limit(quotas: &ClientQuotas, user: &str, client_id: &str) -> Limit {
    quotas.of_client(user, client_id).unwrap().get(PRODUCE).unwrap().clone()
}

#[test]
fn the_most_specific_entity_applies_and_decides_who_shares_it() {
    let (alice, app) = (("user", Some("alice")), ("client-id", Some("app")));
    let by_precedence: [(Parts, &[_]); 8] = [
        (&[("user", Some("alice")), ("client-id", Some("app"))], &[alice, app]),
        (&[("user", Some("alice")), ("client-id", None)], &[alice, app]),
        (&[("user", Some("alice"))], &[alice]),
        (&[("user", None), ("client-id", Some("app"))], &[alice, app]),
        (&[("user", None), ("client-id", None)], &[alice, app]),
        (&[("user", None)], &[alice]),
        (&[("client-id", Some("app"))], &[app]),
        (&[("client-id", None)], &[app]),
    ];
    let mut quotas = ClientQuotas::default();
    for (parts, _) in by_precedence {
        set(&mut quotas, parts, PRODUCE, Some(1.0));
    }
    for (parts, sharers) in by_precedence {
        let shared_by = QuotaAlteration::parse(sharers.iter().copied(), []).unwrap().entity;
        assert_eq!(
            limit(&quotas, "alice", "app"),
            Limit { value: 1.0, configured: entity(parts), shared_by }
        );
        set(&mut quotas, parts, PRODUCE, None);
    }
    assert_eq!(quotas, ClientQuotas::default());
}

#[test]
fn each_key_is_resolved_separately() {
    let mut quotas = ClientQuotas::default();
    set(&mut quotas, &[("user", Some("alice"))], QuotaKey::ConsumerByteRate, Some(5.0));
    assert_eq!(quotas.of_client("bob", "app"), None);
    set(&mut quotas, &[("user", None)], PRODUCE, Some(7.0));
    assert_eq!(limit(&quotas, "alice", "").value, 7.0);
}

#[test]
fn an_address_matches_however_it_is_spelled() {
    let mut quotas = ClientQuotas::default();
    set(&mut quotas, &[("ip", Some("0:0:0:0:0:0:0:1"))], QuotaKey::ConnectionCreationRate, Some(1.0));
    set(&mut quotas, &[("ip", Some("10.0.0.1"))], QuotaKey::ConnectionCreationRate, Some(2.0));
    set(&mut quotas, &[("ip", None)], QuotaKey::ConnectionCreationRate, Some(3.0));
    let value = |address: &str| quotas.of_address(address.parse().unwrap()).unwrap().value;
    assert_eq!([value("::1"), value("::ffff:10.0.0.1"), value("10.0.0.2")], [1.0, 2.0, 3.0]);
    assert_eq!(quotas.of_client("alice", "app"), None);
}

#[test]
fn values_that_cannot_be_enforced_are_refused() {
    for value in [0.0, -1.0, f64::NAN, f64::INFINITY] {
        assert!(QuotaAlteration::parse([("user", None)], [("request_percentage", Some(value))]).is_err());
    }
    let long = "x".repeat(2_000);
    assert!(QuotaAlteration::parse([("client-id", Some(&*long))], []).is_err());
}

#[test]
fn a_rate_allows_a_burst_and_then_imposes_the_time_of_the_excess() {
    let mut rate = Rate::default();
    assert_eq!(rate.record(0, WINDOW, 1_000.0, 10_000.0), 0);
    assert_eq!(rate.record(0, WINDOW, 1_000.0, 2_500.0), 2_500);
    assert_eq!(rate.record(400, WINDOW, 1_000.0, 0.0), 2_100);
    assert!(!rate.is_idle(11_399, WINDOW) && rate.is_idle(11_400, WINDOW));
    assert_eq!(rate.record(11_400, WINDOW, 1_000.0, 10_000.0), 0);
}

#[test]
fn a_client_that_observes_its_throttle_times_averages_its_quota() {
    let (mut rate, mut now_ms, mut sent) = (Rate::default(), 0, 0.0);
    while now_ms < 1_000_000 {
        now_ms += 1 + rate.record(now_ms, WINDOW, 1_000.0, 100.0);
        sent += 100.0;
    }
    assert!((900.0..1_100.0).contains(&(sent / 1_000.0)), "{sent}");
}

#[test]
fn a_token_bucket_is_overdrawn_and_refills_at_the_current_rate() {
    let mut bucket = TokenBucket::default();
    assert_eq!(bucket.take(0, WINDOW, 2.0, 22.0), 0);
    assert_eq!(bucket.take(0, WINDOW, 2.0, 10.0), 5_000);
    assert_eq!(bucket.take(1_000, WINDOW, 2.0, 0.0), 4_000);
    assert_eq!(bucket.take(1_000, WINDOW, 10.0, 0.0), 0);
    assert!(!bucket.is_idle(3_999, WINDOW) && bucket.is_idle(4_000, WINDOW));
}

#[test]
fn a_flood_of_client_ids_is_bounded_throttled_and_forgotten() {
    let mut quotas = ClientQuotas::default();
    set(&mut quotas, &[("client-id", None)], PRODUCE, Some(1.0));
    set(&mut quotas, &[("client-id", Some("known"))], PRODUCE, Some(1.0));
    let mut table = UsageTable::<Rate>::new(WINDOW, 7);
    let mut send = |id: &str| table.meter(0, &limit(&quotas, "mallory", id)).record(0, WINDOW, 1.0, 10.0);
    assert!((0..=QUOTA_TRACKED_CLIENTS).all(|id| send(&id.to_string()) == 0));
    assert_eq!([send("one more"), send("and another"), send("known")], [10_000, 20_000, 0]);
    assert_eq!(table.tracked(0), QUOTA_TRACKED_CLIENTS + 2);
    assert_eq!(table.tracked(11_000), 0);
}
