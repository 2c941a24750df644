use super::*;
use ottla_types::random::mix;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

fn brokers(count: i32, racks: i32) -> Vec<Broker> {
    let rack = |id: i32| (racks > 0).then(|| format!("r{}", id % racks.max(1)));
    (0..count).map(|id| Broker::new(BrokerId(id), rack(id))).collect()
}

fn counts<'a>(sets: impl IntoIterator<Item = &'a Vec<BrokerId>>) -> BTreeMap<i32, (usize, usize)> {
    let mut counts: BTreeMap<i32, (usize, usize)> = BTreeMap::new();
    for set in sets {
        counts.entry(set[0].0).or_default().1 += 1;
        for broker in set {
            counts.entry(broker.0).or_default().0 += 1;
        }
    }
    counts
}

/// The difference between the most and the least loaded broker, in replicas and in leaders.
fn spread(brokers: &[Broker], sets: &[Vec<BrokerId>]) -> (usize, usize) {
    let counts = counts(sets);
    let of = |broker: &Broker| counts.get(&broker.id.0).copied().unwrap_or_default();
    let range = |values: Vec<usize>| values.iter().max().unwrap() - values.iter().min().unwrap();
    (range(brokers.iter().map(|b| of(b).0).collect()), range(brokers.iter().map(|b| of(b).1).collect()))
}

fn racks_used(brokers: &[Broker], set: &[BrokerId]) -> usize {
    let racks: BTreeSet<_> =
        set.iter().map(|id| &brokers.iter().find(|broker| broker.id == *id).unwrap().rack).collect();
    racks.len()
}

fn apply(sets: &[Vec<BrokerId>], moves: &[Move]) -> Vec<Vec<BrokerId>> {
    let mut sets = sets.to_vec();
    for it in moves {
        sets[it.partition].clone_from(&it.replicas);
    }
    sets
}

fn replicas_moved(before: &[Vec<BrokerId>], after: &[Vec<BrokerId>]) -> usize {
    let new = |(before, after): (&Vec<BrokerId>, &Vec<BrokerId>)| {
        after.iter().filter(|broker| !before.contains(broker)).count()
    };
    before.iter().zip(after).map(new).sum()
}

fn has_no_repeats(sets: &[Vec<BrokerId>]) -> bool {
    sets.iter().all(|set| set.iter().collect::<BTreeSet<_>>().len() == set.len())
}

proptest! {
    #[test]
    fn new_replicas_and_leaders_are_balanced_within_one(
        count in 1..12i32, partitions in 0..200usize, factor in 1..5usize, seed: u64,
    ) {
        let brokers = brokers(count, 0);
        prop_assume!(factor <= brokers.len());
        let sets = place(&brokers, partitions, factor, seed).unwrap();
        prop_assert!(sets.len() == partitions && sets.iter().all(|set| set.len() == factor));
        prop_assert!(has_no_repeats(&sets));
        let (replicas, leaders) = spread(&brokers, &sets);
        prop_assert!(replicas <= 1, "replicas {replicas}");
        prop_assert!(leaders <= 1, "leaders {leaders}");
        prop_assert_eq!(sets, place(&brokers, partitions, factor, seed).unwrap());
    }

    #[test]
    fn replicas_are_on_as_many_racks_as_there_are(
        count in 1..12i32, racks in 1..5i32, partitions in 1..60usize, factor in 1..5usize, seed: u64,
    ) {
        let brokers = brokers(count, racks);
        prop_assume!(factor <= brokers.len());
        let possible = factor.min(racks_used(&brokers, &brokers.iter().map(|b| b.id).collect::<Vec<_>>()));
        for set in place(&brokers, partitions, factor, seed).unwrap() {
            prop_assert_eq!(racks_used(&brokers, &set), possible);
        }
    }

    #[test]
    fn a_rebalance_evens_out_with_the_least_movement(
        old in 1..8i32, new in 0..4i32, partitions in 0..120usize, factor in 1..4usize, seed: u64,
    ) {
        let before_brokers = brokers(old, 0);
        prop_assume!(factor <= before_brokers.len());
        let before = place(&before_brokers, partitions, factor, seed).unwrap();
        let all = brokers(old + new, 0);
        let after = apply(&before, &rebalance(&all, &before, &AllowedRacks::default(), seed));
        prop_assert!(has_no_repeats(&after));
        let (replicas, leaders) = spread(&all, &after);
        prop_assert!(replicas <= 1 && leaders <= 1, "{replicas} {leaders}");
        // Replicas move only to the new brokers.
        let counts = counts(&after);
        let needed: usize = (old..old + new).map(|id| counts.get(&id).map_or(0, |count| count.0)).sum();
        prop_assert_eq!(replicas_moved(&before, &after), needed);
        // A second rebalance changes nothing.
        prop_assert_eq!(rebalance(&all, &after, &AllowedRacks::default(), seed), vec![]);
    }

    #[test]
    fn any_state_is_rebalanced_within_one_and_over_all_racks(
        count in 2..9i32, racks in 0..4i32, factor in 1..4usize, picks in proptest::collection::vec(any::<u64>(), 1..80), seed: u64,
    ) {
        let brokers = brokers(count, racks);
        prop_assume!(factor <= brokers.len());
        // Skewed: low ids are picked more often.
        let before: Vec<Vec<BrokerId>> = picks.iter().map(|&pick| {
            let mut set: Vec<BrokerId> = Vec::new();
            let mut drawn = pick;
            while set.len() < factor {
                drawn = mix(drawn);
                let id = BrokerId((drawn % count as u64).min(mix(drawn) % count as u64) as i32);
                if !set.contains(&id) { set.push(id); }
            }
            set
        }).collect();
        let after = apply(&before, &rebalance(&brokers, &before, &AllowedRacks::default(), seed));
        prop_assert!(has_no_repeats(&after));
        let possible = factor.min(racks_used(&brokers, &brokers.iter().map(|b| b.id).collect::<Vec<_>>()));
        for set in &after {
            prop_assert_eq!(racks_used(&brokers, set), possible);
        }
        if racks == 0 {
            prop_assert!(spread(&brokers, &after).0 <= 1);
        }
    }

    #[test]
    fn a_drained_broker_is_empty_and_nothing_else_moves(
        count in 2..8i32, racks in 0..3i32, partitions in 1..80usize, factor in 1..4usize, seed: u64,
    ) {
        let brokers = brokers(count, racks);
        prop_assume!(factor < brokers.len());
        let before = place(&brokers, partitions, factor, seed).unwrap();
        let moves = drain(&brokers, &before, &AllowedRacks::default(), &[BrokerId(0)], seed).unwrap();
        let after = apply(&before, &moves);
        prop_assert!(has_no_repeats(&after));
        prop_assert!(after.iter().all(|set| set.len() == factor && !set.contains(&BrokerId(0))));
        let held = before.iter().filter(|set| set.contains(&BrokerId(0))).count();
        prop_assert_eq!(replicas_moved(&before, &after), held);
        prop_assert_eq!(moves.len(), held);
    }

    #[test]
    fn a_replication_factor_change_keeps_the_leader(
        count in 1..8i32, partitions in 1..60usize, from in 1..5usize, to in 1..5usize, seed: u64,
    ) {
        let brokers = brokers(count, 0);
        prop_assume!(from <= brokers.len() && to <= brokers.len());
        let before = place(&brokers, partitions, from, seed).unwrap();
        let after = apply(&before, &change_replication_factor(&brokers, &before, &AllowedRacks::default(), to, seed).unwrap());
        prop_assert!(has_no_repeats(&after));
        for (before, after) in before.iter().zip(&after) {
            prop_assert_eq!(after.len(), to);
            prop_assert_eq!(before[0], after[0]);
            let kept = after.iter().filter(|broker| before.contains(broker)).count();
            prop_assert_eq!(kept, from.min(to));
        }
    }
}

#[test]
fn a_scale_up_spreads_each_topic_over_the_old_and_the_new_brokers() {
    const PARTITIONS: usize = 24;
    let topic = place(&brokers(3, 3), PARTITIONS, 3, 1).unwrap();
    let mut sets: Vec<Vec<BrokerId>> = std::iter::repeat_n(topic, 5).flatten().collect();
    for planned in rebalance(&brokers(6, 3), &sets.clone(), &AllowedRacks::default(), 1) {
        sets[planned.partition] = planned.replicas;
    }
    for topic in sets.chunks(PARTITIONS) {
        let counts = counts(topic);
        assert_eq!(counts.len(), 6);
        assert!(counts.values().all(|(replicas, _)| replicas.abs_diff(PARTITIONS / 2) <= 2), "{counts:?}");
        let led_by_new: usize = counts.range(3..).map(|(_, (_, leaders))| leaders).sum();
        assert!(led_by_new.abs_diff(PARTITIONS / 2) <= 2, "{counts:?}");
    }
}

#[test]
fn a_plan_that_only_a_stopped_broker_could_complete_names_that_broker() {
    let mut brokers = brokers(4, 0);
    brokers[3].availability = Availability::Inactive;
    let sets = [vec![BrokerId(0), BrokerId(1), BrokerId(2)]];
    let anywhere = AllowedRacks::default();
    let down =
        |replication_factor| Err(PlacementError::BrokerDown { replication_factor, broker: BrokerId(3) });
    assert_eq!(drain(&brokers, &sets, &anywhere, &[BrokerId(0)], 1), down(3));
    assert_eq!(change_replication_factor(&brokers, &sets, &anywhere, 4, 1), down(4));
}

#[test]
fn cordoned_brokers_are_skipped_and_inactive_ones_are_a_last_resort() {
    let mut brokers = brokers(4, 0);
    brokers[0].availability = Availability::Cordoned;
    brokers[1].availability = Availability::Inactive;
    let sets = place(&brokers, 30, 2, 1).unwrap();
    assert!(sets.iter().flatten().all(|id| id.0 >= 2));
    let sets = place(&brokers, 30, 3, 1).unwrap();
    // The inactive broker keeps its share of the preferred leaders for its return.
    assert_eq!(counts(&sets), [(1, (30, 10)), (2, (30, 10)), (3, (30, 10))].into());
    assert_eq!(
        place(&brokers, 1, 4, 1),
        Err(PlacementError::TooFewBrokers { replication_factor: 4, brokers: 3 })
    );
    assert_eq!(place(&brokers[..2], 1, 1, 1), Err(PlacementError::NoActiveBroker));
}

#[test]
fn a_topic_that_grows_is_balanced_with_the_partitions_that_it_has() {
    let mut brokers = brokers(3, 0);
    (brokers[0].topic_replicas, brokers[0].topic_leaders) = (4, 4);
    (brokers[1].topic_replicas, brokers[1].topic_leaders) = (4, 4);
    let sets = place(&brokers, 4, 1, 1).unwrap();
    assert!(sets.iter().all(|set| set == &[BrokerId(2)]));
}

/// Debug builds use a tenth of the partitions. For the full size, run `cargo test --release -p ottla-metadata
/// placement -- --nocapture`.
#[test]
fn a_large_cluster_is_balanced_with_minimal_movement() {
    let partitions = if cfg!(debug_assertions) { 10_000 } else { 100_000 };
    let first = brokers(90, 3);
    let begin = std::time::Instant::now();
    let before = place(&first, partitions, 3, 1).unwrap();
    println!("place {:?}", begin.elapsed());
    assert!(spread(&first, &before).0 <= 1 && spread(&first, &before).1 <= 1);
    assert!(has_no_repeats(&before));

    let all = brokers(100, 3);
    let begin = std::time::Instant::now();
    let after = apply(&before, &rebalance(&all, &before, &AllowedRacks::default(), 1));
    println!("rebalance {:?}", begin.elapsed());
    // 34, 33 and 33 brokers in three racks: each rack has one replica of each partition.
    let in_rack =
        |rack: &'static str| all.iter().filter(move |broker| broker.rack.as_deref() == Some(rack)).cloned();
    for rack in ["r0", "r1", "r2"] {
        assert!(spread(&in_rack(rack).collect::<Vec<_>>(), &after).0 <= 1);
    }
    assert!(spread(&all, &after).1 <= 1, "leaders {:?}", spread(&all, &after));
    let counts = counts(&after);
    let needed: usize = (90..100).map(|id| counts.get(&id).map_or(0, |count| count.0)).sum();
    assert_eq!(replicas_moved(&before, &after), needed, "only what the new brokers need moves");

    let begin = std::time::Instant::now();
    let drained = apply(&after, &drain(&all, &after, &AllowedRacks::default(), &[BrokerId(7)], 1).unwrap());
    println!("drain {:?}", begin.elapsed());
    assert!(has_no_repeats(&drained) && drained.iter().flatten().all(|id| id.0 != 7));
    let held = after.iter().filter(|set| set.contains(&BrokerId(7))).count();
    assert_eq!(replicas_moved(&after, &drained), held);
}

#[test]
fn a_lower_replication_factor_drops_a_leader_that_is_not_active() {
    for availability in [Availability::Cordoned, Availability::Inactive] {
        let mut brokers = brokers(3, 0);
        brokers[0].availability = availability;
        let before = [brokers.iter().map(|broker| broker.id).collect::<Vec<_>>()];
        assert_eq!(
            change_replication_factor(&brokers, &before, &AllowedRacks::default(), 2, 0).unwrap()[0].replicas,
            before[0][1..]
        );
    }
}

fn stop(brokers: &mut [Broker], ids: &[usize]) {
    for &id in ids {
        brokers[id].availability = Availability::Inactive;
    }
}

#[test]
fn a_rack_that_is_down_keeps_its_replicas_unless_writes_need_them() {
    let mut brokers = brokers(6, 3);
    stop(&mut brokers, &[2, 5]);
    let demand = Demand { partitions: 12, replication_factor: 3, min_active_replicas: 2 };
    let spread_out = place_with_intentions(&brokers, demand, 1).unwrap();
    assert!(
        spread_out.iter().all(|it| it.replicas == it.intended && racks_used(&brokers, &it.replicas) == 3)
    );
    let writable = place_with_intentions(&brokers, Demand { min_active_replicas: 3, ..demand }, 1).unwrap();
    assert!(writable.iter().flat_map(|it| &it.replicas).all(|id| id.0 % 3 != 2));
    assert!(writable.iter().map(|it| &it.intended).eq(spread_out.iter().map(|it| &it.intended)));
}

#[test]
fn a_drain_and_a_new_replica_wait_for_a_rack_that_is_down() {
    let mut brokers = brokers(6, 3);
    stop(&mut brokers, &[2, 5]);
    let any = AllowedRacks::default();
    let pair = [vec![BrokerId(0), BrokerId(1)]];
    let grown = change_replication_factor(&brokers, &pair, &any, 3, 0).unwrap();
    assert_eq!(racks_used(&brokers, &grown[0].replicas), 3);
    let triple = [vec![BrokerId(0), BrokerId(1), BrokerId(2)]];
    assert_eq!(drain(&brokers, &triple, &any, &[BrokerId(2)], 0).unwrap()[0].replicas[2], BrokerId(5));
    let four = [vec![BrokerId(0), BrokerId(1), BrokerId(2), BrokerId(3)]];
    assert_eq!(change_replication_factor(&brokers, &four, &any, 3, 0).unwrap()[0].replicas, triple[0]);
}

proptest! {
    #[test]
    fn every_plan_keeps_the_allowed_racks(count in 9..20i32, partitions in 1..40usize, seed: u64) {
        let all = brokers(count, 3);
        let racks = ["r1".to_owned()];
        let inside: Vec<Broker> = all.iter().filter(|broker| broker.id.0 % 3 == 1).cloned().collect();
        let is_inside = |sets: &[Vec<BrokerId>]| sets.iter().flatten().all(|id| id.0 % 3 == 1);
        let before = place(&inside, partitions, 2, seed).unwrap();
        let allowed: AllowedRacks<'_> = before.iter().map(|_| &racks[..]).collect();
        prop_assert!(is_inside(&apply(&before, &rebalance(&all, &before, &allowed, seed))));
        prop_assert!(is_inside(&apply(&before, &drain(&all, &before, &allowed, &[BrokerId(1)], seed).unwrap())));
        prop_assert!(is_inside(&apply(&before, &change_replication_factor(&all, &before, &allowed, 3, seed).unwrap())));
        let refused = change_replication_factor(&all, &before, &allowed, inside.len() + 1, seed);
        let shortage = PlacementError::TooFewAllowedBrokers { replication_factor: inside.len() + 1, racks: racks.to_vec() };
        prop_assert_eq!(refused, Err(shortage));
        // Replicas that are older than the restriction move in.
        let anywhere = place(&all, partitions, 2, seed).unwrap();
        prop_assert!(is_inside(&apply(&anywhere, &rebalance(&all, &anywhere, &allowed, seed))));
    }
}

#[test]
fn only_a_clear_excess_counts_as_an_overload() {
    assert_eq!(overloaded(&[0, 90, 1]), Some(1));
    assert_eq!(overloaded(&[60, 0]), Some(0));
    assert_eq!([&[][..], &[500], &[8, 0, 0], &[120, 100, 80]].map(overloaded), [None; 4]);
}

#[test]
fn directories_are_levelled_as_far_as_their_room_allows() {
    let full = Directory { replicas: vec![10; 9], room_bytes: 0 };
    let empty = |room_bytes| Directory { replicas: vec![], room_bytes };
    let targets = |directories: &[Directory]| {
        let moves = level_directories(directories);
        assert_eq!(moves.iter().map(|it| it.replica).collect::<BTreeSet<_>>().len(), moves.len());
        [1, 2].map(|to| moves.iter().filter(|it| (it.from, it.to) == (0, to)).count())
    };
    assert_eq!(targets(&[full.clone(), empty(100), empty(100)]), [3, 3]);
    assert_eq!(targets(&[full.clone(), empty(15), empty(100)]), [1, 4]);
    assert_eq!(targets(&[full]), [0, 0]);
}

#[test]
fn two_full_brokers_and_an_empty_one_are_leveled_by_size_at_any_number_of_partitions() {
    for partitions in [500, 5_000, 14_000] {
        let brokers = brokers(3, 0);
        let sets: Vec<_> =
            (0..partitions).map(|index| vec![BrokerId(index % 2), BrokerId(1 - index % 2)]).collect();
        let weight = |index: i32| {
            let bytes = 1_000 + mix(index as u64) % 1_000;
            Weight { replica: bytes, bytes, freedom: Freedom::Free, ..Weight::default() }
        };
        let weights: Vec<_> = (0..partitions).map(weight).collect();
        let leveling = Leveling {
            brokers: &brokers,
            capacities: &[Capacity { share: 1.0, room: u64::MAX }; 3],
            current: &sets,
            planned: &sets,
            weights: &weights,
            allowed: &AllowedRacks::default(),
        };
        let mut loads = [0; 3];
        for (set, weight) in apply(&sets, &leveling.plan()).iter().zip(&weights) {
            set.iter().for_each(|broker| loads[broker.0 as usize] += weight.bytes);
        }
        let mean = loads.iter().sum::<u64>() / 3;
        assert!(loads.iter().all(|load| *load <= mean * 105 / 100), "{partitions} partitions: {loads:?}");
    }
}
