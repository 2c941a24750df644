//! Random histories of workers and administrators, against a model that keeps one state for each job.
//!
//! Leaders change between any two steps, also within a retry, and both logs lose all that their start offsets allow.

use super::managed::{Queue, jobs_at, managed, of_key, of_offsets};
use super::*;
use crate::dead_letter::Outbox;
use ottla_types::jobs::{JobState, Selection, Verb};
use ottla_types::random::SplitMix64;
use proptest::prelude::*;

const LIMIT: i16 = 3;
/// All times are multiples of this, so that no count depends on rounding.
const TICK_MS: i64 = 160;

#[derive(Debug, Clone, Copy, PartialEq)]
enum State {
    Waiting {
        count: i16,
        at: i64,
    },
    Running {
        count: i16,
    },
    Dead,
    /// The job's retry is stored, and its share-partition has not taken it yet.
    Returning,
    Done,
}

struct History {
    queue: Queue,
    random: SplitMix64,
    jobs: Vec<(u8, State)>,
    /// The transfers that the network can still deliver.
    late: Vec<Transfer>,
}

impl History {
    fn below(&mut self, end: usize) -> usize {
        self.random.below(end.max(1) as u64) as usize
    }

    fn now(&self) -> i64 {
        self.queue.world.now.wall_ms
    }

    fn state_of(&self, offset: usize) -> Option<JobState> {
        match self.jobs[offset].1 {
            State::Waiting { at, .. } if at > self.now() => Some(JobState::Delayed),
            State::Waiting { .. } => Some(JobState::Due),
            State::Running { .. } => Some(JobState::Running),
            State::Dead => Some(JobState::Dead),
            State::Returning | State::Done => None,
        }
    }

    fn in_state(&self, state: JobState) -> Vec<usize> {
        (0..self.jobs.len()).filter(|offset| self.state_of(*offset) == Some(state)).collect()
    }

    fn step(&mut self) {
        match self.below(100) {
            0..10 => self.produce(),
            10..30 => _ = self.fetch(),
            30..55 => self.acknowledge(),
            55..60 => {
                let ticks = self.below(6) as i64;
                self.queue.world.wait(ticks * TICK_MS);
            }
            60..66 => self.begin_retry(),
            66..69 => self.send_transfers(),
            69..73 => self.finish_retry(),
            73..75 => self.change(JobState::Dead, Verb::Discard),
            75..78 => self.change(JobState::Delayed, Verb::Discard),
            78..82 => self.change(JobState::Delayed, Verb::Retry),
            82 if self.below(3) == 0 => self.purge(),
            82..86 => self.change_leader(),
            86..89 => self.queue.change_letter_leader(),
            89..91 => {
                let coordinator = &self.queue.world.coordinator;
                self.queue.world.coordinator = Coordinator::load(&coordinator.log, coordinator.log.len());
            }
            91..94 => self.trim(),
            94 => {
                _ = self
                    .queue
                    .append_letters("other", Outbox::of_removed(vec![Removed { offsets: 0..1, jobs: 1 }]))
            }
            _ => self.compare(),
        }
    }

    fn produce(&mut self) {
        let mut records = Vec::new();
        for _ in 0..=self.below(20) {
            let at = (self.below(2) * self.below(40)) as i64 * TICK_MS;
            let at = if at == 0 { 0 } else { self.now() + at };
            let key = b'a' + self.below(12) as u8;
            records.push(Produced { deliver_at: at, key: Some(key), is_other: false });
            self.jobs.push((key, State::Waiting { count: 0, at }));
        }
        self.queue.world.log.append_records(&records, false);
        self.queue.world.follow_log();
    }

    fn fetch(&mut self) -> bool {
        let limits = exactly(1 + self.below(8) as i64);
        let grant = self.queue.world.acquire(&holder("a"), limits);
        let batches =
            ottla_records::split(grant.encode(&mut Decompressed::default()).into()).map(Result::unwrap);
        let sent: Vec<_> =
            batches.flat_map(|batch| batch.records(1 << 20).unwrap()).map(Result::unwrap).collect();
        assert!(sent.is_sorted_by(|a, b| a.offset < b.offset));
        for Acquired { offsets, delivery_count } in &grant.acquired {
            for offset in offsets.clone() {
                let (key, state) = self.jobs[offset as usize];
                assert!(
                    matches!(state, State::Waiting { count, at } if count + 1 == *delivery_count && at <= self.now()),
                    "{offset}: {state:?}"
                );
                let record = sent.iter().find(|record| record.offset == offset).unwrap();
                assert_eq!(
                    (record.key.as_deref(), record.value.as_deref()),
                    (Some(&[key][..]), Some(&b"v"[..]))
                );
                let rival = self.jobs.iter().enumerate().position(|(other, (own, state))| {
                    let is_earlier = (other as i64) < offset && matches!(state, State::Waiting { .. });
                    *own == key && (is_earlier || matches!(state, State::Running { .. }))
                });
                assert!(
                    !self.queue.world.leader.config().is_ordered || rival.is_none(),
                    "{offset} overtakes {rival:?}"
                );
                self.jobs[offset as usize].1 = State::Running { count: *delivery_count };
            }
        }
        grant.records > 0
    }

    fn acknowledge(&mut self) {
        for offset in self.in_state(JobState::Running) {
            let Some(&kind) = [ACCEPT, RELEASE, REJECT].get(self.below(5)) else { continue };
            self.end(offset, kind);
        }
        self.queue.write_letters();
    }

    fn end(&mut self, offset: usize, kind: i8) {
        let State::Running { count } = self.jobs[offset].1 else { unreachable!() };
        let delay_ms = self.below(10) as i64 * TICK_MS;
        let all = [Acknowledgement {
            first_offset: offset as i64,
            last_offset: offset as i64,
            types: &[kind],
            reason: Some("failed"),
            retry_after_ms: Some(delay_ms),
        }];
        self.queue.world.leader.acknowledge("a", &all, false, self.queue.world.now).unwrap();
        self.jobs[offset].1 = match kind {
            ACCEPT => State::Done,
            RELEASE if count < LIMIT => State::Waiting { count, at: self.now() + delay_ms },
            _ => State::Dead,
        };
    }

    /// Also returns the jobs in this state that are selected.
    fn choose(&mut self, state: JobState) -> (Selection, Vec<usize>) {
        let mut chosen = self.in_state(state);
        let selection = match self.below(4) {
            0 => Selection::default(),
            1 => {
                let key = b'a' + self.below(12) as u8;
                chosen.retain(|offset| self.jobs[*offset].0 == key);
                of_key(key)
            }
            _ => {
                let offsets: Vec<_> = (0..12).map(|_| self.below(self.jobs.len())).collect();
                chosen.retain(|offset| offsets.contains(offset));
                of_offsets(offsets.into_iter().map(|offset| offset as i64))
            }
        };
        (selection, chosen)
    }

    fn change(&mut self, state: JobState, verb: Verb) {
        self.finish_retry();
        let (selection, chosen) = self.choose(state);
        assert_eq!(self.queue.change(state, verb, &selection), chosen.len() as u64);
        for offset in chosen {
            self.jobs[offset].1 = match self.jobs[offset].1 {
                State::Waiting { count, .. } if verb == Verb::Retry => State::Waiting { count, at: 0 },
                _ => State::Done,
            };
        }
    }

    fn purge(&mut self) {
        self.finish_retry();
        let end = self.jobs.len().min(self.below(2 * self.jobs.len()));
        self.queue.request(JobState::Due, Verb::Purge, &Selection::default(), 0..end as i64);
        self.queue.world.write();
        for (_, state) in
            self.jobs[..end].iter_mut().filter(|(_, state)| matches!(state, State::Waiting { .. }))
        {
            *state = State::Done;
        }
    }

    /// A leader that fails before its write has retried nothing.
    fn begin_retry(&mut self) {
        self.finish_retry();
        let (selection, chosen) = self.choose(JobState::Dead);
        let tally = self.queue.request(JobState::Dead, Verb::Retry, &selection, 0..Offset::MAX).page.tally;
        assert_eq!((tally.skipped(), tally.total() == 0), (0, chosen.is_empty()));
        assert!(tally.partitions().all(|(at, _)| at == jobs_at()));
        if self.below(5) == 0 {
            return self.queue.change_letter_leader();
        }
        self.queue.store_letters();
        for job in self.queue.dead.transfers().iter().flat_map(|transfer| &transfer.jobs) {
            assert!(chosen.contains(&(job.offset as usize)));
            self.jobs[job.offset as usize].1 = State::Returning;
        }
        self.late.extend_from_slice(self.queue.dead.transfers());
    }

    /// The replies are lost.
    fn send_transfers(&mut self) {
        for transfer in &self.late {
            self.queue.world.leader.take_transfer(transfer);
        }
        self.queue.world.write();
        self.note_returns();
    }

    fn finish_retry(&mut self) {
        self.queue.transfer();
        self.note_returns();
    }

    fn note_returns(&mut self) {
        for (_, state) in self.jobs.iter_mut().filter(|(_, state)| *state == State::Returning) {
            *state = State::Waiting { count: 0, at: 0 };
        }
    }

    fn change_leader(&mut self) {
        self.queue.world.change_leader();
        self.queue.world.follow_log();
        for (_, state) in &mut self.jobs {
            if let State::Running { count } = *state {
                *state = State::Waiting { count: count - 1, at: 0 };
            }
        }
    }

    fn trim(&mut self) {
        self.queue.dead_count();
        self.queue.store_letters();
        self.queue.letters().start = self.queue.dead.start_offset();
        self.queue.world.write();
        self.queue.world.log.start = self.queue.world.leader.start_offset().max(self.queue.world.log.start);
        self.queue.world.follow_log();
    }

    fn compare(&mut self) {
        for state in JobState::ALL {
            let mut listed = self.queue.offsets(state);
            listed.sort_unstable();
            assert_eq!(
                listed,
                Vec::from_iter(self.in_state(state).into_iter().map(|offset| offset as i64)),
                "{state:?}"
            );
        }
        self.queue.world.survey();
        let counts = self.queue.world.leader.counts(self.now());
        let [due, running, delayed, dead] = JobState::ALL.map(|state| self.in_state(state).len() as i64);
        assert_eq!([counts.available, counts.in_flight, counts.delayed], [due, running, delayed]);
        let is_known = self.queue.dead.transfers().is_empty();
        assert_eq!(self.queue.dead_count(), is_known.then_some(dead as u64));
    }

    fn drain(&mut self) {
        self.queue.world.wait(100 * TICK_MS);
        loop {
            self.finish_retry();
            self.in_state(JobState::Running).into_iter().for_each(|offset| self.end(offset, ACCEPT));
            self.queue.write_letters();
            if !self.fetch() {
                return;
            }
        }
    }
}

proptest! {
    #[test]
    fn every_job_is_where_its_workers_and_administrators_have_put_it(seed: u64, is_ordered: bool) {
        let queue = Queue::new(Config { delivery_limit: LIMIT, lock_duration_ms: i32::MAX, is_ordered, ..managed() });
        let mut history = History { queue, random: SplitMix64::new(seed), jobs: Vec::new(), late: Vec::new() };
        (0..150).for_each(|_| history.step());
        history.drain();
        history.compare();
        prop_assert!(history.jobs.iter().all(|(_, state)| matches!(state, State::Done | State::Dead)));
        history.queue.change(JobState::Dead, Verb::Discard, &Selection::default());
        history.trim();
        let letters = history.queue.letters();
        prop_assert_eq!(letters.start, letters.end);
        prop_assert_eq!(history.queue.world.leader.start_offset(), history.queue.world.log.end);
    }
}
