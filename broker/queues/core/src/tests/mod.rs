//! A share-partition with its log and its coordinator.

mod delivery;
mod jobs;
mod leases;
mod managed;
mod managed_model;
mod model;
mod repeats;
mod stored;

use super::*;
use ottla_coordinator_core::{EncodedRecord, Sequence};
use ottla_metadata::{Image, StaticSettings};
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder, delivery::DELIVER_AT};
use ottla_types::jobs::JobId;
use ottla_types::{
    ErrorCode, LeaderEpoch, Offset, Timestamps, TopicId, TopicIdPartition, TopicPartition, Uuid,
};
use std::ops::Range;
use std::sync::Arc;

const ACCEPT: i8 = Acknowledgement::ACCEPT;
const RELEASE: i8 = Acknowledgement::RELEASE;
const REJECT: i8 = Acknowledgement::REJECT;
const RENEW: i8 = Acknowledgement::RENEW;

fn exactly(records: i64) -> Limits {
    Limits {
        max_records: records.max(1),
        hard_max_records: records,
        is_isolated: true,
        max_bytes: 1 << 20,
        batch_size: 500,
        is_first: true,
        members: 1,
        idle_members: 0,
    }
}

fn holder(member: &str) -> Arc<Holder> {
    Holder::new(member.into(), Arc::default())
}

fn key() -> ShareKey {
    ShareKey::of_jobs("g", TopicIdPartition { topic_id: TopicId(Uuid::from_u128(7)), partition: 2 })
}

fn reset(created_ms: Option<i64>, start_offset: Option<Offset>) -> Operation {
    Operation::Reset { created_ms, start_offset, is_subscription: false }
}

fn config() -> Config {
    Config {
        reads_delay_headers: true,
        ..Config::resolve(&Image::default(), &StaticSettings::default(), "g", "t")
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct Produced {
    /// With 0, the record has no such header.
    deliver_at: i64,
    key: Option<u8>,
    /// The record has the header `other`.
    is_other: bool,
}

#[derive(Default)]
struct TestLog {
    batches: Vec<Arc<LogBatch>>,
    selector: Arc<Selector>,
    start: Offset,
    end: Offset,
    lookups: usize,
    /// The log of the dead-letter topic.
    letters: Option<Box<Self>>,
}

impl TestLog {
    /// Appends a record for each time of delivery.
    fn append(&mut self, times: &[i64], is_aborted: bool) {
        let records: Vec<_> =
            times.iter().map(|&deliver_at| Produced { deliver_at, ..Produced::default() }).collect();
        self.append_records(&records, is_aborted);
    }

    fn append_records(&mut self, records: &[Produced], is_aborted: bool) {
        let mut builder =
            RecordBatchBuilder::new(BuilderOptions { base_offset: self.end, ..BuilderOptions::default() });
        for record in records {
            let time = record.deliver_at.to_string();
            let names = [(record.deliver_at > 0).then_some(DELIVER_AT), record.is_other.then_some("other")];
            let headers: Vec<_> =
                names.into_iter().flatten().map(|name| (name, Some(time.as_bytes()))).collect();
            builder.append(0, record.key.as_ref().map(std::slice::from_ref), Some(b"v"), &headers).unwrap();
        }
        let batch = RecordBatch::new(&builder.build()).unwrap();
        self.batches.push(LogBatch::new(batch, is_aborted, self.selector.clone(), 1 << 20));
        self.end += records.len() as i64;
    }

    fn remove_batch_before(&mut self, offset: Offset) -> Range<Offset> {
        let index = self.batches.iter().rposition(|batch| batch.offsets().end <= offset);
        index.map_or(0..0, |index| self.batches.remove(index).offsets())
    }
}

impl Log for TestLog {
    fn batch_at(&mut self, offset: Offset) -> Lookup {
        self.lookups += 1;
        match self.batches.get(self.batches.partition_point(|batch| batch.offsets().end <= offset)) {
            _ if offset < self.start => Lookup::Deleted { end: self.start },
            None => Lookup::Pending,
            Some(batch) if batch.offsets().start > offset => Lookup::Gap { end: batch.offsets().start },
            Some(batch) => Lookup::Batch(batch.clone()),
        }
    }

    fn copy_of(&mut self, offset: Offset, letter: LetterRef) -> Option<Lookup> {
        let Some(letters) = &mut self.letters else { return Some(Lookup::Pending) };
        let Lookup::Batch(batch) = letters.batch_at(offset + letter.shift) else { return None };
        let job = JobId { at: TopicPartition::new("t", key().id.partition), offset };
        let bytes = job_of_letter(&batch, "g", &[(job, letter)]).pop()??;
        Some(Lookup::Batch(LogBatch::of_returned(RecordBatch::new(&bytes).unwrap(), 1 << 20)))
    }
}

struct Coordinator {
    shard: Shard<()>,
    log: Vec<EncodedRecord>,
}

impl Coordinator {
    /// Compacts the first `cleaned` records of the log, and loads it.
    fn load(log: &[EncodedRecord], cleaned: usize) -> Self {
        let is_replaced = |at: usize| log[..cleaned].iter().skip(at + 1).any(|later| later.0 == log[at].0);
        let log: Vec<_> = (0..log.len()).filter(|at| !is_replaced(*at)).map(|at| log[at].clone()).collect();
        let mut shard = Shard::new(MemoryQuota::new(Default::default()), 5);
        log.iter().for_each(|(key, value)| shard.replay(Record::decode(key, value.as_deref()).unwrap()));
        shard.loaded();
        shard.committed(Sequence::LOADED);
        Self { shard, log }
    }

    fn call(&mut self, operation: Operation) -> Response {
        self.call_for(&key(), operation)
    }

    fn call_for(&mut self, key: &ShareKey, operation: Operation) -> Response {
        self.shard.handle((), key, operation, 1);
        while let Some(batch) = self.shard.next_batch(0) {
            self.shard.appended(batch.sequence);
            assert!(self.shard.drain_responses().next().is_none(), "the response precedes the commit");
            self.shard.committed(batch.sequence);
            self.log.extend(batch.records);
        }
        self.shard.check();
        self.shard.drain_responses().next().unwrap().1
    }
}

struct World {
    log: TestLog,
    coordinator: Coordinator,
    leader: SharePartition,
    version: Version,
    account: Arc<Account>,
    now: Timestamps,
}

impl World {
    fn new(config: Config) -> Self {
        Self::starting_with(reset(None, Some(0)), config)
    }

    fn starting_with(creation: Operation, config: Config) -> Self {
        let mut coordinator = Coordinator::load(&[], 0);
        let account = MemoryQuota::new(Default::default()).account(&key().group);
        coordinator.call(creation).unwrap();
        let Snapshot { version, state } = coordinator.call(Operation::Load(LeaderEpoch(0))).unwrap().unwrap();
        let leader = SharePartition::restore(&state, state.start_offset, config, &account);
        Self {
            log: TestLog { selector: leader.config().selector.clone(), ..TestLog::default() },
            coordinator,
            leader,
            version,
            account,
            now: Timestamps { now_ms: 0, wall_ms: 0 },
        }
    }

    fn with_records(config: Config, batches: usize, each: usize) -> Self {
        let mut world = Self::new(config);
        (0..batches).for_each(|_| world.log.append(&vec![0; each], false));
        world
    }

    fn change_leader(&mut self) {
        let Snapshot { version, state } =
            self.coordinator.call(Operation::Load(LeaderEpoch(0))).unwrap().unwrap();
        (self.version, self.leader) = (
            version,
            SharePartition::restore(&state, self.log.end, self.leader.config().clone(), &self.account),
        );
    }

    fn begin_write(&mut self) -> Operation {
        self.version = self.version.next();
        Operation::Write(self.version, self.leader.take_update(LeaderEpoch(0)))
    }

    fn write(&mut self) {
        let write = self.begin_write();
        self.coordinator.call(write).unwrap();
        self.leader.handle_stored();
    }

    fn follow_log(&mut self) {
        self.leader.handle_log_change(self.log.start..self.log.end);
    }

    fn survey(&mut self) {
        self.follow_log();
        self.leader.handle_timeout(self.now);
        self.leader.begin_survey(false, self.now.wall_ms);
        let mut steps = (0..10_000).map(|_| self.leader.continue_survey(&mut self.log, self.now.wall_ms));
        assert_eq!(steps.find(|step| *step != SurveyStep::Continues), Some(SurveyStep::Done));
    }

    fn wait(&mut self, ms: i64) {
        self.now = Timestamps { now_ms: self.now.now_ms + ms as u64, wall_ms: self.now.wall_ms + ms };
        self.leader.handle_timeout(self.now);
    }

    /// Acts like a fetch and the driver until there are records, or none can be expected.
    fn acquire(&mut self, holder: &Arc<Holder>, limits: Limits) -> Grant {
        while self.leader.needs_refill() || self.leader.may_have_records(self.now) {
            self.leader.refill(&mut self.log);
            let grant = self.leader.acquire(holder, limits, &mut self.log, self.now);
            if grant.records > 0 || grant.need.is_some() {
                return grant;
            }
        }
        Grant::default()
    }

    fn fetch(&mut self, member: &str, max_records: i64) -> Vec<(Range<Offset>, i16)> {
        let grant = self.acquire(&holder(member), exactly(max_records));
        grant.acquired.into_iter().map(|range| (range.offsets, range.delivery_count)).collect()
    }

    fn ack(&mut self, member: &str, offsets: Range<Offset>, types: &[i8]) -> Result<(), ErrorCode> {
        let all = [Acknowledgement {
            first_offset: offsets.start,
            last_offset: offsets.end - 1,
            types,
            ..Default::default()
        }];
        Acknowledgement::validate(&all, true)?;
        Ok(self.leader.acknowledge(member, &all, false, self.now).map(drop)?)
    }
}
