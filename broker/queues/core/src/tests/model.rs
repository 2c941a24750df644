//! Random histories against a model that keeps one state for each record.

use super::*;
use ottla_types::random::SplitMix64;
use proptest::prelude::*;

const MEMBERS: [&str; 3] = ["a", "b", "c"];
const LOCK_MS: i64 = 1_600;
const LIMIT: i16 = 4;
const MAX_LOCKS: i64 = 40;

#[derive(Debug, Clone, Copy, PartialEq)]
enum State {
    Ready { count: i16, interruptions: i8, at: i64 },
    Locked { member: &'static str, count: i16, interruptions: i8, until: i64 },
    Dying,
    Done,
}

struct History {
    world: World,
    random: SplitMix64,
    /// The states as they were produced, as the leader has them, and as they are stored.
    initial: Vec<State>,
    states: Vec<State>,
    stored: Vec<State>,
    in_flight: Option<(Operation, Vec<State>)>,
    /// Requests that the network can still deliver.
    late: Vec<Operation>,
}

impl History {
    fn below(&mut self, end: i64) -> i64 {
        self.random.below(end.max(1) as u64) as i64
    }

    fn failed(&self, count: i16, interruptions: i8) -> State {
        let at = self.world.leader.config().retry_at(count, self.world.now.wall_ms).unwrap_or(0);
        if count >= LIMIT { State::Dying } else { State::Ready { count, interruptions, at } }
    }

    fn step(&mut self) {
        let member = MEMBERS[self.below(3) as usize];
        match self.below(100) {
            0..10 => self.produce(),
            10..35 => self.acquire(member),
            35..60 => self.acknowledge(member),
            60..66 => self.wait(),
            66..68 => self.close(member),
            68..82 => self.write(),
            82 => self.world.survey(),
            83..89 => _ = self.world.leader.refill(&mut self.world.log),
            89..92 => self.archive(),
            92..95 => self.change_leader(),
            95..97 => {
                let cleaned = self.below(self.world.coordinator.log.len() as i64 + 1);
                self.world.coordinator = Coordinator::load(&self.world.coordinator.log, cleaned as usize);
            }
            97 if self.below(4) == 0 => self.reset(),
            _ => self.late.iter().for_each(|late| _ = self.world.coordinator.call(late.clone())),
        }
    }

    fn produce(&mut self) {
        let (gap, is_aborted, now) =
            ((self.below(20) - 16).max(0), self.below(10) == 0, self.world.now.wall_ms);
        let times: Vec<_> =
            (0..=self.below(25)).map(|_| self.below(2) * (now + self.below(60) * 160)).collect();
        self.world.log.end += gap;
        self.world.log.append(&times, is_aborted);
        self.world.follow_log();
        self.initial.extend((0..gap).map(|_| State::Done));
        self.initial.extend(times.iter().map(|&at| {
            if is_aborted { State::Done } else { State::Ready { count: 0, interruptions: 0, at } }
        }));
        self.states.extend(&self.initial[self.states.len()..]);
    }

    fn acquire(&mut self, member: &'static str) {
        let max_records = 1 + self.below(12);
        let limits = Limits { max_records, ..exactly(max_records + self.below(2) * self.below(30)) };
        let World { leader, log, now, .. } = &mut self.world;
        let (is_idle, grant) =
            (!leader.may_have_records(*now), leader.acquire(&holder(member), limits, log, *now));
        assert!(!is_idle || grant.records == 0, "a waiting fetch would not have been woken");
        assert!(grant.records <= limits.hard_max_records);
        let batches =
            ottla_records::split(grant.encode(&mut Decompressed::default()).into()).map(Result::unwrap);
        let sent: Vec<_> =
            batches.flat_map(|batch| batch.records(1 << 20).unwrap()).map(|it| it.unwrap().offset).collect();
        assert!(sent.is_sorted_by(|a, b| a < b));
        for Acquired { offsets, delivery_count } in grant.acquired {
            assert!(
                offsets.clone().all(|offset| sent.contains(&offset))
                    && (delivery_count < LIMIT || grant.records == 1)
            );
            self.delivered(member, offsets, delivery_count);
        }
        assert!(
            self.states.iter().filter(|it| matches!(it, State::Locked { .. })).count() as i64 <= MAX_LOCKS
        );
    }

    fn delivered(&mut self, member: &'static str, offsets: Range<Offset>, count: i16) {
        let now = self.world.now.wall_ms;
        for offset in offsets {
            let state = &mut self.states[offset as usize];
            let State::Ready { count: had, interruptions, at } = *state else {
                panic!("{offset}: {state:?}")
            };
            assert!(had + 1 == count && at <= now, "{offset}: {state:?}");
            *state = State::Locked { member, count, interruptions, until: now + LOCK_MS };
        }
    }

    fn acknowledge(&mut self, sender: &'static str) {
        let is_held = |state: &State| matches!(state, State::Locked { member, .. } if *member == sender);
        let held: Vec<_> = (0..self.states.len()).filter(|at| is_held(&self.states[*at])).collect();
        let Some(&first) = held.get(self.below(held.len() as i64) as usize) else { return };
        let types: Vec<_> = (0..=self.below(4))
            .map(|_| [ACCEPT, ACCEPT, RELEASE, RELEASE, REJECT, RENEW][self.below(6) as usize])
            .collect();
        let is_valid =
            self.states.get(first..first + types.len()).is_some_and(|states| states.iter().all(is_held));
        let result = self.world.ack(sender, first as i64..(first + types.len()) as i64, &types);
        assert_eq!(result, if is_valid { Ok(()) } else { Err(ErrorCode::InvalidRecordState) });
        for (at, kind) in (first..).zip(types).filter(|_| is_valid) {
            let State::Locked { member, count, interruptions, .. } = self.states[at] else { unreachable!() };
            self.states[at] = match kind {
                ACCEPT => State::Done,
                REJECT => State::Dying,
                RELEASE => self.failed(count, interruptions),
                _ => State::Locked { member, count, interruptions, until: self.world.now.wall_ms + LOCK_MS },
            };
        }
    }

    fn unlock(&mut self, end: SessionEnd, is_selected: impl Fn(&str, i64) -> bool) {
        for at in 0..self.states.len() {
            if let State::Locked { member, count, interruptions, until } = self.states[at]
                && is_selected(member, until)
            {
                self.states[at] = match end {
                    SessionEnd::Evicted => State::Ready { count: count - 1, interruptions, at: 0 },
                    SessionEnd::Closed if interruptions < 6 => {
                        State::Ready { count: count - 1, interruptions: interruptions + 1, at: 0 }
                    }
                    _ if interruptions == 0 => self.failed(count.min(LIMIT - 1), 1),
                    _ => self.failed(count, interruptions + 1),
                };
            }
        }
    }

    fn wait(&mut self) {
        let ms = 160 * self.below(6);
        self.world.wait(ms);
        let now = self.world.now.wall_ms;
        self.unlock(SessionEnd::Failed, |_, until| until <= now);
    }

    fn close(&mut self, leaving: &str) {
        let end = [SessionEnd::Failed, SessionEnd::Closed][self.below(2) as usize];
        self.world.leader.release_member(leaving, end, self.world.now);
        self.unlock(end, |member, _| member == leaving);
    }

    fn write(&mut self) {
        if let Some((write, states)) = self.in_flight.take() {
            self.world.coordinator.call(write.clone()).unwrap();
            self.late.push(write);
            self.stored = states;
        } else {
            self.in_flight = Some((self.world.begin_write(), self.states.clone()));
        }
    }

    fn archive(&mut self) {
        let gaps = self.world.leader.removed().to_vec();
        self.world.leader.archive_removed(&gaps);
        for letters in self.world.leader.dead_letters().collect::<Vec<_>>() {
            letters.offsets.clone().for_each(|at| {
                assert_eq!(std::mem::replace(&mut self.states[at as usize], State::Done), State::Dying)
            });
            self.world.leader.archive(letters.offsets);
        }
    }

    fn change_leader(&mut self) {
        self.world.change_leader();
        self.late.extend(self.in_flight.take().map(|(write, _)| write));
        self.states = [&self.stored[..], &self.initial[self.stored.len()..]].concat();
        self.unlock(SessionEnd::Evicted, |_, _| true);
    }

    fn reset(&mut self) {
        let start = self.below(self.world.log.end);
        let reset = reset(Some(self.world.version.created_ms), Some(start));
        self.world.coordinator.call(reset.clone()).unwrap();
        assert_eq!(
            self.world.coordinator.call(Operation::Confirm(self.world.version)),
            Err(ErrorCode::FencedStateEpoch)
        );
        self.late.push(reset);
        self.stored = vec![State::Done; start as usize];
        self.change_leader();
    }

    /// Accepts everything that can be delivered, after which only records that are not due may be left.
    fn drain(&mut self) {
        MEMBERS.iter().for_each(|member| self.close(member));
        while let acquired @ [_, ..] = &self.world.fetch("a", 30)[..] {
            for (offsets, count) in acquired {
                self.delivered("a", offsets.clone(), *count);
                self.world.ack("a", offsets.clone(), &[ACCEPT]).unwrap();
                self.states[offsets.start as usize..offsets.end as usize].fill(State::Done);
            }
        }
        self.archive();
        let left: Vec<_> = self.states.iter().filter(|state| **state != State::Done).collect();
        assert!(
            left.iter().all(|it| matches!(it, State::Ready { at, .. } if *at > self.world.now.wall_ms)),
            "{left:?}"
        );
        assert_eq!(self.world.leader.counts(self.world.now.wall_ms).lag(), left.len() as i64);
    }
}

proptest! {
    #[test]
    fn every_record_has_one_owner_and_ends_accepted_or_as_a_dead_letter(seed: u64, backoff_ms in prop_oneof![Just(0), Just(200)]) {
        let world = World::new(Config {
            lock_duration_ms: LOCK_MS as i32,
            delivery_limit: LIMIT,
            max_locks: MAX_LOCKS,
            dead_letter_topic: Some("dlq".into()),
            backoff_ms,
            ..config()
        });
        let (random, [initial, states, stored]) = (SplitMix64::new(seed), Default::default());
        let mut history = History { world, random, initial, states, stored, in_flight: None, late: Vec::new() };
        for pause_ms in [0, 0, 160_000] {
            (0..150).for_each(|_| history.step());
            history.drain();
            history.world.wait(pause_ms);
        }
        history.drain();
        prop_assert_eq!(history.world.leader.start_offset(), history.world.log.end);
    }
}
