//! Leases, by example and in random histories with changes of leader.

use super::*;
use LeaseAction::{EndAfter, Finish, Undo};
use LeaseOutcome::{Done, Ended, Gone};
use ottla_types::random::SplitMix64;
use proptest::prelude::*;

const LEASE_MS: i64 = 1_600;

impl World {
    /// Returns each offset with its delivery count.
    fn lease(&mut self, max_records: i64) -> Vec<(Offset, i16)> {
        self.follow_log();
        let takes_followers = self.leader.config().is_ordered;
        let limits = LeaseLimits { max_records, max_bytes: 1 << 20, duration_ms: LEASE_MS, takes_followers };
        for _ in 0..1_000 {
            self.leader.refill(&mut self.log);
            let grant = self.leader.lease(limits, &mut self.log, self.now);
            if grant.records > 0 || !self.leader.has_due(self.now) {
                let each = |range: Acquired| range.offsets.map(move |offset| (offset, range.delivery_count));
                return grant.acquired.into_iter().flat_map(each).collect();
            }
        }
        panic!("jobs are due, but none is leased");
    }

    fn change(&mut self, (offset, count): (Offset, i16), action: LeaseAction) -> LeaseOutcome {
        self.follow_log();
        self.leader.change_lease(offset, count, action, &mut self.log, self.now)
    }

    fn with_keys(keys: &[u8]) -> Self {
        let mut world = Self::new(Config { is_ordered: true, delivery_limit: i16::MAX, ..config() });
        for &key in keys {
            world.log.append_records(&[Produced { key: Some(key), ..Produced::default() }], false);
        }
        world
    }
}

#[test]
fn a_stored_lease_hides_its_job_from_the_next_leader_until_it_ends() {
    let mut world = World::with_records(config(), 1, 3);
    assert_eq!(world.lease(2), [(0, 1), (1, 1)]);
    world.wait(16);
    world.write();
    world.change_leader();
    assert_eq!(world.lease(10), [(2, 1)]);
    assert_eq!(world.change((0, 1), Finish), Done);
    world.wait(LEASE_MS - 17);
    assert_eq!(world.lease(10), []);
    world.wait(1);
    assert_eq!(world.lease(10), [(1, 2)]);
    assert_eq!([(0, 1), (1, 1)].map(|old| world.change(old, EndAfter(5))), [Gone, Ended]);
}

#[test]
fn the_receipt_of_a_lease_that_was_lost_with_its_leader_still_works() {
    let mut world = World::with_records(config(), 3, 1);
    assert_eq!(world.lease(3).len(), 3);
    world.change_leader();
    assert_eq!([world.change((2, 1), EndAfter(LEASE_MS)), world.change((1, 1), Finish)], [Done, Done]);
    assert_eq!(world.lease(10), [(0, 1)]);
}

#[test]
fn only_a_delivery_that_a_worker_has_seen_uses_an_attempt() {
    let limited = Config { delivery_limit: 2, dead_letter_topic: Some("dlq".into()), ..config() };
    let mut world = World::with_records(limited, 1, 1);
    for (count, action) in [(1, Undo), (1, EndAfter(0)), (2, Undo)] {
        assert_eq!(world.lease(1), [(0, count)]);
        assert_eq!(world.change((0, count), action), Done);
    }
    assert_eq!(world.lease(1), [(0, 2)]);
    assert_eq!(world.leader.dead_letters().count(), 0);
    world.wait(LEASE_MS);
    assert_eq!((world.lease(1), world.leader.dead_letters().count()), (vec![], 1));
}

#[test]
fn removing_a_redrive_policy_returns_the_jobs_that_await_their_letters() {
    let mut world = World::with_keys(&[1, 1]);
    let unlimited = world.leader.config().clone();
    world.leader.set_config(Config {
        delivery_limit: 1,
        dead_letter_topic: Some("dlq".into()),
        ..unlimited.clone()
    });
    assert_eq!(world.lease(1), [(0, 1)]);
    world.wait(LEASE_MS);
    assert_eq!(world.leader.dead_letters().count(), 1);
    world.leader.set_config(unlimited);
    assert_eq!(world.lease(1), [(0, 2)]);
    world.write();
    assert_eq!((world.lease(1), world.leader.dead_letters().count()), (vec![], 0));
}

#[test]
fn a_member_gets_no_leased_job() {
    let mut world = World::with_records(config(), 1, 2);
    assert_eq!(world.lease(1), [(0, 1)]);
    assert_eq!(world.fetch("a", 5), [(1..2, 1)]);
    assert_eq!(world.lease(5), []);
}

#[test]
fn a_key_waits_until_none_of_its_jobs_is_leased() {
    let mut world = World::with_keys(&[1, 2, 1, 1]);
    assert_eq!(world.lease(3), [(0, 1), (2, 1), (3, 1)]);
    world.change((0, 1), EndAfter(0));
    world.change((2, 1), EndAfter(0));
    assert_eq!(world.lease(10), [(1, 1)]);
    world.change((3, 1), Finish);
    world.write();
    assert_eq!(world.lease(10), [(0, 2), (2, 2)]);
}

#[derive(Debug, Clone, Copy, Default)]
struct Job {
    key: u8,
    count: i16,
    hidden_until: i64,
    is_finished: bool,
}

/// Checks a grant against the jobs as the workers know them.
fn deliver(jobs: &mut [Job], leases: &[(Offset, i16)], now: i64, is_ordered: bool) {
    let is_in_grant = |index: usize| leases.iter().any(|(offset, _)| *offset == index as i64);
    for &(offset, count) in leases {
        let job = jobs[offset as usize];
        assert!(!job.is_finished && job.hidden_until <= now && count == job.count + 1, "{offset}: {job:?}");
        let of_key = jobs.iter().enumerate().filter(|(_, other)| other.key == job.key && !other.is_finished);
        for (index, other) in of_key.filter(|_| is_ordered) {
            assert!(other.hidden_until <= now, "{offset} runs beside {index}");
            assert!(index as i64 >= offset || is_in_grant(index), "{offset} overtakes {index}");
        }
    }
    for &(offset, count) in leases {
        jobs[offset as usize] = Job { count, hidden_until: now + LEASE_MS, ..jobs[offset as usize] };
    }
}

proptest! {
    #[test]
    fn no_job_is_lost_repeated_early_or_reordered(seed: u64, is_ordered: bool) {
        let mut world = World::new(Config { is_ordered, delivery_limit: i16::MAX, ..config() });
        let (mut random, mut jobs, mut receipts) = (SplitMix64::new(seed), Vec::new(), Vec::new());
        for _ in 0..300 {
            let now = world.now.wall_ms;
            match random.below(20) {
                0..3 => {
                    let keys: Vec<_> = (0..=random.below(6)).map(|_| random.below(5) as u8).collect();
                    let records = keys.iter().map(|&key| Produced { key: Some(key), ..Produced::default() });
                    world.log.append_records(&Vec::from_iter(records), false);
                    jobs.extend(keys.into_iter().map(|key| Job { key, ..Job::default() }));
                }
                3..8 => {
                    let leases = world.lease(1 + random.below(10) as i64);
                    deliver(&mut jobs, &leases, now, is_ordered);
                    receipts.extend(leases);
                }
                8..16 if !receipts.is_empty() => {
                    let receipt = receipts[receipts.len().saturating_sub(1 + random.below(12) as usize)];
                    let job = &mut jobs[receipt.0 as usize];
                    let action = [Finish, EndAfter(0), EndAfter(3 * LEASE_MS)][random.below(3) as usize];
                    let is_current = receipt.1 == job.count && job.hidden_until > now;
                    let expected = if job.is_finished { Gone } else if is_current || action == Finish { Done } else { Ended };
                    prop_assert_eq!(world.change(receipt, action), expected);
                    match action {
                        EndAfter(ms) if expected == Done => job.hidden_until = now + ms,
                        _ => job.is_finished |= action == Finish,
                    }
                }
                16 => world.wait(160 * random.below(8) as i64),
                17 => {
                    world.wait(16);
                    world.write();
                    world.change_leader();
                }
                _ => world.write(),
            }
        }
        world.wait(3 * LEASE_MS);
        world.write();
        while let leases @ [_, ..] = &world.lease(10)[..] {
            deliver(&mut jobs, leases, world.now.wall_ms, is_ordered);
            for &lease in leases {
                jobs[lease.0 as usize].is_finished = world.change(lease, Finish) == Done;
            }
            world.write();
        }
        prop_assert!(jobs.iter().all(|job| job.is_finished));
        prop_assert_eq!(world.leader.start_offset(), world.log.end);
    }
}
