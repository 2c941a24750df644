//! Dedicated controllers, and brokers that cannot vote.

use super::*;

fn register_as(controller: &mut Controller, request: RegisterBroker, role: &str) -> Reply {
    let features = feature::registered().into_iter().chain([feature::marker(role)]).collect();
    controller.handle(0, Request::RegisterBroker(RegisterBroker { features, ..request })).reply
}

#[test]
fn a_node_with_replicas_cannot_become_a_dedicated_controller() {
    let mut controller = cluster(2);
    create(&mut controller, "t", &[&[1]], &[]);
    let accepted = [1, 2].map(|id| {
        let request = restart(&controller, id);
        matches!(
            register_as(&mut controller, request, feature::CONTROLLER_ONLY),
            Reply::RegisterBroker(Ok(_))
        )
    });
    assert_eq!(accepted, [false, true]);
}

#[test]
fn a_dedicated_controller_takes_the_minimum_isr_from_the_brokers() {
    let mut controller = cluster(0);
    register_as(&mut controller, registration(1), feature::CONTROLLER_ONLY);
    for id in [2, 3] {
        register_as(&mut controller, registration(id), feature::BROKER_ONLY);
    }
    for (id, reported, effective) in [(2, 2, 2), (3, 3, 2), (2, 3, 3)] {
        let request =
            BrokerHeartbeat { static_min_insync_replicas: Some(reported), ..heartbeat(&controller, id) };
        controller.handle(0, Request::BrokerHeartbeat(request));
        assert_eq!(controller.image().static_min_insync_replicas(), Some(effective));
    }
}
