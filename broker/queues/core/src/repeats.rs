//! Recognizes the jobs that an SQS client or a broker sends again. Their ids are headers, so the log is the only store.
//!
//! Invariant: [`RecentIds`] decides nothing until it has read all that earlier leaders may have appended.

use super::log::Metered;
use super::partition::{STEP_BYTES, Wait};
use super::{Account, Charge, Log, Lookup, SurveyStep};
use bytes::Bytes;
use ottla_records::delivery::{DEDUPLICATION_ID, MESSAGE_ID, header};
use ottla_records::{BatchError, BuilderOptions, RecordBatch, RecordBatchBuilder, RecordRef};
use ottla_types::share::DEAD_LETTER_HEADER_PREFIX;
use ottla_types::{ApiError, ErrorCode, Offset, TimestampMs, Uuid};
use serde::{Deserialize, Serialize};
use siphasher::sip128::{Hasher128, SipHasher};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::hash::Hash;
use std::ops::Range;
use std::sync::Arc;

pub const DEDUPLICATION_MS: i64 = 300_000;
const ENTRY_BYTES: usize = 112;
/// The ids of all partitions grow while they use less than this percentage of the free memory.
const MEMORY_PERCENT: usize = 100;

/// The jobs among which a deduplication id is unique.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    Partition,
    Key,
}

/// The record that stands for a job that was sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placed {
    pub offset: Offset,
    pub message_id: Uuid,
}

#[must_use]
pub fn message_id(record: &RecordRef<'_>) -> Option<Uuid> {
    Uuid::try_parse_ascii(header(record, MESSAGE_ID)?).ok()
}

/// Visits a bounded part of `rest`, and removes that from it.
fn walk(
    rest: &mut Range<Offset>,
    log: &mut impl Log,
    mut visit: impl FnMut(Offset, TimestampMs, &RecordRef<'_>),
) -> SurveyStep {
    let log = &mut Metered::new(log);
    while !rest.is_empty() {
        if log.bytes >= STEP_BYTES {
            return SurveyStep::Continues;
        }
        let lookup = log.batch_at(rest.start);
        let Ok(end) = Wait::end_of(&lookup) else { return SurveyStep::Waits };
        if let Lookup::Batch(batch) = lookup
            && let Some(records) = batch.records().filter(|_| batch.may_have_had_jobs)
        {
            for (offset, record) in batch.located(&records) {
                visit(offset, record.timestamp(&batch.batch.header), &record);
            }
        }
        rest.start = end;
    }
    SurveyStep::Done
}

/// Does a bounded part of looking for the record with this message id.
pub fn find_message(
    id: Uuid,
    rest: &mut Range<Offset>,
    found: &mut Option<Offset>,
    log: &mut impl Log,
) -> SurveyStep {
    let step = walk(rest, log, |offset, _, record| {
        if message_id(record) == Some(id) {
            found.get_or_insert(offset);
        }
    });
    if found.is_some() { SurveyStep::Done } else { step }
}

/// What a batch of jobs adds to the log.
#[derive(Debug)]
pub struct Sifted {
    /// `None` if all jobs are repeats.
    pub batch: Option<Bytes>,
    /// The hash and the message id of each record in `batch`.
    new: Vec<(u128, Uuid)>,
    /// The hash of each job that was sent.
    sent: Vec<u128>,
}

/// The deduplication ids of one partition in the last five minutes.
#[derive(Debug)]
pub struct RecentIds {
    pub scope: Scope,
    unread: Range<Offset>,
    by_hash: BTreeMap<u128, Placed>,
    by_age: VecDeque<(TimestampMs, u128)>,
    charge: Charge,
}

impl RecentIds {
    /// `unread` has the records of the last five minutes, up to the end of the log.
    #[must_use]
    pub fn new(scope: Scope, unread: Range<Offset>, account: &Arc<Account>) -> Self {
        Self { scope, unread, by_hash: BTreeMap::new(), by_age: VecDeque::new(), charge: account.charge(0) }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_age.is_empty()
    }

    pub fn expire(&mut self, now: TimestampMs) {
        while let Some((_, hash)) = self.by_age.pop_front_if(|(at, _)| *at + DEDUPLICATION_MS <= now) {
            self.by_hash.remove(&hash);
        }
        if self.by_age.capacity() > 4 * self.by_age.len() {
            self.by_age.shrink_to(2 * self.by_age.len());
        }
        self.charge.set(self.by_age.len() * ENTRY_BYTES);
    }

    fn check_room(&self) -> Result<(), ApiError> {
        let message = "The deduplication ids of five minutes fill their share of the broker's memory.";
        let has_room = self.charge.account.may_grow(MEMORY_PERCENT);
        has_room.then_some(()).ok_or_else(|| ApiError::new(ErrorCode::ThrottlingQuotaExceeded, message))
    }

    /// A dead letter is no send to this queue.
    fn hash_of(&self, record: &RecordRef<'_>) -> Option<u128> {
        let id = header(record, DEDUPLICATION_ID)?;
        if record.headers().any(|(name, _)| name.starts_with(DEAD_LETTER_HEADER_PREFIX.as_bytes())) {
            return None;
        }
        let mut hasher = SipHasher::new();
        (record.key.filter(|_| self.scope == Scope::Key), id).hash(&mut hasher);
        Some(hasher.finish128().as_u128())
    }

    fn insert(&mut self, hash: u128, placed: Placed, at: TimestampMs) {
        if let Entry::Vacant(entry) = self.by_hash.entry(hash) {
            entry.insert(placed);
            self.by_age.push_back((at, hash));
        }
    }

    /// Does a bounded part of reading the ids that earlier leaders have appended.
    pub fn read(&mut self, log: &mut impl Log, now: TimestampMs) -> Result<SurveyStep, ApiError> {
        self.expire(now);
        if self.unread.is_empty() {
            return Ok(SurveyStep::Done);
        }
        self.check_room()?;
        let mut rest = self.unread.clone();
        let step = walk(&mut rest, log, |offset, at, record| {
            if let Some((hash, message_id)) = self.hash_of(record).zip(message_id(record))
                && at > now - DEDUPLICATION_MS
            {
                self.insert(hash, Placed { offset, message_id }, at.min(now));
            }
        });
        self.unread = rest;
        self.expire(now);
        Ok(step)
    }

    /// Leaves out the jobs whose ids are known, or occur earlier in the batch.
    pub fn sift(&self, batch: &RecordBatch) -> Result<Sifted, ApiError> {
        assert!(self.unread.is_empty(), "an id of an earlier leader could be missed");
        let invalid = |error: BatchError| ApiError::new(ErrorCode::InvalidRecord, error.to_string());
        let mut builder = RecordBatchBuilder::new(BuilderOptions::default());
        let (mut new, mut sent) = (Vec::new(), Vec::new());
        for record in batch.records(batch.bytes.len()).map_err(invalid)?.refs() {
            let record = record.map_err(invalid)?;
            let (hash, id) =
                self.hash_of(&record).zip(message_id(&record)).ok_or(ErrorCode::InvalidRecord)?;
            if !self.by_hash.contains_key(&hash) && !sent.contains(&hash) {
                self.check_room()?;
                let named =
                    record.headers().filter_map(|(name, value)| Some((str::from_utf8(name).ok()?, value)));
                let timestamp = record.timestamp(&batch.header);
                builder
                    .append(timestamp, record.key, record.value, &Vec::from_iter(named))
                    .map_err(invalid)?;
                new.push((hash, id));
            }
            sent.push(hash);
        }
        Ok(Sifted { batch: (!new.is_empty()).then(|| builder.build()), new, sent })
    }

    /// Reports that the sifted batch is at `base_offset`, and returns the place of each job that was sent.
    pub fn record(&mut self, sifted: &Sifted, base_offset: Offset, now: TimestampMs) -> Vec<Placed> {
        for (offset, &(hash, message_id)) in (base_offset..).zip(&sifted.new) {
            self.insert(hash, Placed { offset, message_id }, now);
        }
        self.charge.set(self.by_age.len() * ENTRY_BYTES);
        sifted.sent.iter().map(|hash| self.by_hash[hash]).collect()
    }
}
