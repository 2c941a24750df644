//! The promises of a job queue, in random histories with slow, throwing, crashing and absent workers on two brokers.

use super::*;
use crate::dispatch::{Dispatcher, Fetch, Rules};
use ottla_types::BrokerId;
use ottla_types::random::SplitMix64;
use proptest::prelude::*;

const WORKERS: [&str; 3] = ["a", "b", "c"];
const PARTITIONS: usize = 3;
const TICK_MS: i64 = 160;
const LOCK_MS: i64 = 5 * TICK_MS;
const FETCH: Fetch = Fetch { max_records: 500, is_exact: false, has_other_leaders: true };

#[derive(Debug, Clone, Copy, PartialEq)]
enum State {
    Waiting,
    Locked {
        until: i64,
    },
    /// The job is accepted or dead, and that is not stored yet.
    Ending,
    Ended,
}

#[derive(Debug)]
struct Job {
    partition: usize,
    offset: Offset,
    record: Produced,
    state: State,
    /// The last worker that has taken the job, until it reports an outcome or its session ends.
    worker: Option<&'static str>,
    /// The worker has released the job, or has held nothing else.
    may_be_blamed: bool,
    is_removed: bool,
    is_accepted: bool,
    has_letter: bool,
}

struct History {
    random: SplitMix64,
    partitions: Vec<World>,
    /// Each leads the partitions with its remainder.
    brokers: [Dispatcher; 2],
    jobs: Vec<Job>,
    is_ordered: bool,
}

impl History {
    fn new(seed: u64, is_ordered: bool, has_filter: bool, prefetch: i64) -> Self {
        let filter = Filter::parse(if has_filter { "other!=*" } else { "" }).unwrap();
        let config = Config {
            lock_duration_ms: LOCK_MS as i32,
            delivery_limit: 2,
            dead_letter_topic: Some("dlq".into()),
            selector: Arc::new(Selector { other_queues: [].into(), filter }),
            has_job_rules: true,
            is_ordered,
            ..config()
        };
        let rules = Rules {
            has_job_rules: true,
            is_ordered,
            member_max_records: Some(prefetch),
            max_in_flight: None,
        };
        let mut history = Self {
            random: SplitMix64::new(seed),
            partitions: (0..PARTITIONS).map(|_| World::new(config.clone())).collect(),
            brokers: [0, 1].map(|id| Dispatcher::new(BrokerId(id), rules)),
            jobs: Vec::new(),
            is_ordered,
        };
        WORKERS.iter().for_each(|worker| history.restart(worker, SessionEnd::Closed));
        history
    }

    fn below(&mut self, end: i64) -> i64 {
        self.random.below(end.max(1) as u64) as i64
    }

    fn now(&self) -> Timestamps {
        self.partitions[0].now
    }

    fn step(&mut self) {
        let worker = WORKERS[self.below(3) as usize];
        let partition = self.below(PARTITIONS as i64) as usize;
        match self.below(100) {
            0..10 => self.produce(partition),
            10..40 => _ = self.attempt(worker, partition % 2),
            40..50 => self.exchange_notices(partition % 2),
            50..62 => self.acknowledge(worker, ACCEPT),
            62..66 => self.acknowledge(worker, RELEASE),
            66..71 => self.restart(worker, SessionEnd::Closed),
            71..76 => self.restart(worker, SessionEnd::Failed),
            76..83 => self.wait(TICK_MS * (1 + partition as i64)),
            83..89 => self.write(partition),
            89..91 => self.change_leader(partition),
            91..93 => self.remove(partition),
            93..97 => self.check_counts(),
            _ => _ = self.check_that_idle_worker_gets_job(worker),
        }
        self.collect_letters();
    }

    fn produce(&mut self, partition: usize) {
        let has_filter = !self.partitions[0].leader.config().selector.filter.is_empty();
        let is_aborted = self.below(10) == 0;
        let now = self.now().wall_ms;
        let records: Vec<_> = (0..=self.below(12))
            .map(|_| Produced {
                deliver_at: self.below(3) / 2 * (now + self.below(40) * TICK_MS),
                key: Some(self.below(6) as u8).filter(|key| *key > 0),
                is_other: has_filter && self.below(3) == 0,
            })
            .collect();
        let world = &mut self.partitions[partition];
        for (offset, record) in
            (world.log.end..).zip(&records).filter(|(_, record)| !is_aborted && !record.is_other)
        {
            self.jobs.push(Job {
                partition,
                offset,
                record: *record,
                state: State::Waiting,
                worker: None,
                may_be_blamed: false,
                is_removed: false,
                is_accepted: false,
                has_letter: false,
            });
        }
        world.log.append_records(&records, is_aborted);
        world.follow_log();
    }

    /// Retention or compaction removes records.
    fn remove(&mut self, partition: usize) {
        let start = self.partitions[partition].log.start;
        let offset = start + self.below(self.partitions[partition].log.end - start);
        let is_compaction = self.below(2) == 0;
        let world = &mut self.partitions[partition];
        let mut removed = 0..offset;
        if is_compaction {
            removed = world.log.remove_batch_before(offset);
            world.leader.handle_compaction();
        } else {
            world.log.start = offset;
            world.follow_log();
        }
        for job in self.jobs.iter_mut().filter(|job| job.partition == partition) {
            job.is_removed |= removed.contains(&job.offset);
        }
    }

    fn is_ready(&self, job: &Job) -> bool {
        job.state == State::Waiting && !job.is_removed && job.record.deliver_at <= self.now().wall_ms
    }

    /// A removed job may or may not hold back its key.
    fn is_behind_key(&self, job: &Job, counts_removed: bool) -> bool {
        let is_ahead = |other: &Job| {
            let has_same_key = (other.partition, other.record.key) == (job.partition, job.record.key);
            let counts = !other.is_removed || counts_removed && matches!(other.state, State::Locked { .. });
            has_same_key && other.offset < job.offset && other.state != State::Ended && counts
        };
        self.is_ordered && job.record.key.is_some() && self.jobs.iter().any(is_ahead)
    }

    fn attempt(&mut self, worker: &'static str, broker: usize) -> bool {
        let now = self.now();
        let Some(ticket) = self.brokers[broker].begin_attempt(worker, FETCH, now.now_ms) else {
            return false;
        };
        let limits = Limits { is_isolated: ticket.is_isolated, ..exactly(ticket.hard_max_records) };
        let mut need = None;
        let mut taken = Vec::new();
        for partition in (broker..PARTITIONS).step_by(2) {
            let grant = self.partitions[partition].acquire(&ticket.holder, limits);
            need = need.max(grant.need);
            taken.extend(
                grant.acquired.into_iter().flat_map(|range| range.offsets).map(|offset| (partition, offset)),
            );
            if !taken.is_empty() || need == Some(Need::Isolation) {
                break;
            }
        }
        self.brokers[broker].end_attempt(&ticket, !taken.is_empty(), need, now.now_ms);
        self.collect_letters();
        for at in &taken {
            let index =
                self.jobs.iter().position(|job| (job.partition, job.offset) == *at).expect("it is no job");
            let job = &self.jobs[index];
            assert!(self.is_ready(job) && !self.is_behind_key(job, false), "it is not due: {job:?}");
            assert_ne!(job.worker, Some(worker), "the worker still runs {job:?}");
            let mut is_alone = true;
            for other in self.jobs.iter_mut().filter(|other| other.worker == Some(worker)) {
                other.may_be_blamed = false;
                is_alone = false;
            }
            assert!(is_alone || self.brokers[0].rules.member_max_records != Some(1), "{worker} has two jobs");
            let job = &mut self.jobs[index];
            job.state = State::Locked { until: now.wall_ms + LOCK_MS };
            job.worker = Some(worker);
            job.may_be_blamed = is_alone;
        }
        !taken.is_empty()
    }

    fn exchange_notices(&mut self, from: usize) {
        let now_ms = self.now().now_ms;
        let notice = self.brokers[from].notice(true, now_ms);
        let reaction = self.brokers[1 - from].handle_notice(BrokerId(from as i32), notice.clone(), now_ms);
        self.brokers[from].handle_replies(&notice, &reaction.busy, now_ms);
    }

    /// This succeeds however late it is.
    fn acknowledge(&mut self, worker: &str, kind: i8) {
        let Some(job) = self.jobs.iter_mut().rfind(|job| job.worker == Some(worker)) else { return };
        self.partitions[job.partition].ack(worker, job.offset..job.offset + 1, &[kind]).unwrap();
        job.is_accepted = kind == ACCEPT;
        job.state = if job.is_accepted { State::Ending } else { State::Waiting };
        job.worker = None;
        job.may_be_blamed = true;
    }

    fn unlock(&mut self, is_selected: impl Fn(&Job) -> bool) {
        for job in self.jobs.iter_mut().filter(|job| job.worker.is_some() && is_selected(job)) {
            job.state = State::Waiting;
            job.worker = None;
        }
    }

    fn restart(&mut self, worker: &str, end: SessionEnd) {
        self.partitions.iter_mut().for_each(|world| world.leader.release_member(worker, end, world.now));
        self.brokers.iter_mut().for_each(|broker| broker.open_session(&worker.into()));
        self.unlock(|job| job.worker == Some(worker));
    }

    fn wait(&mut self, ms: i64) {
        // The driver repeats a notice long before it ends.
        (0..2).for_each(|from| self.exchange_notices(from));
        self.partitions.iter_mut().for_each(|world| world.wait(ms));
        let now = self.now().wall_ms;
        for job in &mut self.jobs {
            if matches!(job.state, State::Locked { until } if until <= now) {
                job.state = State::Waiting;
            }
        }
    }

    fn write(&mut self, partition: usize) {
        self.collect_letters();
        self.partitions[partition].write();
        for job in self.jobs.iter_mut().filter(|job| job.partition == partition && job.state == State::Ending)
        {
            job.state = State::Ended;
        }
    }

    fn change_leader(&mut self, partition: usize) {
        self.write(partition);
        self.partitions[partition].change_leader();
        self.partitions[partition].follow_log();
        self.unlock(|job| job.partition == partition);
    }

    fn collect_letters(&mut self) {
        for (partition, World { leader, .. }) in self.partitions.iter_mut().enumerate() {
            let own = |job: &&mut Job| job.partition == partition;
            for DeadLetters { offsets, cause, .. } in Vec::from_iter(leader.dead_letters()) {
                for job in self.jobs.iter_mut().filter(own).filter(|job| offsets.contains(&job.offset)) {
                    assert_eq!(job.state, State::Waiting);
                    assert!(
                        if cause == Cause::Removed { job.is_removed } else { job.may_be_blamed },
                        "{job:?}"
                    );
                    job.state = State::Ending;
                    job.worker = None;
                    job.has_letter = true;
                }
                leader.archive(offsets);
            }
            let removed = leader.removed().to_vec();
            for range in &removed {
                for job in self.jobs.iter_mut().filter(own) {
                    job.has_letter |= job.is_removed && range.offsets.contains(&job.offset);
                }
            }
            leader.archive_removed(&removed);
        }
    }

    fn survey(&mut self) {
        for partition in (0..PARTITIONS).flat_map(|partition| [partition; 2]) {
            self.partitions[partition].survey();
            self.write(partition);
        }
    }

    fn check_counts(&mut self) {
        self.survey();
        let now = self.now().wall_ms;
        for (partition, world) in self.partitions.iter().enumerate() {
            let count = |holds: &dyn Fn(&Job) -> bool| {
                self.jobs.iter().filter(|job| job.partition == partition && holds(job)).count() as i64
            };
            let counts = world.leader.counts(now);
            assert_eq!(counts.available, count(&|job| self.is_ready(job)));
            assert_eq!(counts.delayed, count(&|job| !job.is_removed && job.record.deliver_at > now));
            assert_eq!(counts.in_flight, count(&|job| matches!(job.state, State::Locked { .. })));
            let due =
                |counts_removed| count(&|job| self.is_ready(job) && !self.is_behind_key(job, counts_removed));
            let reported = world.leader.due_jobs(now);
            assert!(
                (due(true)..=due(false)).contains(&reported.due) && !reported.is_estimate,
                "{reported:?}"
            );
        }
    }

    /// Returns whether it got one.
    fn check_that_idle_worker_gets_job(&mut self, worker: &'static str) -> bool {
        if self.is_ordered {
            self.survey();
        }
        let is_idle = self.jobs.iter().all(|job| job.worker != Some(worker));
        let has_job = [0, 1].repeat(5).into_iter().any(|broker| {
            self.exchange_notices(broker);
            self.attempt(worker, broker)
        });
        let due = self.jobs.iter().find(|job| self.is_ready(job) && !self.is_behind_key(job, true));
        assert!(has_job || !is_idle || due.is_none(), "{worker} idles beside {due:?}");
        has_job
    }

    fn drain(&mut self) {
        WORKERS.iter().for_each(|worker| self.restart(worker, SessionEnd::Evicted));
        self.wait(50 * TICK_MS);
        while self.check_that_idle_worker_gets_job("a") {
            (0..4).for_each(|_| self.acknowledge("a", ACCEPT));
        }
        self.check_counts();
        let lost = self.jobs.iter().find(|job| !job.is_accepted && !job.has_letter);
        assert!(lost.is_none(), "{lost:?}");
        for (partition, world) in self.partitions.iter().enumerate() {
            let own = || self.jobs.iter().filter(|job| job.partition == partition);
            let dead = own().filter(|job| !job.is_accepted).count() as i64;
            // A record that was removed before the leader read it counts as a job.
            let others = world.log.end - own().count() as i64;
            assert!((dead..=dead + others).contains(&world.leader.counts(0).dead));
            assert_eq!(world.leader.start_offset(), world.log.end);
        }
    }
}

proptest! {
    #[test]
    fn every_job_ends_and_none_is_blamed_wrongly_or_waits_needlessly(
        seed: u64,
        is_ordered: bool,
        has_filter: bool,
        prefetch in 1..=4_i64,
    ) {
        let mut history = History::new(seed, is_ordered, has_filter, prefetch);
        (0..200).for_each(|_| history.step());
        history.drain();
    }
}
