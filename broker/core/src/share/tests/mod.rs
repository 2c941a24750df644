//! A share-partition with its log and its coordinator.

mod delivery;
mod model;
mod stored;

use super::*;
use crate::coordinator::{EncodedRecord, Sequence};
use crate::group::Timestamps;
use crate::metadata::{Image, StaticSettings};
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder, delivery::DELIVER_AT};
use ottla_types::{ErrorCode, LeaderEpoch, Offset, TopicId, TopicIdPartition, Uuid};
use std::ops::Range;
use std::sync::Arc;

const ACCEPT: i8 = Acknowledgement::ACCEPT;
const RELEASE: i8 = Acknowledgement::RELEASE;
const REJECT: i8 = Acknowledgement::REJECT;
const RENEW: i8 = Acknowledgement::RENEW;
const LIMITS: Limits = Limits {
    max_records: 500,
    is_exact: true,
    max_bytes: 1 << 20,
    batch_size: 500,
    is_first: true,
    members: 1,
};

fn key() -> ShareKey {
    ShareKey {
        group: "g".into(),
        id: TopicIdPartition { topic_id: TopicId(Uuid::from_u128(7)), partition: 2 },
    }
}

fn config() -> Config {
    Config {
        reads_delay_headers: true,
        ..Config::resolve(&Image::default(), &StaticSettings::default(), "g", "t")
    }
}

#[derive(Default)]
struct TestLog {
    batches: Vec<Arc<LogBatch>>,
    end: Offset,
    lookups: usize,
}

impl TestLog {
    /// Appends a record for each time of delivery, where 0 stands for no header.
    fn append(&mut self, times: &[i64], is_aborted: bool) {
        let mut builder =
            RecordBatchBuilder::new(BuilderOptions { base_offset: self.end, ..BuilderOptions::default() });
        for at in times {
            builder
                .append(
                    0,
                    None,
                    Some(b"v"),
                    &[(DELIVER_AT, Some(at.to_string().as_bytes()))][..usize::from(*at > 0)],
                )
                .unwrap();
        }
        self.batches.push(LogBatch::new(RecordBatch::new(&builder.build()).unwrap(), is_aborted, 1 << 20));
        self.end += times.len() as i64;
    }
}

impl Log for TestLog {
    fn batch_at(&mut self, offset: Offset) -> Lookup {
        self.lookups += 1;
        match self.batches.get(self.batches.partition_point(|batch| batch.offsets().end <= offset)) {
            None => Lookup::Pending,
            Some(batch) if batch.offsets().start > offset => Lookup::Gap { end: batch.offsets().start },
            Some(batch) => Lookup::Batch(batch.clone()),
        }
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
        let mut shard = Shard::new(MemoryQuota::new(usize::MAX), 5);
        log.iter().for_each(|(key, value)| shard.replay(Record::decode(key, value.as_deref()).unwrap()));
        shard.loaded();
        shard.committed(Sequence::LOADED);
        Self { shard, log }
    }

    fn call(&mut self, operation: Operation) -> Response {
        self.shard.handle((), &key(), operation, 1);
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
    quota: Arc<MemoryQuota>,
    now: Timestamps,
}

impl World {
    fn new(config: Config) -> Self {
        let (mut coordinator, quota) = (Coordinator::load(&[], 0), MemoryQuota::new(usize::MAX));
        coordinator.call(Operation::Reset { created_ms: None, start_offset: Some(0) }).unwrap();
        let Snapshot { version, state } = coordinator.call(Operation::Load(LeaderEpoch(0))).unwrap().unwrap();
        let leader = SharePartition::restore(&state, 0, config, &quota);
        Self {
            log: TestLog::default(),
            coordinator,
            leader,
            version,
            quota,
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
            SharePartition::restore(&state, self.log.end, self.leader.config().clone(), &self.quota),
        );
    }

    fn begin_write(&mut self) -> Operation {
        self.version = self.version.next();
        Operation::Write(self.version, self.leader.take_update(LeaderEpoch(0)))
    }

    fn write(&mut self) {
        let write = self.begin_write();
        self.coordinator.call(write).unwrap();
    }

    fn wait(&mut self, ms: i64) {
        self.now = Timestamps { now_ms: self.now.now_ms + ms as u64, wall_ms: self.now.wall_ms + ms };
        self.leader.handle_timeout(self.now);
    }

    /// Acts like a fetch and the driver until there are records, or none can be expected.
    fn fetch(&mut self, member: &str, max_records: i64) -> Vec<(Range<Offset>, i16)> {
        while self.leader.needs_refill() || self.leader.may_have_records(self.now) {
            self.leader.refill(&mut self.log);
            let grant = self.leader.acquire(
                &member.into(),
                Limits { max_records, ..LIMITS },
                &mut self.log,
                self.now,
            );
            if grant.records > 0 {
                return grant.acquired.into_iter().map(|it| (it.offsets, it.delivery_count)).collect();
            }
        }
        Vec::new()
    }

    fn ack(&mut self, member: &str, offsets: Range<Offset>, types: &[i8]) -> Result<(), ErrorCode> {
        let all = [Acknowledgement { first_offset: offsets.start, last_offset: offsets.end - 1, types }];
        Acknowledgement::validate(&all, true)?;
        Ok(self.leader.acknowledge(member, &all, true, self.now).map(drop)?)
    }
}
