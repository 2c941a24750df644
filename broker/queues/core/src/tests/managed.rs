//! Single jobs: their lists, their return from the dead, and the changes of an administrator.

use super::*;
use crate::dead_letter::{Outbox, Source};
use ottla_types::jobs::{Job, JobState, JobsRequest, Selection, Tally, Verb};
use ottla_types::share::UNLIMITED_DELIVERIES;
use std::collections::BTreeMap;

pub(super) fn managed() -> Config {
    Config { dead_letter_topic: Some("dlq".into()), copies_dead_letters: true, has_notes: true, ..config() }
}

fn letters_key() -> ShareKey {
    ShareKey::of_letters("g", TopicIdPartition { topic_id: TopicId(Uuid::from_u128(8)), partition: 0 })
}

pub(super) fn jobs_at() -> TopicPartition {
    TopicPartition::new("t", key().id.partition)
}

pub(super) fn of_key(key: u8) -> Selection {
    Selection { key: Some(char::from(key).to_string()), ..Selection::default() }
}

pub(super) fn of_offsets(offsets: impl IntoIterator<Item = Offset>) -> Selection {
    Selection {
        ids: offsets.into_iter().map(|offset| JobId { at: jobs_at(), offset }).collect(),
        ..Selection::default()
    }
}

/// A share-partition, and the leader of its dead-letter partition.
pub(super) struct Queue {
    pub world: World,
    pub dead: DeadJobs,
    version: Version,
}

impl Queue {
    pub fn new(config: Config) -> Self {
        let mut world = World::new(config);
        world.log.letters = Some(Box::default());
        world.coordinator.call_for(&letters_key(), reset(None, Some(0))).unwrap();
        let (dead, version) = Self::load(&mut world);
        Self { world, dead, version }
    }

    fn load(world: &mut World) -> (DeadJobs, Version) {
        let Snapshot { version, state } =
            world.coordinator.call_for(&letters_key(), Operation::Load(LeaderEpoch(0))).unwrap().unwrap();
        let end = world.log.letters.as_ref().unwrap().end;
        (DeadJobs::restore(&letters_key(), &state, end, 1_000, &world.account), version)
    }

    pub fn change_letter_leader(&mut self) {
        (self.dead, self.version) = Self::load(&mut self.world);
    }

    pub fn letters(&mut self) -> &mut TestLog {
        self.world.log.letters.as_mut().unwrap()
    }

    pub fn append_letters(&mut self, group: &str, outbox: Outbox) -> dead_letter::Letters {
        let key = ShareKey::of_jobs(group, key().id);
        let source = Source { key: &key, topic: "t", max_record_bytes: 1 << 20, now: self.world.now.wall_ms };
        let written = outbox.build(source).unwrap();
        let log = self.letters();
        let bytes = [&log.end.to_be_bytes()[..], &written.batch[8..]].concat();
        let batch = LogBatch::new(RecordBatch::new(&bytes.into()).unwrap(), false, Arc::default(), 1 << 20);
        log.end = batch.offsets().end;
        log.batches.push(batch);
        written
    }

    /// Acts like the driver until all letters are written and that is stored.
    pub fn write_letters(&mut self) {
        self.world.write();
        while let Some(outbox) = Outbox::of(&self.world.leader, &mut self.world.log, true) {
            let written = self.append_letters("g", outbox);
            self.world.leader.archive_removed(&written.removed);
            written.offsets.into_iter().for_each(|offsets| self.world.leader.archive(offsets));
        }
        self.world.write();
    }

    pub fn store_letters(&mut self) {
        self.version = self.version.next();
        let write = Operation::Write(self.version, self.dead.take_update(LeaderEpoch(0)));
        self.world.coordinator.call_for(&letters_key(), write).unwrap();
    }

    fn follow_letters(&mut self) {
        let visible = self.letters().start..self.letters().end;
        self.dead.handle_log_change(visible);
    }

    pub fn dead_count(&mut self) -> Option<u64> {
        self.follow_letters();
        while self.dead.continue_survey(&mut **self.world.log.letters.as_mut().unwrap()).unwrap()
            != SurveyStep::Done
        {}
        Some(self.dead.counts()?.values().sum())
    }

    /// Makes one request, without storing its changes.
    pub fn request(
        &mut self,
        state: JobState,
        verb: Verb,
        selection: &Selection,
        offsets: Range<Offset>,
    ) -> Scan {
        let request = JobsRequest {
            group: "g".to_owned(),
            at: if state == JobState::Dead { TopicPartition::new("dlq", 0) } else { jobs_at() },
            offsets,
            state,
            verb,
            selection: selection.clone(),
            limit: if verb == Verb::List { 11 } else { u64::MAX },
            is_dry_run: false,
            previewed_at: None,
            ends_leases: false,
        };
        let mut scan = Scan::new(request).unwrap();
        self.world.follow_log();
        self.follow_letters();
        let World { leader, log, now, .. } = &mut self.world;
        if state != JobState::Dead {
            while leader.manage(&mut scan, log, *now).unwrap() != SurveyStep::Done {}
            return scan;
        }
        let mut found = Candidates::default();
        while self.dead.select(&mut scan, &mut found, &mut **log.letters.as_mut().unwrap()).unwrap()
            != SurveyStep::Done
        {}
        let vacancy = |(at, offsets): (_, Vec<_>)| (at, (key().id, leader.vacancy(&offsets, log.start)));
        let vacancies: BTreeMap<_, _> = found.by_partition().into_iter().map(vacancy).collect();
        if verb != Verb::List {
            self.dead.apply(&mut scan, found, &vacancies, now.wall_ms).unwrap();
        }
        scan
    }

    /// Acts like the driver until the transfers have ended, and the letters that no job needs are free.
    pub fn transfer(&mut self) {
        self.store_letters();
        for open in self.dead.transfers().to_vec() {
            let is_taken = self.world.leader.take_transfer(&open);
            self.world.write();
            self.dead.end_transfer(open.to, is_taken);
        }
        self.world.write();
        self.dead.set_in_use(key().id, self.world.leader.first_letter_in(letters_key().id));
        self.store_letters();
    }

    pub fn pass(&mut self, state: JobState, verb: Verb, selection: &Selection) -> (Vec<Job>, Tally) {
        let (mut jobs, mut tally, mut rest) = (Vec::new(), Tally::default(), 0..1);
        while !rest.is_empty() {
            let page = self.request(state, verb, selection, rest.start..Offset::MAX).page;
            if verb != Verb::List {
                self.transfer();
            }
            jobs.extend(page.jobs);
            tally.add(page.tally);
            rest = page.rest;
        }
        (jobs, tally)
    }

    pub fn change(&mut self, state: JobState, verb: Verb, selection: &Selection) -> u64 {
        self.pass(state, verb, selection).1.total()
    }

    pub fn list(&mut self, state: JobState) -> Vec<Job> {
        self.pass(state, Verb::List, &Selection::default()).0
    }

    pub fn offsets(&mut self, state: JobState) -> Vec<Offset> {
        self.list(state).iter().map(|job| job.id.offset).collect()
    }

    fn with_keys(config: Config, keys: &[u8]) -> Self {
        let mut queue = Self::new(config);
        let records: Vec<_> =
            keys.iter().map(|key| Produced { key: Some(*key), ..Produced::default() }).collect();
        queue.world.log.append_records(&records, false);
        queue.world.follow_log();
        queue
    }

    fn fail(&mut self, offset: Offset, kind: i8, reason: Option<&str>, retry_after_ms: Option<i64>) {
        let all = [Acknowledgement {
            first_offset: offset,
            last_offset: offset,
            types: &[kind],
            reason,
            retry_after_ms,
        }];
        self.world.leader.acknowledge("a", &all, false, self.world.now).unwrap();
        self.write_letters();
    }

    fn reject_next(&mut self, offset: Offset) {
        assert_eq!(self.world.fetch("a", 1), [(offset..offset + 1, 1)]);
        self.fail(offset, REJECT, None, None);
    }

    fn redrive(&mut self) -> Tally {
        self.pass(JobState::Dead, Verb::Retry, &Selection::default()).1
    }
}

#[test]
fn a_dead_job_returns_from_its_letter_after_the_log_has_lost_it() {
    let mut queue = Queue::with_keys(Config { ttl_ms: Some(1_000), ..managed() }, b"kl");
    queue.reject_next(0);
    queue.reject_next(1);
    queue.world.log.start = 2;
    queue.world.wait(5_000);
    assert_eq!(
        (queue.dead_count().unwrap(), queue.change(JobState::Dead, Verb::Retry, &of_key(b'l'))),
        (2, 1)
    );
    queue.world.change_leader();
    assert_eq!((queue.dead_count().unwrap(), queue.world.leader.start_offset()), (1, 2));
    let grant = queue.world.acquire(&holder("a"), exactly(5));
    let batch = RecordBatch::new(&grant.encode(&mut Decompressed::default()).into()).unwrap();
    let job = batch.records(1 << 20).unwrap().next().unwrap().unwrap();
    assert_eq!(
        (job.offset, job.key.unwrap(), job.timestamp, job.headers),
        (1, "l".into(), 5_000, Vec::new())
    );
    queue.fail(1, REJECT, Some("again"), None);
    let dead = queue.list(JobState::Dead);
    assert_eq!(
        (dead[1].error.as_deref(), &dead[1].value.as_ref().unwrap().0[..]),
        (Some("again"), &b"v"[..])
    );
}

#[test]
fn the_letter_of_a_returned_job_stays_until_the_job_has_ended() {
    let mut queue = Queue::with_keys(managed(), b"k");
    queue.reject_next(0);
    assert_eq!((queue.redrive().total(), queue.dead_count().unwrap(), queue.dead.start_offset()), (1, 0, 0));
    assert_eq!(queue.world.fetch("a", 1), [(0..1, 1)]);
    queue.world.ack("a", 0..1, &[ACCEPT]).unwrap();
    queue.transfer();
    assert_eq!((queue.dead.start_offset(), queue.redrive()), (1, Tally::default()));
}

#[test]
fn a_letter_without_a_copy_returns_its_job_while_the_log_has_it() {
    let mut queue = Queue::with_keys(Config { copies_dead_letters: false, ..managed() }, b"kl");
    queue.reject_next(0);
    queue.reject_next(1);
    queue.world.log.start = 1;
    let tally = queue.redrive();
    assert_eq!((tally.total(), tally.missing), (1, vec![JobId { at: jobs_at(), offset: 0 }]));
    assert_eq!((queue.world.fetch("a", 5), queue.dead_count().unwrap()), (vec![(1..2, 1)], 0));
}

#[test]
fn a_duplicate_letter_returns_nothing_and_that_of_an_unfinished_offset_stays() {
    let mut queue = Queue::with_keys(managed(), b"kl");
    assert_eq!(queue.world.fetch("a", 2), [(0..2, 1)]);
    queue.world.ack("a", 0..2, &[REJECT]).unwrap();
    for group in ["g", "other"] {
        let outbox = Outbox::of(&queue.world.leader, &mut queue.world.log, true).unwrap();
        queue.append_letters(group, outbox);
    }
    assert_eq!((queue.redrive().blocked, queue.dead_count().unwrap()), (2, 2));
    queue.write_letters();
    let tally = queue.redrive();
    assert_eq!((tally.total(), tally.duplicates, queue.dead_count().unwrap()), (2, 2, 0));
}

#[test]
fn a_refused_transfer_leaves_its_jobs_dead_also_if_it_arrives_again() {
    let mut queue = Queue::with_keys(Config { max_ranges: 1, ..managed() }, b"kl");
    queue.reject_next(0);
    queue.request(JobState::Dead, Verb::Retry, &Selection::default(), 0..Offset::MAX);
    let refused = queue.dead.transfers()[0].clone();
    assert_eq!(queue.dead_count(), None, "the job is on its way, and in neither count");
    queue.transfer();
    assert_eq!((queue.world.fetch("a", 5), queue.dead_count().unwrap()), (vec![(1..2, 1)], 1));
    queue.world.ack("a", 1..2, &[ACCEPT]).unwrap();
    assert!(!queue.world.leader.take_transfer(&refused));
    assert_eq!((queue.redrive().total(), queue.world.fetch("a", 5)), (1, vec![(0..1, 1)]));
}

#[test]
fn a_returned_job_waits_for_the_running_job_of_its_key_and_goes_before_the_others() {
    for copies_dead_letters in [true, false] {
        for end in [ACCEPT, RELEASE] {
            let mut queue =
                Queue::with_keys(Config { is_ordered: true, copies_dead_letters, ..managed() }, b"kkk");
            queue.reject_next(0);
            assert_eq!(queue.world.fetch("a", 5), [(1..2, 1)]);
            assert_eq!((queue.redrive().total(), queue.world.fetch("b", 5)), (1, Vec::new()));
            queue.fail(1, end, None, None);
            assert_eq!(queue.world.fetch("b", 5), [(0..1, 1)]);
            assert_eq!(queue.world.fetch("c", 5), []);
        }
    }
}

#[test]
fn other_jobs_pass_while_the_letters_cannot_be_read() {
    let mut queue = Queue::with_keys(managed(), b"kl");
    queue.reject_next(0);
    queue.redrive();
    let letters = queue.world.log.letters.take();
    assert_eq!(queue.world.fetch("a", 5), []);
    queue.world.leader.postpone_returned(1_000);
    assert_eq!(queue.world.fetch("a", 5), [(1..2, 1)]);
    queue.world.log.letters = letters;
    queue.world.wait(1_000);
    assert_eq!(queue.world.fetch("b", 5), [(0..1, 1)]);
}

#[test]
fn a_workers_reason_and_time_outlast_the_leader_and_the_backoff() {
    let mut queue = Queue::with_keys(Config { backoff_ms: 100, ..managed() }, b"k");
    queue.world.fetch("a", 1);
    queue.fail(0, RELEASE, Some("HTTP 429"), Some(60_000));
    queue.world.change_leader();
    queue.world.leader.limit_retries(queue.world.now);
    let [job] = &queue.list(JobState::Delayed)[..] else { panic!() };
    assert_eq!((job.attempts, job.next_at, job.error.as_deref()), (1, Some(60_000), Some("HTTP 429")));
    assert_eq!(queue.change(JobState::Delayed, Verb::Retry, &of_offsets([0])), 1);
    assert_eq!(queue.world.fetch("a", 1), [(0..1, 2)]);
    queue.fail(0, RELEASE, None, None);
    let [job] = &queue.list(JobState::Delayed)[..] else { panic!() };
    assert_eq!((job.next_at, job.error.as_deref()), (Some(204), Some("Its worker has released it.")));
}

#[test]
fn a_job_has_from_one_attempt_to_unlimited_ones() {
    let mut queue = Queue::with_keys(Config { delivery_limit: 1, ..managed() }, b"k");
    queue.world.fetch("a", 1);
    queue.fail(0, RELEASE, None, None);
    assert_eq!(queue.dead_count().unwrap(), 1);

    let mut world = World::with_records(Config { delivery_limit: UNLIMITED_DELIVERIES, ..managed() }, 1, 1);
    world.follow_log();
    for attempt in 1..33_000 {
        assert_eq!(world.fetch("a", 1), [(0..1, attempt.min(32_767) as i16)]);
        world.ack("a", 0..1, &[RELEASE]).unwrap();
    }
}

#[test]
fn a_declaration_delivers_what_the_subscription_has_skipped_and_nothing_else() {
    for (is_subscription, offset_reset, expected) in [
        (true, OffsetReset::Earliest, vec![(0..1, 1), (3..4, 1), (5..6, 1)]),
        (true, OffsetReset::Latest, vec![(5..6, 1)]),
        (false, OffsetReset::Earliest, vec![(5..6, 1)]),
    ] {
        let creation = Operation::Reset { created_ms: None, start_offset: Some(4), is_subscription };
        let mut world = World::starting_with(creation, managed());
        world.log.append(&[0, 9_000], false);
        // Compaction had left this gap.
        world.log.end += 1;
        world.log.append(&[0, 0, 0], false);
        world.leader = {
            let mut state = world.coordinator.call(Operation::Read).unwrap().unwrap().state;
            state.begin_in(0..4);
            SharePartition::restore(&state, 6, managed(), &world.account)
        };
        world.follow_log();
        assert_eq!(world.fetch("a", 1), [(4..5, 1)]);
        world.ack("a", 4..5, &[ACCEPT]).unwrap();
        world.write();
        for offset_reset in [offset_reset, OffsetReset::Earliest] {
            world.leader.set_config(Config { is_declared: true, offset_reset, ..managed() });
            world.follow_log();
            world.write();
            world.change_leader();
        }
        world.survey();
        assert_eq!(world.leader.counts(0).delayed, i64::from(expected.len() > 1));
        assert_eq!((world.fetch("a", 9), world.leader.has_dead_letters()), (expected, false));
    }
}

#[test]
fn the_filter_counts_each_record_that_it_skips_once() {
    let selector = Arc::new(Selector { filter: Filter::parse("other!=*").unwrap(), ..Selector::default() });
    let mut world = World::new(Config { selector, ..managed() });
    world.log.append_records(
        &[true, false, true].map(|is_other| Produced { is_other, ..Produced::default() }),
        false,
    );
    for _ in 0..2 {
        world.survey();
        assert_eq!(world.leader.due_jobs(0).filtered, Some(2));
        world.write();
        world.change_leader();
    }
}

#[test]
fn a_hundred_thousand_scattered_retries_keep_their_order_and_stall_nothing() {
    const JOBS: i64 = 200_000;
    let config = Config { is_ordered: true, backoff_ms: 60_000, ttl_ms: Some(90_000), ..managed() };
    let mut world = World::new(config.for_requests_of(32 << 20));
    for first in (0..JOBS + 100).step_by(100) {
        let mut builder =
            RecordBatchBuilder::new(BuilderOptions { base_offset: first, ..BuilderOptions::default() });
        (first..first + 100)
            .for_each(|offset| _ = builder.append(0, Some(&(offset % JOBS).to_be_bytes()), None, &[]));
        let batch = RecordBatch::new(&builder.build()).unwrap();
        world.log.batches.push(LogBatch::new(batch, false, Arc::default(), 1 << 20));
    }
    world.log.end = JOBS + 100;
    world.follow_log();
    let mut delivered = 0;
    while let acquired @ [_, ..] = &world.fetch("a", 1_000)[..] {
        for (offsets, _) in acquired {
            assert!(
                offsets.clone().all(|offset| offset < JOBS || offset % 2 == 1),
                "{offsets:?} overtakes its key"
            );
            let types: Vec<_> =
                offsets.clone().map(|offset| if offset % 2 == 0 { RELEASE } else { ACCEPT }).collect();
            world.ack("a", offsets.clone(), &types).unwrap();
            delivered += types.len() as i64;
        }
        let _ = world.leader.take_update(LeaderEpoch(0));
        world.leader.handle_stored();
    }
    assert_eq!((delivered, world.leader.counts(0).delayed), (JOBS + 50, JOBS / 2));
    world.wait(100_000);
    world.survey();
    assert_eq!(world.leader.counts(100_000).delayed, 0);
    assert!(world.leader.counters.given_up[Cause::Expired as usize] >= JOBS / 2);
}
