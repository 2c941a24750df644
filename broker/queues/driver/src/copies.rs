//! Brings the content of returned jobs from their dead letters to the leader that delivers them.

use super::batch_cache::BatchCache;
use super::calls::{Call, Reply};
use super::{LedPartition, Queues};
use base64::prelude::{BASE64_STANDARD, Engine};
use ottla_node::rpc::plane::Lane;
use ottla_queues_core::{LetterRef, Log, LogBatch, Lookup, job_of_letter};
use ottla_records::RecordBatch;
use ottla_types::jobs::JobId;
use ottla_types::{ErrorCode, Offset, TopicPartition};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

/// One each for deliveries, for keys, for a sweep, for letters and for a list.
const MAX_CHUNKS: usize = 5;
/// A request asks for this many jobs if it continues an earlier one, and otherwise for a few.
const SEQUENTIAL_JOBS: usize = 1_000;
const RANDOM_JOBS: usize = 16;
/// A reply ends at about this size.
const REPLY_BYTES: usize = 512 << 10;
/// While a reply takes longer than this, the returned jobs let the others pass.
const PATIENCE: Duration = Duration::from_millis(250);
const POSTPONE_MS: i64 = 1_000;
pub(super) const READ_PAUSE: Duration = Duration::from_millis(2);

/// Asks the leader of one dead-letter partition for the copies of some jobs.
#[derive(Debug, Serialize, Deserialize)]
pub struct CopyRequest {
    group: Arc<str>,
    jobs: TopicPartition,
    wanted: Vec<(Offset, LetterRef)>,
}

/// A job without a batch has no copy.
type Chunk = BTreeMap<Offset, (LetterRef, Option<Arc<LogBatch>>)>;

/// The copies that a share-partition has received last.
#[derive(Debug, Default)]
pub(super) struct Copies {
    /// The most recently used one is first.
    chunks: VecDeque<Chunk>,
    wanted: Option<Offset>,
    /// The returned job after the last reply.
    next: Option<Offset>,
    due: Arc<Notify>,
    pub bytes: usize,
}

impl Copies {
    pub fn get(&mut self, offset: Offset, letter: LetterRef) -> Option<Lookup> {
        let has_it = |chunk: &Chunk| chunk.get(&offset).is_some_and(|(own, _)| *own == letter);
        let Some(chunk) = self.chunks.iter().position(has_it).and_then(|index| self.chunks.remove(index))
        else {
            self.wanted = Some(offset);
            self.due.notify_one();
            return Some(Lookup::Pending);
        };
        let batch = chunk[&offset].1.clone();
        self.chunks.push_front(chunk);
        batch.map(Lookup::Batch)
    }

    fn add(&mut self, chunk: Chunk) {
        self.chunks.push_front(chunk);
        self.keep(MAX_CHUNKS);
    }

    /// Drops all but the most recently used chunks.
    pub fn keep(&mut self, chunks: usize) {
        self.chunks.truncate(chunks);
        let batches = self.chunks.iter().flat_map(Chunk::values).filter_map(|(_, batch)| batch.as_ref());
        self.bytes = batches.map(|batch| batch.memory_bytes()).sum();
    }
}

pub(super) async fn run(queues: &Queues, partition: &LedPartition) {
    let due = partition.update(|state, _| state.log.copies.due.clone());
    let postpone = || {
        partition.update(|state, now| {
            state.machine.iter_mut().for_each(|machine| machine.postpone_returned(now.wall_ms + POSTPONE_MS));
        });
    };
    loop {
        due.notified().await;
        let Some(request) = next_request(partition) else { continue };
        let wanted = request.wanted.clone();
        let mut reply = Box::pin(queues.ask_for_copies(request));
        let copies = loop {
            match timeout(PATIENCE, &mut reply).await {
                Ok(copies) => break copies,
                Err(_) => postpone(),
            }
        };
        let Ok(copies) = copies else {
            postpone();
            partition.changed.notify_one();
            sleep(PATIENCE).await;
            continue;
        };
        partition.update(|state, _| {
            let chunk: Chunk = wanted
                .into_iter()
                .zip(copies)
                .map(|((offset, letter), batch)| (offset, (letter, batch)))
                .collect();
            let end = chunk.keys().next_back().map_or(0, |last| last + 1);
            let next = state.machine.as_ref().and_then(|machine| machine.returned_from(end).next());
            state.log.copies.next = next.map(|(offset, _)| offset);
            state.log.copies.add(chunk);
        });
        partition.changed.notify_one();
    }
}

fn next_request(partition: &LedPartition) -> Option<CopyRequest> {
    let wanted = partition.update(|state, _| {
        let copies = &mut state.log.copies;
        let first = copies.wanted.take()?;
        let mut returned = state.machine.as_ref()?.returned_from(first).peekable();
        let &(offset, letter) = returned.peek()?;
        // The job was asked for again during the request that has brought it.
        if copies.chunks.iter().any(|chunk| chunk.get(&offset).is_some_and(|(own, _)| *own == letter)) {
            return None;
        }
        let jobs = if copies.next == Some(first) { SEQUENTIAL_JOBS } else { RANDOM_JOBS };
        Some(returned.take_while(|(_, next)| next.id == letter.id).take(jobs).collect())
    })?;
    let jobs = TopicPartition::new(&*partition.replica.topic, partition.key.id.partition);
    Some(CopyRequest { group: partition.key.group.clone(), jobs, wanted })
}

impl Queues {
    /// Returns the copies of the first wanted jobs.
    async fn ask_for_copies(&self, request: CopyRequest) -> Result<Vec<Option<Arc<LogBatch>>>, ErrorCode> {
        let Some(&(_, LetterRef { id, .. })) = request.wanted.first() else { return Ok(Vec::new()) };
        if self.is_deleted(id) {
            return Ok(vec![None; request.wanted.len()]);
        }
        let reply = match self.other_leader(id)? {
            None => self.read_copies(request).await?,
            Some(to) => self.call_alone(Lane::DeadLetters, to, &Call::Copies(request)).await?,
        };
        let Reply::Copies(copies) = reply else { return Err(ErrorCode::UnknownServerError) };
        let max_bytes = self.broker.config.memory.decompressed_bytes();
        let decode = |text: String| {
            let bytes = BASE64_STANDARD.decode(text).map_err(|_| ErrorCode::CorruptMessage)?;
            let batch = RecordBatch::new(&bytes.into()).map_err(|error| error.code())?;
            Ok(LogBatch::of_returned(batch, max_bytes))
        };
        copies.into_iter().map(|copy| copy.map(decode).transpose()).collect()
    }

    pub(super) async fn read_copies(&self, request: CopyRequest) -> Result<Reply, ErrorCode> {
        let CopyRequest { group, jobs, wanted } = request;
        let Some(&(_, LetterRef { id, .. })) = wanted.first() else { return Err(ErrorCode::InvalidRequest) };
        let replica = self.broker.replicas.get(id).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let mut log = BatchCache::new(self, replica, Arc::default());
        let wanted: Vec<_> =
            wanted.into_iter().map(|(offset, letter)| (JobId { at: jobs.clone(), offset }, letter)).collect();
        let letter_offset = |(job, letter): &(JobId, LetterRef)| job.offset + letter.shift;
        let deadline = Instant::now() + self.write_timeout;
        let mut copies = Vec::new();
        let mut bytes = 0;
        while let rest @ [first, ..] = &wanted[copies.len()..]
            && bytes < REPLY_BYTES
        {
            match log.batch_at(letter_offset(first)) {
                Lookup::Batch(letters) => {
                    let count =
                        rest.iter().take_while(|job| letters.offsets().contains(&letter_offset(job))).count();
                    for job in job_of_letter(&letters, &group, &rest[..count]) {
                        bytes += job.as_ref().map_or(0, |batch| batch.len());
                        copies.push(job.map(|batch| BASE64_STANDARD.encode(batch)));
                    }
                    tokio::task::coop::consume_budget().await;
                }
                Lookup::Deleted { .. } | Lookup::Gap { .. } => copies.push(None),
                _ if !copies.is_empty() => break,
                // An unclean election has lost the letter.
                Lookup::Failed if log.error == Some(ErrorCode::OffsetOutOfRange) => copies.push(None),
                _ if Instant::now() < deadline && log.error.is_none() => sleep(READ_PAUSE).await,
                _ => return Err(log.error.unwrap_or(ErrorCode::RequestTimedOut)),
            }
        }
        Ok(Reply::Copies(copies))
    }
}
