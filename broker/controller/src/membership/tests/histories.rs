//! Random histories of up to 100 brokers in uneven racks.
//!
//! The model checks that every step keeps a live majority and that the plan ends. The oracle here tries every
//! distribution of seats over the racks, and shares no code with the selection.

use super::*;
use proptest::prelude::*;
use proptest::sample::Index;
use std::collections::BTreeMap;

const MAX_BROKERS: usize = 100;

#[derive(Debug, Clone)]
enum Event {
    Add(char),
    Fail(Index),
    /// The broker stops with a permit.
    Stop(Index),
    Start(Index),
    ChangeRack(Index, char),
    ReplaceDisk(Index),
    Remove(Index),
    Cordon(Index),
    Prefer(Index, Preference),
    /// The rack of this broker fails.
    FailRack(Index),
    StartAll,
    Elect(Index),
}

fn rack() -> impl Strategy<Value = char> + Clone {
    prop::sample::select("aaaaaaaaaaaabbbbbcccde".chars().collect::<Vec<char>>())
}

fn event() -> impl Strategy<Value = Event> {
    let broker = any::<Index>;
    let preference = prop::sample::select(vec![Preference::Wanted, Preference::Barred, Preference::None]);
    prop_oneof![
        3 => rack().prop_map(Event::Add),
        3 => broker().prop_map(Event::Fail),
        3 => broker().prop_map(Event::Stop),
        3 => broker().prop_map(Event::Start),
        2 => (broker(), rack()).prop_map(|(broker, rack)| Event::ChangeRack(broker, rack)),
        1 => broker().prop_map(Event::ReplaceDisk),
        2 => broker().prop_map(Event::Remove),
        1 => broker().prop_map(Event::Cordon),
        1 => (broker(), preference).prop_map(|(broker, preference)| Event::Prefer(broker, preference)),
        3 => broker().prop_map(Event::FailRack),
        4 => Just(Event::StartAll),
        1 => broker().prop_map(Event::Elect),
    ]
}

/// Mostly small clusters, in which the racks leave few choices.
fn layout() -> impl Strategy<Value = String> {
    let racks = prop_oneof![
        5 => prop::collection::vec(rack(), 1..12),
        1 => prop::collection::vec(rack(), 12..=MAX_BROKERS),
    ];
    racks.prop_map(String::from_iter)
}

fn brokers(model: &Model) -> Vec<i32> {
    model.image.brokers().keys().map(|id| id.0).collect()
}

/// Picks a voter about half of the time, since most brokers of a large cluster are irrelevant.
fn pick(model: &Model, index: Index) -> i32 {
    let brokers = brokers(model);
    let voters = brokers.iter().filter(|id| model.membership.voters.contains(&model.node(**id)));
    let choices: Vec<i32> = brokers.iter().chain(voters.cycle().take(brokers.len())).copied().collect();
    *index.get(&choices)
}

fn start(model: &mut Model, id: i32) {
    if model.image.permits().contains_key(&BrokerId(id)) {
        model.end_permit(id);
    }
    if !model.is_live(model.node(id)) {
        model.unfence(id);
    }
}

/// Applies an event, unless it would by itself take the live majority. `serial` is a new id.
fn apply(model: &mut Model, event: &Event, serial: i32) {
    let survivable = |model: &Model, index: Index| {
        Some(pick(model, index)).filter(|id| model.has_majority_without(&[*id]))
    };
    match *event {
        Event::Add(rack) if brokers(model).len() < MAX_BROKERS => _ = model.start(serial, rack),
        Event::Add(_) => {}
        Event::Fail(index) => survivable(model, index).into_iter().for_each(|id| model.fence(id)),
        Event::Stop(index) => {
            if let Some(id) = survivable(model, index) {
                start(model, id);
                model.permit(id);
                model.fence(id);
            }
        }
        Event::Start(index) => start(model, pick(model, index)),
        Event::ChangeRack(index, rack) => {
            if let Some(id) = survivable(model, index) {
                start(model, id);
                model.start(id, rack);
            }
        }
        Event::ReplaceDisk(index) => {
            if let Some(id) = survivable(model, index) {
                model.register_as(id, serial as u128, model.rack(id), None);
            }
        }
        Event::Remove(index) => {
            if let Some(id) = survivable(model, index) {
                start(model, id);
                model.unregister(id);
            }
        }
        Event::Cordon(index) => model.cordon(pick(model, index)),
        Event::Prefer(index, preference) => model.prefer(pick(model, index), preference),
        Event::FailRack(index) => {
            let rack = model.rack(pick(model, index));
            let lost: Vec<i32> = brokers(model).into_iter().filter(|id| model.rack(*id) == rack).collect();
            if model.has_majority_without(&lost) {
                lost.into_iter().for_each(|id| model.fence(id));
            }
        }
        Event::StartAll => brokers(model).into_iter().for_each(|id| start(model, id)),
        Event::Elect(index) => {
            let node = model.node(pick(model, index));
            if model.membership.voters.contains(&node) {
                model.leader = Some(node);
            }
        }
    }
}

/// The brokers of one rack that may vote.
#[derive(Debug, Default, Clone, Copy)]
struct Supply {
    wanted: usize,
    eligible: usize,
    live: usize,
}

/// Returns the racks, and the number of brokers that count towards the size of the quorum.
fn supplies(model: &Model) -> (Vec<Supply>, usize) {
    let all = || model.image.brokers().values();
    let are_all_cordoned = all().all(|broker| broker.cordoned);
    let counted: Vec<_> = all().filter(|broker| are_all_cordoned || !broker.cordoned).collect();
    let mut racks: BTreeMap<char, Supply> = BTreeMap::new();
    for broker in counted.iter().filter(|broker| broker.preference != Preference::Barred) {
        let supply = racks.entry(model.rack(broker.id.0)).or_default();
        supply.wanted += usize::from(broker.preference == Preference::Wanted);
        supply.eligible += 1;
        supply.live += usize::from(!broker.fenced);
    }
    (racks.into_values().collect(), counted.len())
}

/// Every way to give exactly `seats` seats to the racks that includes all wanted brokers.
fn distributions(racks: &[Supply], seats: usize) -> Vec<Vec<usize>> {
    let Some((first, others)) = racks.split_first() else {
        return if seats == 0 { vec![Vec::new()] } else { Vec::new() };
    };
    let mut all = Vec::new();
    for taken in first.wanted..=first.eligible.min(seats) {
        all.extend(distributions(others, seats - taken).into_iter().map(|rest| [vec![taken], rest].concat()));
    }
    all
}

fn descending(mut counts: Vec<usize>) -> Vec<usize> {
    counts.retain(|count| *count > 0);
    counts.sort_unstable_by_key(|count| Reverse(*count));
    counts
}

fn survives_any_rack(counts: &[usize]) -> bool {
    let voters: usize = counts.iter().sum();
    counts.iter().all(|lost| 2 * (voters - lost) > voters)
}

/// The best number of voters in each rack, or `None` if more brokers are wanted than can vote.
fn best_counts(racks: &[Supply], counted: usize) -> Option<Vec<usize>> {
    let eligible: usize = racks.iter().map(|rack| rack.eligible).sum();
    let most = [5, 3, 1].into_iter().find(|seats| *seats <= counted).unwrap();
    let best_of = |seats: usize| distributions(racks, seats).into_iter().map(descending).min();
    let largest = best_of(most.min(eligible))?;
    let smaller = best_of(3).filter(|counts| most > 3 && survives_any_rack(counts));
    Some(if survives_any_rack(&largest) { largest } else { smaller.unwrap_or(largest) })
}

fn check_settled(model: &mut Model) {
    let voters = model.settled_racks();
    let counts = descending("abcde".chars().map(|rack| voters.matches(rack).count()).collect());
    let (racks, counted) = supplies(model);
    let all = || model.image.brokers().values();
    let has_excluded_voter = all().any(|broker| {
        let is_excluded = broker.cordoned || broker.preference == Preference::Barred;
        is_excluded && model.membership.voters.contains(&broker.node())
    });
    let has_choice = racks.iter().all(|rack| rack.wanted == 0);
    if has_choice && racks.iter().filter(|rack| rack.live > 0).count() >= 3 {
        assert!(survives_any_rack(&counts), "voters in {voters}, with {racks:?}");
    }
    if all().any(|broker| broker.fenced) || !model.image.permits().is_empty() {
        return;
    }
    let eligible: usize = racks.iter().map(|rack| rack.eligible).sum();
    if has_excluded_voter && eligible < counted.clamp(1, 5) {
        // An excluded broker keeps a seat that no other broker can take.
        return;
    }
    if let Some(best) = best_counts(&racks, counted) {
        assert_eq!(counts, best, "voters in {voters}, with {racks:?}");
    }
    assert!(!lacks_voters(&model.image));
    assert!(all().all(|broker| !has_pending_voters(&model.image, broker.node())));
}

proptest! {
    #[test]
    fn voters_end_up_optimally_spread_after_any_history(
        racks in layout(),
        earlier_voters in prop::collection::vec(any::<Index>(), 1..=5),
        // With a number of steps, the next event interrupts the plan.
        events in prop::collection::vec((event(), prop::option::weighted(0.3, 0..3usize)), 0..25),
    ) {
        let mut model = Model::founded(&racks);
        let voters: Vec<i32> = earlier_voters.iter().map(|index| *index.get(&brokers(&model))).collect();
        model.set_voters(&voters);
        check_settled(&mut model);
        for (serial, (event, steps)) in (1000..).zip(&events) {
            apply(&mut model, event, serial);
            match steps {
                Some(steps) => (0..*steps).for_each(|_| _ = model.step()),
                None => check_settled(&mut model),
            }
        }
        apply(&mut model, &Event::StartAll, 0);
        check_settled(&mut model);
    }
}
