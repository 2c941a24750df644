use super::*;
use ottla_metadata::NodeId;
use ottla_metadata::record::Preference;
use std::collections::BTreeSet;

fn prefer(controller: &mut Controller, id: i32, preference: Preference) -> Result<usize, ErrorCode> {
    let request = Request::PreferVoter { broker: BrokerId(id), directory: directory(id), preference };
    let outcome = controller.handle(0, request);
    let Reply::PreferVoter(result) = outcome.reply else { panic!() };
    result.map(|()| outcome.records.len()).map_err(|error| error.code)
}

fn quorum_of(controller: &mut Controller, voters: &[i32]) {
    let node = |id: &i32| controller.image().broker(BrokerId(*id)).unwrap().node();
    let voters = voters.iter().map(node).collect();
    controller.membership_changed(Membership { voters, learners: Default::default() });
}

/// Three voters, of which broker 3 has just registered with an empty disk. Returns its old and its new node.
fn with_replaced_disk() -> (Controller, NodeId, NodeId) {
    let mut controller = Controller::new(cluster(3).image().clone(), 0, ControllerConfig::new(8));
    quorum_of(&mut controller, &[1, 2, 3]);
    fence(&mut controller, 3);
    let request = RegisterBroker {
        incarnation_id: Uuid::from_u128(33),
        directories: vec![directory(33)],
        metadata_directory: directory(33),
        ..registration(3)
    };
    controller.handle(0, Request::RegisterBroker(request));
    (controller, NodeId::new(BrokerId(3), directory(3)), NodeId::new(BrokerId(3), directory(33)))
}

fn is_unfenced_by_heartbeat(controller: &mut Controller, now_ms: u64, id: i32) -> bool {
    controller.handle(now_ms, Request::BrokerHeartbeat(heartbeat(controller, id)));
    controller.image().is_active(BrokerId(id))
}

fn change_voters(controller: &mut Controller, change: impl FnOnce(&mut BTreeSet<NodeId>) -> bool) {
    let mut membership = controller.image().membership().clone();
    assert!(change(&mut membership.voters));
    controller.membership_changed(membership);
}

#[test]
fn a_new_disk_is_unfenced_once_it_has_replaced_the_old_one_as_a_voter() {
    for promotes_first in [true, false] {
        let (mut controller, old, new) = with_replaced_disk();
        assert_eq!(controller.joining_nodes(0), BTreeSet::new(), "it has not asked to be unfenced");
        for promotes in [promotes_first, !promotes_first] {
            assert!(!is_unfenced_by_heartbeat(&mut controller, 0, 3));
            assert_eq!(controller.joining_nodes(0), [new].into());
            change_voters(
                &mut controller,
                |voters| if promotes { voters.insert(new) } else { voters.remove(&old) },
            );
        }
        assert!(is_unfenced_by_heartbeat(&mut controller, 0, 3));
        assert_eq!(controller.joining_nodes(0), BTreeSet::new());
    }
}

#[test]
fn the_third_broker_waits_for_the_promotion_of_the_second() {
    let mut controller = Controller::new(cluster(2).image().clone(), 0, ControllerConfig::new(8));
    controller.handle(0, Request::RegisterBroker(registration(3)));
    quorum_of(&mut controller, &[1, 3]);
    assert!(!is_unfenced_by_heartbeat(&mut controller, 0, 3));
    quorum_of(&mut controller, &[1, 2, 3]);
    assert!(is_unfenced_by_heartbeat(&mut controller, 0, 3));
    // The quorum has no use for a fourth voter.
    start(&mut controller, 0, 4);
}

#[test]
fn a_voter_does_not_wait_for_a_broker_that_is_down() {
    let (mut controller, ..) = with_replaced_disk();
    quorum_of(&mut controller, &[1, 2]);
    fence(&mut controller, 2);
    assert!(is_unfenced_by_heartbeat(&mut controller, 0, 2));
}

#[test]
fn a_broker_that_is_not_promoted_is_unfenced_after_the_timeout() {
    let (mut controller, ..) = with_replaced_disk();
    let timeout_ms = controller.config.promotion_timeout_ms;
    assert!(!is_unfenced_by_heartbeat(&mut controller, 100, 3));
    assert!(!is_unfenced_by_heartbeat(&mut controller, 99 + timeout_ms, 3));
    assert!(is_unfenced_by_heartbeat(&mut controller, 100 + timeout_ms, 3));
}

#[test]
fn a_silent_or_disconnected_broker_is_not_offered_for_promotion() {
    let (mut controller, ..) = with_replaced_disk();
    assert!(!is_unfenced_by_heartbeat(&mut controller, 0, 3));
    assert_eq!(controller.joining_nodes(controller.config.session_timeout_ms), BTreeSet::new());
    let epoch = heartbeat(&controller, 3).broker_epoch;
    controller.handle(0, Request::SuspectBroker { broker: BrokerId(3), epoch });
    assert_eq!(controller.joining_nodes(0), BTreeSet::new());
}

#[test]
fn no_other_voter_may_stop_until_the_new_disk_votes() {
    let (mut controller, old, new) = with_replaced_disk();
    let is_granted = |controller: &mut Controller| {
        controller.handle(0, Request::AskPermit(AcquirePermit::for_test(1)));
        !controller.image().permits().is_empty()
    };
    controller.config.promotion_timeout_ms = 0;
    assert!(is_unfenced_by_heartbeat(&mut controller, 0, 3));
    assert!(!is_granted(&mut controller));
    change_voters(&mut controller, |voters| voters.remove(&old));
    assert!(!is_granted(&mut controller));
    change_voters(&mut controller, |voters| voters.insert(new));
    assert!(is_granted(&mut controller));
}

#[test]
fn vote_preferences_are_validated_and_recorded_once() {
    let mut controller = cluster(3);
    quorum_of(&mut controller, &[1, 2]);
    assert_eq!(prefer(&mut controller, 1, Preference::Wanted), Err(ErrorCode::DuplicateVoter));
    assert_eq!(prefer(&mut controller, 3, Preference::Barred), Err(ErrorCode::VoterNotFound));
    assert_eq!(prefer(&mut controller, 9, Preference::Wanted), Err(ErrorCode::VoterNotFound));
    assert_eq!(prefer(&mut controller, 3, Preference::Wanted), Ok(1));
    assert_eq!(prefer(&mut controller, 3, Preference::Wanted), Ok(0));
    assert_eq!(prefer(&mut controller, 2, Preference::Barred), Ok(1));
    quorum_of(&mut controller, &[1]);
    assert_eq!(prefer(&mut controller, 1, Preference::Barred), Err(ErrorCode::InvalidRequest));
}
