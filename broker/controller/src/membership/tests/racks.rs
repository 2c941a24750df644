//! Tests of how voters are spread over racks.

use super::*;
use ottla_metadata::feature;

/// A cluster with these racks and voters, of which the first leads.
fn with_voters(racks: &str, voters: &[i32]) -> Model {
    let mut model = Model::founded(racks);
    model.set_voters(voters);
    model
}

/// The number of voters in each rack, from the most to the fewest.
fn shape(racks: &str) -> Vec<usize> {
    let distinct: BTreeSet<char> = racks.chars().collect();
    let mut counts: Vec<usize> = distinct.iter().map(|rack| racks.matches(*rack).count()).collect();
    counts.sort_unstable_by_key(|count| Reverse(*count));
    counts
}

#[test]
fn a_new_cluster_spreads_its_voters_whether_brokers_join_together_or_in_turn() {
    let cases: [(&str, &[usize]); 9] = [
        ("aaabbbccc", &[2, 2, 1]),
        ("aabbc", &[2, 2, 1]),
        ("aabc", &[1, 1, 1]),
        ("aaabc", &[1, 1, 1]),
        ("aaaaaaabc", &[1, 1, 1]),
        ("aaaaaabcd", &[2, 1, 1, 1]),
        ("aabbccddeeff", &[1, 1, 1, 1, 1]),
        ("aaaaabbb", &[3, 2]),
        ("aaaaaa", &[5]),
    ];
    for (racks, expected) in cases {
        assert_eq!(shape(&Model::founded(racks).settled_racks()), expected, "{racks}");
        let mut model = Model::founded(&racks[..1]);
        for (id, rack) in (0..).zip(racks.chars()).skip(1) {
            model.start(id, rack);
            model.settle();
        }
        assert_eq!(shape(&model.settled_racks()), expected, "{racks}, one after another");
    }
}

#[test]
fn an_existing_majority_in_one_rack_is_corrected_with_one_swap_and_no_election() {
    let mut model = with_voters("aaabbbccc", &[2, 0, 1, 3, 4]);
    assert!(model.step() && model.step() && !model.step());
    assert_eq!(model.settled_racks(), "aabbc");
    assert_eq!(model.leader, Some(model.node(2)));
}

#[test]
fn voters_that_are_spread_stay_under_any_leader() {
    for voters in [[0, 1, 3, 4, 8], [8, 7, 5, 2, 1], [4, 0, 2, 6, 7]] {
        assert!(!with_voters("aaabbbccc", &voters).step(), "{voters:?}");
    }
}

#[test]
fn votes_follow_a_change_of_rack() {
    let mut model = with_voters("aabbcc", &[0, 1, 2, 3, 4]);
    model.start(4, 'a');
    assert_eq!(model.settled_racks(), "aabbc");
    assert!(model.settle().0.contains(&5));
}

#[test]
fn a_broker_without_a_rack_votes_only_if_the_known_racks_are_full() {
    let mut model = with_voters("--aabbc", &[0, 1, 2, 3, 4]);
    assert_eq!(model.settled_racks(), "aabbc", "the leader hands over");
    assert_eq!(Model::founded("aaabbb--").settled_racks(), "-aabb");
    assert_eq!(Model::founded("----ab").settled_racks(), "-ab", "they may all be in one zone");
    assert_eq!(Model::founded("-a").settled_racks(), "-", "a sole voter has no reason to move");
}

#[test]
fn a_rack_keeps_one_of_five_votes_during_its_outage() {
    let mut model = with_voters("aaabbbccc", &[0, 3, 4, 6, 7]);
    (6..9).for_each(|id| model.fence(id));
    assert_eq!(model.settled_racks(), "aabbc");
    assert!(model.has_majority_without(&[0]), "one more voter may fail");
    model.unfence(8);
    assert_eq!(model.settled_racks(), "aabbc");
    assert!(model.has_majority_without(&[0, 1, 2]), "the first broker to return takes the rack's vote");
}

#[test]
fn one_of_three_votes_leaves_a_failed_rack_and_returns_before_its_broker_is_ready() {
    for racks in ["abca", "abcaaaaaa"] {
        let mut model = with_voters(racks, &[0, 1, 2]);
        model.fence(2);
        assert_eq!(model.settled_racks(), "aab");
        let returning = model.node(2);
        model.joining.insert(returning);
        for _ in ["promotion", "demotion"] {
            assert!(has_pending_voters(&model.image, returning));
            assert!(model.step());
        }
        assert!(!has_pending_voters(&model.image, returning));
        assert_eq!(model.settled_racks(), "abc");
    }
}

#[test]
fn a_permitted_restart_gives_no_rack_the_majority() {
    let mut model = with_voters("abca", &[0, 1, 2]);
    model.permit(2);
    model.fence(2);
    assert_eq!(model.settled_racks(), "abc");
    model.end_permit(2);
    assert_eq!(model.settled_racks(), "aab", "the broker has not returned in time");
}

#[test]
fn a_failed_voter_is_replaced_in_a_rack_with_room() {
    let mut model = with_voters("aaabbbc", &[0, 1, 3, 4, 6]);
    model.fence(4);
    assert_eq!(model.settle().0, [0, 1, 3, 5, 6]);
}

#[test]
fn the_rest_of_a_rack_may_fail_at_any_step_after_its_first_broker() {
    for racks in ["aaaabc", "aabc", "aabbcc", "aaabbc", "aaabbbccc"] {
        let of_rack =
            |model: &Model| Vec::from_iter((0..racks.len() as i32).filter(|id| model.rack(*id) == 'a'));
        for first in of_rack(&Model::founded(racks)) {
            let mut model = Model::founded(racks);
            model.settle();
            model.fence(first);
            while model.step() {
                let is_safe = model.has_majority_without(&of_rack(&model));
                assert!(is_safe, "{racks} without broker {first} has {:?}", model.membership);
            }
        }
    }
}

#[test]
fn with_two_racks_the_votes_of_a_failed_one_move_and_return() {
    let mut model = with_voters("aaaaabb", &[0, 1, 2, 5, 6]);
    (5..7).for_each(|id| model.fence(id));
    assert_eq!(model.settled_racks(), "aaaaa");
    (5..7).for_each(|id| model.unfence(id));
    assert_eq!(model.settled_racks(), "aaabb");
}

#[test]
fn the_quorum_grows_to_five_only_once_they_can_be_spread() {
    let mut model = with_voters("abcaaa", &[0, 1, 2]);
    assert!(!lacks_voters(&model.image));
    let new = model.start(6, 'b');
    model.behind.insert(new);
    assert_eq!(model.settled_racks(), "abc");
    assert!(lacks_voters(&model.image));
    model.behind.clear();
    assert_eq!(model.settled_racks(), "aabbc");
}

#[test]
fn a_starting_broker_does_not_wait_if_no_change_would_help() {
    let mut model = with_voters("aaabbb", &[0, 1, 2, 3, 4]);
    model.fence(5);
    assert!(!has_pending_voters(&model.image, model.node(5)));
}

#[test]
fn barred_and_drained_brokers_leave_the_others_spread() {
    let mut model = with_voters("aabbc", &[0, 1, 2, 3, 4]);
    model.prefer(2, Preference::Barred);
    assert_eq!(model.settled_racks(), "abc");
    let mut model = with_voters("aaabbc", &[3, 0, 1, 4, 5]);
    model.cordon(3);
    assert_eq!(model.settled_racks(), "abc");
    assert!(model.settle().1.contains(&3));
    let mut model = with_voters("abcaabc", &[0, 1, 2, 3, 4]);
    (3..5).for_each(|id| model.cordon(id));
    (5..7).for_each(|id| model.fence(id));
    assert_eq!(model.settled_racks(), "abc", "drained brokers do not wait for their replacements");
}

#[test]
fn wanted_brokers_vote_even_if_their_rack_gets_the_majority() {
    let mut model = Model::founded("aaabbbccc");
    (0..2).for_each(|id| model.prefer(id, Preference::Wanted));
    assert_eq!(shape(&model.settled_racks()), [2, 2, 1]);
    model.prefer(2, Preference::Wanted);
    assert_eq!(model.settled_racks(), "aaabc");
    let mut model = Model::founded("aaabc");
    (1..5).for_each(|id| model.prefer(id, Preference::Wanted));
    assert_eq!(model.settled_racks(), "aaabc", "three seats would be too few for them");
}

#[test]
fn dedicated_controllers_vote_first_and_are_spread_among_themselves() {
    for (controllers, role, expected) in [
        ("aaabc", Some(feature::BROKER_ONLY), "abc"),
        ("aaabc", None, "abc"),
        ("aab", Some(feature::BROKER_ONLY), "aab"),
        ("aaa", None, "aaabc"),
    ] {
        let mut model = Model::default();
        for (id, rack) in (0..).zip(controllers.chars()) {
            model.register_as(id, 0, rack, Some(feature::CONTROLLER_ONLY));
        }
        for (id, rack) in (10..).zip("abc".chars()) {
            model.register_as(id, 0, rack, role);
        }
        model.set_voters(&[0]);
        assert_eq!(model.settled_racks(), expected, "{controllers}, {role:?}");
    }
}
