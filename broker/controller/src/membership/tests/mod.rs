//! Tests of the number of voters, of replacements and of preferences, in clusters without racks.

mod histories;
mod model;
mod racks;

use super::*;
use model::Model;
use ottla_metadata::record::Preference;
use ottla_types::BrokerId;

#[test]
fn voters_follow_the_registered_brokers_up_and_down() {
    let mut model = Model::new();
    assert_eq!(model.settle(), (vec![0], vec![]));
    model.register(1, 0);
    assert_eq!(model.settle(), (vec![0], vec![1]));
    model.register(2, 0);
    assert_eq!(model.settle(), (vec![0, 1, 2], vec![]));
    model.register(3, 0);
    assert_eq!(model.settle(), (vec![0, 1, 2], vec![3]));
    for id in 4..7 {
        model.register(id, 0);
    }
    let (voters, learners) = model.settle();
    assert_eq!((voters.len(), learners.len()), (5, 2));
    for id in (3..7).rev() {
        model.unregister(id);
        model.settle();
    }
    assert_eq!(model.settle(), (vec![0, 1, 2], vec![]));
    model.unregister(2);
    assert_eq!(model.settle(), (vec![0], vec![1]));
}

#[test]
fn a_node_that_is_behind_does_not_vote_yet() {
    let mut model = Model::new();
    model.register(1, 0);
    let behind = model.register(2, 0);
    model.behind.insert(behind);
    assert_eq!(model.settle(), (vec![0, 1], vec![2]));
    model.behind.clear();
    assert_eq!(model.settle(), (vec![0, 1, 2], vec![]));
}

#[test]
fn a_fenced_learner_is_promoted_only_if_it_is_joining() {
    let mut model = Model::new();
    model.register(1, 0);
    let fenced = model.register(2, 0);
    model.fence(2);
    assert_eq!(model.settle(), (vec![0, 1], vec![2]));
    let mut status = model.status();
    status.members.iter_mut().for_each(|member| member.is_recently_active = true);
    let plan_with = |joining: BTreeSet<NodeId>| plan(&model.image, &model.membership, &status, &joining);
    assert_eq!(plan_with(BTreeSet::new()), None);
    assert_eq!(plan_with([fenced].into()), Some(MembershipChange::AddVoter(fenced)));
}

#[test]
fn a_new_disk_takes_the_place_of_the_old() {
    let mut model = Model::new();
    for id in 1..3 {
        model.register(id, 0);
    }
    model.settle();
    let fresh = model.register(1, 7);
    assert_eq!(model.settle(), (vec![0, 1, 2], vec![]));
    assert!(model.membership.voters.contains(&fresh));
}

#[test]
fn a_learner_replaces_a_fenced_voter() {
    let mut model = Model::new();
    for id in 1..4 {
        model.register(id, 0);
    }
    let (voters, learners) = model.settle();
    let away = voters[2];
    model.fence(away);
    let expected = (vec![voters[0], voters[1], learners[0]], vec![away]);
    let mut settled = model.settle();
    settled.0.sort_unstable();
    let mut wanted = expected;
    wanted.0.sort_unstable();
    assert_eq!(settled, wanted);
}

#[test]
fn a_decommissioned_broker_stops_voting_even_if_it_leads() {
    let mut model = Model::new();
    for id in 1..5 {
        model.register(id, 0);
    }
    assert_eq!(model.settle(), (vec![0, 1, 2, 3, 4], vec![]));
    model.cordon(0);
    let (voters, learners) = model.settle();
    assert!(voters.len() == 3 && !voters.contains(&0) && learners.contains(&0), "{voters:?}");
    let second = voters[0];
    model.cordon(second);
    let (voters, _) = model.settle();
    assert!(voters.len() == 3 && !voters.contains(&0) && !voters.contains(&second), "{voters:?}");
    model.unregister(0);
    model.unregister(second);
    let (voters, learners) = model.settle();
    assert_eq!((voters.len(), learners.len()), (3, 0));
}

#[test]
fn the_last_voter_is_demoted_only_after_a_promotion() {
    let mut model = Model::new();
    model.register(1, 0);
    assert_eq!(model.settle(), (vec![0], vec![1]));
    model.cordon(0);
    assert_eq!(model.settle(), (vec![1], vec![0]));
}

#[test]
fn voters_remain_if_all_brokers_are_cordoned() {
    let mut model = Model::new();
    for id in 1..3 {
        model.register(id, 0);
    }
    (0..3).for_each(|id| model.cordon(id));
    assert_eq!(model.settle(), (vec![0, 1, 2], vec![]));
}

#[test]
fn vote_preferences_exclude_and_prioritize_brokers() {
    let mut model = Model::new();
    for id in 1..4 {
        model.register(id, 0);
    }
    let (voters, learners) = model.settle();
    assert_eq!((voters.len(), learners.len()), (3, 1));
    model.prefer(learners[0], Preference::Wanted);
    let (voters, _) = model.settle();
    assert!(voters.len() == 3 && voters.contains(&learners[0]), "{voters:?}");
    // Barring the leader makes it hand over; another takes its place.
    model.prefer(0, Preference::Barred);
    let (voters, learners) = model.settle();
    assert_eq!((voters, learners), (vec![1, 2, 3], vec![0]));
    model.prefer(1, Preference::Barred);
    assert_eq!(model.settle(), (vec![2, 3], vec![0, 1]), "no other broker is eligible");
    model.prefer(1, Preference::None);
    assert_eq!(model.settle(), (vec![1, 2, 3], vec![0]));
}

#[test]
fn an_unregistered_voter_is_removed_only_if_a_majority_remains() {
    let mut model = Model::new();
    for id in 1..3 {
        model.register(id, 0);
    }
    assert_eq!(model.settle().0, [0, 1, 2]);
    model.fence(1);
    model.unregister(2);
    let plan_with_active = |ids: &[i32]| {
        let mut status = model.status();
        for member in &mut status.members {
            member.is_recently_active = ids.contains(&member.node.broker().0);
        }
        plan(&model.image, &model.membership, &status, &BTreeSet::new())
    };
    assert_eq!(plan_with_active(&[0, 2]), None);
    let removed = model.membership.voters.iter().find(|node| node.broker() == BrokerId(2)).copied();
    assert_eq!(plan_with_active(&[0, 1]), removed.map(MembershipChange::Remove));
}

#[test]
fn a_wanted_broker_takes_over_from_a_sole_voter() {
    let mut model = Model::new();
    model.register(1, 0);
    model.prefer(1, Preference::Wanted);
    assert_eq!(model.settle(), (vec![1], vec![0]));
}

#[test]
fn a_learner_with_a_restart_permit_is_the_last_choice() {
    let mut model = Model::new();
    for id in 1..7 {
        model.register(id, 0);
    }
    let (voters, learners) = model.settle();
    model.permit(learners[0]);
    model.fence(voters[4]);
    assert!(model.settle().0.contains(&learners[1]));
    model.fence(voters[3]);
    assert!(model.settle().1.contains(&learners[0]), "a vote that is about to stop replaces none");
}

#[test]
fn the_quorum_does_not_shrink_to_a_size_at_which_permitted_restarts_take_its_majority() {
    let mut model = Model::new();
    for id in 1..5 {
        model.register(id, 0);
    }
    model.settle();
    model.permit(1);
    model.permit(2);
    model.cordon(3);
    model.cordon(4);
    assert_eq!(model.settle().0, [0, 1, 2, 3, 4]);
    model.end_permit(1);
    assert_eq!(model.settle().0, [0, 1, 2]);
}

#[test]
fn a_stopping_leader_hands_over_to_a_voter_that_keeps_running() {
    for (stopping, running) in [(1, 2), (2, 1)] {
        let mut model = Model::new();
        model.register(1, 0);
        model.register(2, 0);
        model.settle();
        model.permit(stopping);
        assert_eq!(successor_at_shutdown(&model.image, &model.status()), Some(model.node(running)));
    }
}
