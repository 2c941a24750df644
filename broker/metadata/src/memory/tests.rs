use super::*;
use proptest::prelude::*;

const LIMIT: usize = 512 << 20;
const SHARED: usize = 336 << 20;
const MIB: usize = 1 << 20;

fn fill(ledger: &Ledger, of: Use, claimant: Claimant) -> usize {
    let bytes = ledger.free_bytes(of, claimant);
    ledger.replace(of, 0, bytes);
    bytes
}

proptest! {
    #[test]
    fn in_any_order_each_use_gets_its_minimum_and_the_sum_is_bounded(
        mut order in Just(Use::ALL.to_vec()).prop_shuffle(),
    ) {
        // Nothing is admitted as an abandoned group.
        order.retain(|of| *of != Use::AbandonedGroups);
        let ledger = Ledger::new(LIMIT, SHARED);
        let total = || order.iter().map(|of| ledger.used_bytes(*of)).sum::<usize>();
        let fill_all = |claimant| {
            for &of in &order {
                fill(&ledger, of, claimant);
            }
            for &of in order.iter().filter(|of| of.borrowing() == Borrowing::Brief) {
                ledger.set(of, ledger.used_bytes(of).min(ledger.limit_of(of, claimant)));
            }
        };
        fill_all(Claimant::New);
        prop_assert!(total() <= SHARED);
        ledger.update_allowances();
        fill_all(Claimant::Running);
        prop_assert!(order.iter().all(|of| ledger.used_bytes(*of) >= ledger.minimum_bytes(*of)));
        prop_assert!(total() <= LIMIT / 8 * 7, "allowances and the minimums of features come on top");
    }
}

#[test]
fn a_feature_takes_from_the_others_only_what_it_holds() {
    let ledger = Arc::new(Ledger::new(LIMIT, SHARED));
    let alone = ledger.limit_of(Use::Offsets, Claimant::New);
    let queue = ledger.charge(Use::Queues, MIB);
    assert_eq!(ledger.limit_of(Use::Offsets, Claimant::New), alone - MIB);
    drop(queue);
    assert_eq!(ledger.limit_of(Use::Offsets, Claimant::New), alone);
}

#[test]
fn a_brief_loan_refuses_no_state_and_shrinks_as_the_state_grows() {
    let ledger = Ledger::new(LIMIT, SHARED);
    let alone = ledger.limit_of(Use::Offsets, Claimant::New);
    assert!(fill(&ledger, Use::Responses, Claimant::New) > 128 * MIB);
    assert_eq!(fill(&ledger, Use::Offsets, Claimant::New), alone);
    assert_eq!(ledger.limit_of(Use::Responses, Claimant::New), 40 * MIB);
}

#[test]
fn each_claimant_leaves_room_for_the_next() {
    let ledger = Ledger::new(LIMIT, SHARED);
    fill(&ledger, Use::Members, Claimant::New);
    let later = [Claimant::Existing, Claimant::Connection, Claimant::Member, Claimant::Running];
    assert_eq!(later.map(|claimant| fill(&ledger, Use::Members, claimant) / MIB), [20, 4, 4, 4]);
}

#[test]
fn an_overfilling_load_keeps_its_allowance_until_the_state_shrinks() {
    let ledger = Ledger::new(LIMIT, SHARED);
    let usual = ledger.limit_of(Use::Members, Claimant::Running);
    for (loaded, free) in [(300 * MIB, 16 * MIB), (LIMIT, 0)] {
        ledger.set(Use::Members, loaded);
        ledger.note_load(Use::Members);
        assert_eq!(ledger.free_bytes(Use::Members, Claimant::Running), free);
        assert!(!ledger.fits(Use::Members, Claimant::New, 1));
    }
    ledger.set(Use::Members, 0);
    ledger.update_allowances();
    assert_eq!(ledger.limit_of(Use::Members, Claimant::Running), usual);
}

#[test]
fn existing_applications_get_their_allowance_once_when_another_use_overfills_the_reserve() {
    for (of, allowance) in [
        (Use::Members, 16),
        (Use::Offsets, 8),
        (Use::Transactions, 8),
        (Use::Connections, 24),
        (Use::PendingOffsets, 2),
        (Use::Queues, 8),
    ] {
        let ledger = Ledger::new(LIMIT, SHARED);
        assert!(ledger.admit(of, Claimant::New, 50 * MIB));
        ledger.set(of, 50 * MIB);
        ledger.set(Use::Segments, 300 * MIB);
        assert!(!ledger.admit(of, Claimant::New, 1));
        assert_eq!(fill(&ledger, of, Claimant::Running), allowance * MIB);
        ledger.update_allowances();
        assert_eq!(fill(&ledger, of, Claimant::Running), 0);
    }
}

#[test]
fn three_brokers_admit_as_much_state_while_one_of_them_is_down() {
    let ledger = Ledger::new(LIMIT, SHARED);
    let cluster_bytes = [16, 24, 32].map(|led| {
        ledger.set_takeover_percent(Use::Offsets, takeover_percent(led, 48, 3));
        ledger.limit_of(Use::Offsets, Claimant::New) / led * 48
    });
    assert!(cluster_bytes.iter().all(|bytes| bytes.abs_diff(cluster_bytes[0]) < MIB), "{cluster_bytes:?}");
    assert!(cluster_bytes[0] < LIMIT / 4 * 3, "one broker may have to lead everything");
    assert_eq!(
        [takeover_percent(50, 50, 1), takeover_percent(1, 50, 3), takeover_percent(0, 0, 0)],
        [0, 100, 0]
    );
}

#[test]
fn a_mirror_receives_its_largest_response_beside_a_full_reserve_unless_the_buffers_are_taken() {
    let ledger = Ledger::new(LIMIT, SHARED);
    fill(&ledger, Use::Offsets, Claimant::Running);
    assert_eq!(fill(&ledger, Use::Mirrors, Claimant::New), 4 * MIB);
    assert_eq!(ledger.free_bytes(Use::Mirrors, Claimant::Running), LIMIT / 8);
    ledger.set(Use::Responses, 200 * MIB);
    assert_eq!(ledger.free_bytes(Use::Mirrors, Claimant::Running), 0);
}

#[test]
fn abandoned_groups_give_way_only_once_their_memory_is_taken() {
    for of in [Use::Offsets, Use::Topics, Use::Transactions, Use::Connections, Use::Queues] {
        let ledger = Ledger::new(LIMIT, SHARED);
        let full_bytes = ledger.limit_of(Use::Offsets, Claimant::New);
        ledger.set(Use::AbandonedGroups, full_bytes);
        assert_eq!(ledger.abandoned_excess_bytes(), 0);
        assert!(ledger.fits(of, Claimant::New, 64 * MIB), "{of:?}");
        ledger.set(of, 64 * MIB);
        assert!((56 * MIB..=64 * MIB).contains(&ledger.abandoned_excess_bytes()), "{of:?}");
    }
}

#[test]
fn abandoned_groups_that_cannot_be_deleted_lend_a_quarter_of_the_limit() {
    let ledger = Ledger::new(LIMIT, SHARED);
    ledger.set(Use::AbandonedGroups, ledger.limit_of(Use::Offsets, Claimant::New));
    assert_eq!(ledger.limit_of(Use::Offsets, Claimant::New), LIMIT / 4);
}

#[test]
fn a_passing_load_deletes_no_abandoned_group() {
    let ledger = Ledger::new(LIMIT, SHARED);
    ledger.set(Use::AbandonedGroups, ledger.limit_of(Use::Offsets, Claimant::New));
    for of in [Use::Responses, Use::Cleaner, Use::Console, Use::Reports] {
        ledger.set(of, 50 * MIB);
    }
    assert_eq!(ledger.abandoned_excess_bytes(), 0);
}
