//! Copies the partitions that one broker of the source leads, over one connection and one fetch session.
//!
//! A partition is either waiting or streaming. Any surprise sends it back to waiting, and only a validation against
//! the source's log lets it stream again.

mod append;
mod messages;
mod upkeep;
mod validate;
mod wire;

use super::link::{Link, source_error, text};
use super::router::Assignment;
use super::transitions::REPORTS_PER_REQUEST;
use ottla_client::{ClientError, Connection};
use ottla_controller::{MirrorCommand, PartitionEvent, PartitionReport};
use ottla_metadata::memory::Use;
use ottla_mirror_core::Objection;
use ottla_replication::replicas::Partition;
use ottla_replication::replicas::mirror::LocalCopy;
use ottla_replication::replicas::pacing::paced_fetch_bytes;
use ottla_replication_core::fetch_session::{ClientSession, FetchPartition};
use ottla_types::backoff::Backoff;
use ottla_types::mirror::FailureCause;
use ottla_types::{LeaderEpoch, Offset, TimestampMs, TopicIdPartition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use wire::Wire;

/// The records that one fetcher requests at a time.
const MAX_FETCH_BYTES: usize = 4 << 20;
const PARTITION_FETCH_BYTES: i32 = 1 << 20;
const MAX_WAIT: Duration = Duration::from_millis(500);
/// The wait while a partition is held for its followers.
const HELD_WAIT: Duration = Duration::from_millis(1);
const FIRST_BACKOFF: Duration = Duration::from_millis(20);
const SESSION_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// Other partitions wait no longer than this for the controller.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// A partition whose copy is known to be a prefix of the source's log.
#[derive(Debug, Clone)]
struct Stream {
    replica: Arc<Partition>,
    copy: LocalCopy,
    /// Beyond the end of the copy if offsets are to be skipped.
    position: Offset,
    /// The end of the offsets that this stream has skipped, or 0.
    skipped_to: Offset,
    source_epoch: LeaderEpoch,
    source_start: Offset,
    source_end: Offset,
    /// The end of the source when this stream began. Copying the records before it is no lasting load.
    backlog_end: Offset,
    /// The bytes appended since the followers last had the whole log.
    unreplicated_bytes: usize,
    /// The rounds of upkeep for which the source has had later offsets, and returned no records.
    stalls: u32,
    /// When a request was last sent that would have failed if the source had deleted the topic.
    confirmed_ms: TimestampMs,
    /// The source's value at the validation, which the metadata may not have yet.
    tombstone_retention_ms: Option<i64>,
}

impl Stream {
    fn fetch_at(&self, fetch_offset: Offset, max_bytes: i32) -> (TopicIdPartition, FetchPartition) {
        let last_fetched_epoch = match fetch_offset == self.copy.end {
            true => self.copy.mirrored.partition.source_epoch_before(fetch_offset),
            false => LeaderEpoch::NONE,
        };
        let current_leader_epoch = self.source_epoch;
        (
            self.replica.id,
            FetchPartition {
                fetch_offset,
                log_start_offset: -1,
                max_bytes,
                current_leader_epoch,
                last_fetched_epoch,
            },
        )
    }

    fn skip_to(&mut self, offset: Offset) {
        if offset > self.position {
            (self.position, self.skipped_to) = (offset, offset);
        }
    }

    /// The log start offset that the copy has, or takes once its records are committed.
    fn log_start(&self) -> Offset {
        self.copy.mirrored.followed_start(self.source_start, self.skipped_to).max(self.copy.start)
    }

    /// `None` unless the source compacts the topic.
    fn tombstone_retention_ms(&self) -> Option<i64> {
        self.tombstone_retention_ms.into_iter().chain(self.copy.mirrored.topic.tombstone_retention_ms).min()
    }

    /// Rereads the local state, and fails if anything but this stream has changed the log.
    fn refresh(&mut self) -> Result<(), Objection> {
        let copy = self.replica.local_copy().filter(|now| now.continues(&self.copy));
        self.copy =
            copy.ok_or_else(|| Objection::Wait("a change of the partition in this cluster".to_owned()))?;
        Ok(())
    }
}

/// The setbacks of a partition since it last made progress.
#[derive(Debug)]
struct RetryState {
    backoff: Backoff,
    suspected_since: Option<Instant>,
}

impl Default for RetryState {
    fn default() -> Self {
        Self { backoff: Backoff::new(FIRST_BACKOFF, MAX_BACKOFF), suspected_since: None }
    }
}

#[derive(Debug)]
pub(super) struct SourceFetcher {
    link: Arc<Link>,
    assignment: watch::Receiver<Assignment>,
    /// The time of each partition's next validation.
    waiting: BTreeMap<TopicIdPartition, Instant>,
    streams: BTreeMap<TopicIdPartition, Stream>,
    /// The streams that have left the session until their followers catch up, and since when.
    held: BTreeMap<TopicIdPartition, Instant>,
    retries: BTreeMap<TopicIdPartition, RetryState>,
    session: ClientSession<TopicIdPartition>,
    reports: Vec<PartitionReport>,
    upkeep_at: Instant,
    /// The last partition that had records. Without a session, the next request begins after it.
    served: Option<TopicIdPartition>,
    /// The limit of the next fetch, while this fetcher gives way to producers.
    paced_bytes: Option<i32>,
    share: Arc<()>,
    /// The broker's count of responses that waited for memory, before the present round of requests.
    memory_waits: u64,
}

impl SourceFetcher {
    pub fn new(link: Arc<Link>, assignment: watch::Receiver<Assignment>) -> Self {
        let (waiting, streams, held, retries, session, reports) = Default::default();
        let (share, upkeep_at) = (link.broker.fetchers.clone(), Instant::now());
        Self {
            link,
            assignment,
            waiting,
            streams,
            held,
            retries,
            session,
            reports,
            upkeep_at,
            served: None,
            paced_bytes: None,
            share,
            memory_waits: 0,
        }
    }

    pub async fn run(mut self, address: String) {
        let mut backoff = Backoff::new(FIRST_BACKOFF, MAX_BACKOFF);
        loop {
            let began = Instant::now();
            let Err(error) = self.serve(&address).await;
            let mut reason = text(source_error(error));
            if self.count_memory_waits() > self.memory_waits {
                reason = format!("memory for a large response; raise the brokers' memory limit ({reason})");
            }
            tracing::debug!(mirror = self.link.name, address, reason, "a mirror's fetch failed");
            // The session keeps its id, so that the next request frees its slot at the source.
            std::mem::take(&mut self.streams).keys().for_each(|id| self.session.remove(id));
            self.session.handle_error();
            self.held.clear();
            self.apply_assignment();
            self.waiting.keys().for_each(|id| self.link.set_waiting(*id, &reason));
            self.link.reroute.notify_one();
            if began.elapsed() > MAX_BACKOFF {
                backoff.reset();
            }
            sleep(backoff.next_delay()).await;
        }
    }

    fn count_memory_waits(&self) -> u64 {
        self.link.broker.config.memory.ledger.refusals(Use::Mirrors)
    }

    async fn serve(&mut self, address: &str) -> Result<std::convert::Infallible, ClientError> {
        self.memory_waits = self.count_memory_waits();
        let mut options = self.link.config.client.clone();
        // The broker may have been resized for a batch that was too large.
        options.max_response_bytes = self.link.broker.config.memory.mirror_response_bytes();
        let mut wire = Wire::new(Connection::open(address, &options).await?);
        loop {
            if self.assignment.has_changed().unwrap_or(false) {
                self.apply_assignment();
            }
            self.memory_waits = self.count_memory_waits();
            let budget = self.link.broker.config.memory.mirror_fetch_bytes();
            wire.max_bytes = (budget / (Arc::strong_count(&self.share) - 1)).min(MAX_FETCH_BYTES) as i32;
            self.validate(&mut wire).await?;
            self.send_reports().await;
            self.release_held();
            let due = self
                .waiting
                .values()
                .min()
                .map_or(MAX_WAIT, |at| at.saturating_duration_since(Instant::now()));
            let wait = due.min(if self.held.is_empty() { MAX_WAIT } else { HELD_WAIT });
            match self.link.broker.replicas.quotas.mirrors.wait(self.link.broker.clock.now_ms()) {
                Some(pause) => sleep(pause.min(MAX_WAIT)).await,
                None if self.session.is_empty() => sleep(wait).await,
                None => self.fetch(&mut wire, wait).await?,
            }
        }
    }

    fn apply_assignment(&mut self) {
        let assignment = self.assignment.borrow_and_update().clone();
        for (id, _) in self.streams.extract_if(.., |id, _| !assignment.contains(id)) {
            self.session.remove(&id);
            self.held.remove(&id);
        }
        self.retries.retain(|id, _| assignment.contains(id));
        let now = Instant::now();
        self.waiting =
            assignment.into_iter().filter(|id| !self.streams.contains_key(id)).map(|id| (id, now)).collect();
    }

    async fn fetch(&mut self, wire: &mut Wire, wait: Duration) -> Result<(), ClientError> {
        let (mut request, sent_ms) = (self.session.request(), self.link.broker.clock.wall_ms());
        let served = request.partitions.partition_point(|(id, _)| Some(*id) <= self.served);
        request.partitions.rotate_left(served);
        let sent = Instant::now();
        let response = wire.fetch(request, wait, self.paced_bytes).await?;
        let round_trip = sent.elapsed();
        if self.session.handle_response(response.error, response.session_id).is_err() {
            self.explain_delay(&format!("a new fetch session ({})", response.error));
            sleep(SESSION_BACKOFF).await;
            return Ok(());
        }
        if response.is_throttled && response.partitions.is_empty() {
            self.explain_delay("the source's quota");
        }
        let with_records = response.partitions.iter().filter(|(_, (_, records))| !records.is_empty());
        let last = with_records.map(|(id, _)| *id).max_by_key(|id| (Some(*id) <= self.served, *id));
        self.served = last.or(self.served);
        self.confirm(wire, &response, sent_ms).await?;
        let is_throttled = response.is_throttled;
        let has_paused = self.apply(response, sent_ms).await;
        self.paced_bytes = has_paused.then(|| paced_fetch_bytes(round_trip));
        if !is_throttled && Instant::now() >= self.upkeep_at {
            self.upkeep(wire, sent_ms).await?;
        }
        Ok(())
    }

    fn explain_delay(&self, reason: &str) {
        self.streams.keys().for_each(|id| self.link.set_waiting(*id, reason));
    }

    /// Ends a partition's stream. `copy` is the state to which the objection refers.
    fn object(&mut self, copy: &LocalCopy, objection: Objection) {
        let (id, now) = (copy.mirrored.partition.id(), Instant::now());
        self.streams.remove(&id);
        self.held.remove(&id);
        self.session.remove(&id);
        let retry = self.retries.entry(id).or_default();
        self.waiting.insert(id, now + retry.backoff.next_delay());
        let since = retry.suspected_since.take().unwrap_or(now);
        let reason = match objection {
            Objection::Wait(reason) => reason,
            Objection::Suspect(failure) if now - since < Duration::from_millis(Objection::PATIENCE_MS) => {
                retry.suspected_since = Some(since);
                format!("a retry: {}", failure.message)
            }
            Objection::Suspect(failure) | Objection::Fail(failure) => {
                let follows = self.link.config.follows_truncation && failure.cause == FailureCause::Diverged;
                let (reason, truncation) = (failure.message.clone(), failure.truncate_to.filter(|_| follows));
                self.reports.push(
                    copy.report(
                        truncation.map_or(PartitionEvent::Failed(failure), PartitionEvent::Truncated),
                    ),
                );
                reason
            }
        };
        self.link.with_progress(copy, |progress| progress.waiting_for = Some(reason));
        self.link.reroute.notify_one();
    }

    /// A report that is lost arises again, because its cause remains.
    async fn send_reports(&mut self) {
        for chunk in std::mem::take(&mut self.reports).chunks(REPORTS_PER_REQUEST) {
            _ = timeout(REPORT_TIMEOUT, self.link.submit(MirrorCommand::Report(chunk.to_vec()))).await;
        }
    }
}
