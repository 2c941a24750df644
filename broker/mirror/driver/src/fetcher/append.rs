//! Appends a response, after the metadata has recorded the source's new leader epochs.

use super::wire::Response;
use super::{MAX_BACKOFF, PARTITION_FETCH_BYTES, SourceFetcher, Stream};
use crate::link::Link;
use bytes::Bytes;
use ottla_controller::PartitionEvent;
use ottla_mirror_core::{Append, GapFiller, Objection, Progress};
use ottla_replication::replicas::pacing::BULK_BYTES;
use ottla_replication_core::FetchResult;
use ottla_types::mirror::MirrorState;
use ottla_types::{ErrorCode, Offset, TimestampMs, TopicIdPartition};
use std::sync::atomic::Ordering::Relaxed;
use tokio::time::Instant;

/// A follower stays in the ISR only if it reaches the end of the log now and then.
const MAX_UNREPLICATED_BYTES: usize = 8 << 20;

pub(super) fn gap_filler(link: &Link) -> GapFiller {
    GapFiller { now: link.broker.clock.wall_ms() }
}

impl SourceFetcher {
    /// Returns true if it has paused for the producers of this broker.
    pub(super) async fn apply(&mut self, response: Response, sent_ms: TimestampMs) -> bool {
        let (mut postponed, mut has_paused) = (Vec::new(), false);
        for (id, (fetched, records)) in response.partitions {
            let broker = &self.link.broker;
            if broker.replicas.pacing.is_bulk(records.len(), broker.clock.recent_ms()) {
                ottla_runtime::move_to_bulk_thread().await;
            }
            let (bytes, began) = (records.len(), Instant::now());
            if let Some(mut append) =
                self.attempt(id, |link, stream| stream.plan(link, &fetched, records, sent_ms))
            {
                append.arrival_ms = response.arrivals.get(&id).copied();
                postponed.extend(self.append_or_report(id, append).map(|append| (id, append)));
            }
            if bytes > BULK_BYTES {
                has_paused |= self.give_way(id, bytes, began).await;
            }
        }
        self.append_reported(postponed).await;
        has_paused
    }

    /// A partition that has caught up, or for whose promotion producers wait, is not slowed.
    async fn give_way(&self, id: TopicIdPartition, bytes: usize, began: Instant) -> bool {
        let is_behind =
            |it: &Stream| it.position < it.source_end && it.copy.mirrored.state() == MirrorState::Mirroring;
        let broker = &self.link.broker;
        let pause = broker.replicas.pacing.pause_after(began.elapsed(), bytes, broker.clock.now_ms());
        let Some(pause) = pause.filter(|_| self.streams.get(&id).is_some_and(is_behind)) else {
            tokio::task::yield_now().await;
            return false;
        };
        tokio::time::sleep(pause).await;
        true
    }

    /// Runs a step of a stream, and ends the stream if it objects.
    pub(super) fn attempt<R>(
        &mut self,
        id: TopicIdPartition,
        step: impl FnOnce(&Link, &mut Stream) -> Result<R, Objection>,
    ) -> Option<R> {
        let stream = self.streams.get_mut(&id)?;
        let result = step(&self.link, stream).map_err(|objection| (stream.copy.clone(), objection));
        result.map_err(|(copy, objection)| self.object(&copy, objection)).ok()
    }

    /// Returns `append` if it has to wait for a report.
    pub(super) fn append_or_report(&mut self, id: TopicIdPartition, mut append: Append) -> Option<Append> {
        let doubt = self.attempt(id, |link, stream| Ok(stream.new_doubt(link, &append)))?;
        let copy = &self.streams.get(&id)?.copy;
        if let Some(offset) = doubt {
            self.reports.push(copy.report(PartitionEvent::Doubted(offset)));
            return Some(append);
        }
        let Some(source_epochs) = append.new_epochs(&copy.mirrored.partition, copy.end) else {
            self.append(id, &append);
            return None;
        };
        let complete_ms = self.link.with_progress(copy, |progress| progress.complete_ms());
        self.reports.push(copy.report(PartitionEvent::Checkpoint { source_epochs, complete_ms }));
        Some(append)
    }

    pub(super) async fn append_reported(&mut self, postponed: Vec<(TopicIdPartition, Append)>) {
        self.send_reports().await;
        for (id, mut append) in postponed {
            let recorded = self.attempt(id, |link, stream| {
                stream.refresh()?;
                let lacks_epochs =
                    append.new_epochs(&stream.copy.mirrored.partition, stream.copy.end).is_some();
                if lacks_epochs || stream.new_doubt(link, &append).is_some() {
                    return Err(Objection::Wait("the controller of this cluster".to_owned()));
                }
                Ok(())
            });
            if recorded.is_some() {
                self.append(id, &append);
            }
        }
    }

    fn append(&mut self, id: TopicIdPartition, append: &Append) {
        if append.batches.is_empty() || self.attempt(id, |link, stream| stream.append(link, append)).is_none()
        {
            return;
        }
        self.retries.remove(&id);
        let stream = &self.streams[&id];
        if stream.unreplicated_bytes >= MAX_UNREPLICATED_BYTES {
            self.session.remove(&id);
            self.held.insert(id, Instant::now());
        } else {
            self.session.set(id, stream.fetch_at(stream.position, PARTITION_FETCH_BYTES).1);
        }
    }

    pub(super) fn release_held(&mut self) {
        for (id, since) in self.held.clone() {
            let position = self.attempt(id, |_, stream| {
                stream.refresh()?;
                if since.elapsed() > MAX_BACKOFF {
                    return Err(Objection::Wait("the replicas in this cluster".to_owned()));
                }
                let is_replicated = stream.copy.high_watermark == stream.copy.end;
                Ok(is_replicated.then(|| stream.fetch_at(stream.position, PARTITION_FETCH_BYTES).1))
            });
            if let Some(position) = position.flatten() {
                self.held.remove(&id);
                self.session.set(id, position);
            }
        }
    }
}

impl Stream {
    fn plan(
        &mut self,
        link: &Link,
        fetched: &FetchResult,
        records: Bytes,
        sent_ms: TimestampMs,
    ) -> Result<Append, Objection> {
        link.broker.replicas.quotas.mirrors.record(link.broker.clock.now_ms(), records.len() as u64);
        self.refresh()?;
        if fetched.error != ErrorCode::None {
            return Err(fetched.error.into());
        }
        if fetched.diverging.is_some() || fetched.log_start_offset > self.position {
            return Err(Objection::Wait("a comparison with the source's log".to_owned()));
        }
        self.source_start = self.source_start.max(fetched.log_start_offset);
        self.source_end = fetched.high_watermark;
        self.observe(link, sent_ms);
        Append::of_records(records, self.copy.end, self.position, self.source_end, gap_filler(link))
    }

    /// Notes that the source had the known offsets at that time.
    pub(super) fn observe(&self, link: &Link, at: TimestampMs) {
        self.replica.follow_log_start(&self.copy, self.log_start());
        link.with_progress(&self.copy, |progress| {
            progress.waiting_for = None;
            self.record_offsets(progress, at);
        });
    }

    /// A status that has the source's end also has the difference between the two starts.
    pub(super) fn record_offsets(&self, progress: &mut Progress, at: TimestampMs) {
        let ahead = self.log_start() - self.source_start;
        progress.missing_offsets = ahead.max(0).unsigned_abs();
        progress.kept_offsets = ahead.min(0).unsigned_abs();
        progress.observe(self.source_end, self.copy.high_watermark, at);
    }

    /// The offset below which the metadata must doubt the copy before this append, unless it does.
    fn new_doubt(&self, link: &Link, append: &Append) -> Option<Offset> {
        let now = link.broker.clock.wall_ms();
        link.with_progress(&self.copy, |progress| {
            if self.log_start() >= self.copy.end {
                progress.begin_empty(now);
            }
            let (gap, retention_ms) = append.first_gap.zip(self.tombstone_retention_ms())?;
            let end = append.batches.last().map_or(gap, |batch| batch.header.next_offset());
            let is_new = progress.may_miss_tombstone(retention_ms, now)
                && end > self.copy.mirrored.partition.doubted_below;
            is_new.then_some(end.max(self.source_end))
        })
    }

    fn append(&mut self, link: &Link, append: &Append) -> Result<(), Objection> {
        let after =
            self.replica.append_mirrored(&self.copy, append, link.broker.clock.now()).map_err(|error| {
                if error.code() == ErrorCode::KafkaStorageError && self.replica.is_on_full_disk() {
                    link.broker.registration.report_disk_full();
                }
                Objection::Wait(format!("the local log ({error})"))
            })?;
        let before = std::mem::replace(&mut self.copy, after);
        if before.end > 0 && self.position > before.end {
            let (offsets, count) = (before.end..self.position, self.position.abs_diff(before.end));
            tracing::warn!(mirror = link.name, partition = %self.replica, ?offsets, "the source deleted records before they were copied");
            link.observed.skipped_offsets.fetch_add(count, Relaxed);
            link.with_progress(&self.copy, |progress| progress.skipped_offsets += count);
        }
        let bytes: usize = append.batches.iter().map(|batch| batch.bytes.len()).sum();
        link.observed.copied_bytes.fetch_add(bytes as u64, Relaxed);
        if before.end >= self.backlog_end {
            self.replica.load.count_produced(bytes as u64);
        }
        self.unreplicated_bytes =
            bytes + if before.high_watermark < before.end { self.unreplicated_bytes } else { 0 };
        (self.position, self.stalls) = (self.copy.end, 0);
        self.replica.follow_log_start(&self.copy, self.log_start());
        Ok(())
    }
}
