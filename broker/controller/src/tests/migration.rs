//! The start of this build on the metadata of an earlier release.

use super::*;
use ottla_types::acl::{Acl, Operation, Resource};

/// A new controller whose metadata shows three running brokers at these levels.
fn outdated(metadata: i32, share: i32, acls: &[Acl]) -> Controller {
    let mut running = cluster(3);
    running.handle(0, Request::CreateAcls { acls: acls.to_vec() });
    let mut image = running.image().clone();
    for (name, level) in [(feature::METADATA_VERSION, metadata), (feature::SHARE_VERSION, share)] {
        image.replay(&record::FeatureLevel { name: name.into(), level }.into()).unwrap();
    }
    Controller::new(image, 0, config(7))
}

fn register(controller: &mut Controller, now_ms: u64, id: i32) -> ControllerResult {
    let request = restart(controller, id);
    controller.handle(now_ms, Request::RegisterBroker(request))
}

fn levels(controller: &Controller) -> [i32; 2] {
    [feature::METADATA_VERSION, feature::SHARE_VERSION].map(|name| controller.image().feature(name))
}

fn refusal(outcome: ControllerResult) -> String {
    assert_eq!(outcome.records, []);
    let Reply::RegisterBroker(Err(error)) = outcome.reply else { panic!("{outcome:?}") };
    error.message.unwrap()
}

fn for_network() -> Acl {
    Acl { host: "10.0.0.0/8".into(), ..Acl::allow("User:a", Operation::Read, Resource::topic("t")) }
}

const UNAVAILABLE: ControllerResult = ControllerResult::reply(Reply::Unavailable);

#[test]
fn the_levels_rise_when_the_last_broker_arrives_with_this_build() {
    for (metadata, share) in [(2, 0), (5, 2), (9, 0), (9, 2)] {
        let mut controller = outdated(metadata, share, &[]);
        assert_eq!([1, 2].map(|id| register(&mut controller, 0, id)), [UNAVAILABLE; 2]);
        assert_eq!(levels(&controller), [metadata, share]);
        for id in [3, 1, 2] {
            assert!(matches!(register(&mut controller, 0, id).reply, Reply::RegisterBroker(Ok(_))));
            assert_eq!(levels(&controller), [9, 3]);
        }
    }
}

#[test]
fn a_broker_that_stays_away_is_awaited_for_one_session() {
    let mut controller = outdated(5, 2, &[]);
    let timeout_ms = controller.config.session_timeout_ms;
    assert_eq!(register(&mut controller, timeout_ms - 1, 1), UNAVAILABLE);
    assert!(matches!(register(&mut controller, timeout_ms, 1).reply, Reply::RegisterBroker(Ok(_))));
    assert_eq!(levels(&controller), [9, 3]);
}

#[test]
fn a_running_broker_of_an_earlier_release_prevents_the_migration() {
    let old_start = |controller: &Controller| {
        let range = record::FeatureRange { name: feature::METADATA_VERSION.into(), min: 1, max: 9 };
        Request::RegisterBroker(RegisterBroker { features: vec![range], ..restart(controller, 2) })
    };
    for sign_of_life in
        [old_start, |controller: &Controller| Request::BrokerHeartbeat(heartbeat(controller, 2))]
    {
        let mut controller = outdated(5, 2, &[]);
        let request = sign_of_life(&controller);
        assert_eq!(controller.handle(0, request), UNAVAILABLE);
        assert!(refusal(register(&mut controller, 60_000, 1)).contains("Broker 2 runs an earlier release"));
    }
}

#[test]
fn nothing_is_decided_before_the_migration() {
    let mut controller = outdated(3, 0, &[]);
    let topics = vec![CreateTopic::with_defaults("t")];
    assert_eq!(controller.handle(0, Request::CreateTopics { topics, validate_only: false }), UNAVAILABLE);
    assert_eq!((controller.poll_timeout(), controller.tick(1_000_000).records), (None, vec![]));
}

#[test]
fn a_dormant_acl_is_named_and_never_takes_effect() {
    let mut controller = outdated(6, 2, &[for_network()]);
    assert!(refusal(register(&mut controller, 60_000, 1)).contains("10.0.0.0/8"));
    assert_eq!(controller.image().acls().dormant(), [&for_network()]);
}

#[test]
fn an_acl_for_a_network_that_is_in_effect_is_no_obstacle() {
    let mut controller = outdated(7, 2, &[for_network()]);
    assert!(matches!(register(&mut controller, 60_000, 1).reply, Reply::RegisterBroker(Ok(_))));
}
