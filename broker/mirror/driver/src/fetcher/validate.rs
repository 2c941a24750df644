//! Collects the evidence with which waiting partitions may stream, in a few requests for all of them.

use super::wire::{Response, Wire};
use super::{MAX_BACKOFF, PARTITION_FETCH_BYTES, SourceFetcher, Stream};
use crate::link::text;
use ottla_client::mirror::{SourceMetadata, SourceOffsets, StartPosition, list_offsets};
use ottla_client::{ClientError, Isolation, OffsetSpec};
use ottla_mirror_core::{EndProbe, Objection, check_end, check_last_batch};
use ottla_records::BatchHeader;
use ottla_records::control::RESET_PRODUCER_ID;
use ottla_types::mirror::{Failure, FailureCause};
use ottla_types::{ErrorCode, LeaderEpoch, Offset, TimestampMs, TopicPartition};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Streaming partitions get a fetch after this many have been validated.
const PARTITIONS_PER_ROUND: usize = 1_000;
const SETTINGS_TIMEOUT: Duration = Duration::from_secs(2);
/// A topic could be deleted, created and refilled between two fetches that are further apart.
pub(super) const UNWATCHED_MS: i64 = 2_000;

impl Stream {
    fn name(&self) -> TopicPartition {
        TopicPartition::new(&*self.replica.topic, self.replica.id.partition)
    }

    fn offset_in(&self, offsets: &SourceOffsets) -> Result<Offset, ErrorCode> {
        *offsets.get(&self.name()).ok_or(ErrorCode::UnknownTopicOrPartition)?
    }
}

async fn offsets(wire: &Wire, streams: &[Stream], spec: OffsetSpec) -> Result<SourceOffsets, ClientError> {
    let partitions: Vec<_> = streams.iter().map(|it| (it.name(), it.source_epoch)).collect();
    list_offsets(&wire.connection, &partitions, spec, Isolation::ReadUncommitted).await
}

fn unanswered() -> Objection {
    Objection::Wait("the source, which throttles or omits the partition".to_owned())
}

/// What a partition adds to a response beside its records, with the longest name of a topic.
const PARTITION_FRAMING_BYTES: usize = 384;

impl SourceFetcher {
    pub(super) async fn validate(&mut self, wire: &mut Wire) -> Result<(), ClientError> {
        let (mut streams, began_ms) = (self.take_due(), self.link.broker.clock.wall_ms());
        if !streams.is_empty() {
            self.identify(wire, &mut streams).await?;
        }
        if streams.is_empty() {
            return Ok(());
        }
        self.probe_ends(wire, &mut streams).await?;
        _ = timeout(SETTINGS_TIMEOUT, self.read_compaction(&mut streams)).await;
        self.compare_last_batches(wire, &mut streams).await?;
        self.find_start(wire, &mut streams).await?;
        for stream in streams {
            self.link.with_progress(&stream.copy, |progress| stream.record_offsets(progress, began_ms));
            let (id, position) = stream.fetch_at(stream.position, PARTITION_FETCH_BYTES);
            self.waiting.remove(&id);
            self.session.set(id, position);
            self.streams.insert(id, stream);
        }
        // The response to a full request has each partition, whatever the source remembers of it.
        self.session.handle_error();
        Ok(())
    }

    /// Ends the streams whose records in `response` may be those of another topic with the same name.
    pub(super) async fn confirm(
        &mut self,
        wire: &mut Wire,
        response: &Response,
        sent_ms: TimestampMs,
    ) -> Result<(), ClientError> {
        let (now, mut doubted) = (self.link.broker.clock.wall_ms(), Vec::new());
        for (id, _) in response.partitions.iter().filter(|(_, it)| !it.1.is_empty() && wire.uses_names()) {
            let Some(stream) = self.streams.get_mut(id) else { continue };
            if now - std::mem::replace(&mut stream.confirmed_ms, sent_ms) > UNWATCHED_MS {
                doubted.push(stream.clone());
            }
        }
        if !doubted.is_empty() {
            self.identify(wire, &mut doubted).await?;
            self.compare_last_batches(wire, &mut doubted).await?;
        }
        Ok(())
    }

    /// The source may have begun to compact a topic while its copy was interrupted.
    async fn read_compaction(&self, streams: &mut [Stream]) -> Option<()> {
        let behind = streams.iter().filter(|it| (1..it.source_end).contains(&it.copy.end));
        let mut names: Vec<_> = behind.map(|it| it.replica.topic.to_string()).collect();
        names.dedup();
        names.first()?;
        let (source, _) = self.link.open(Some(&[])).await.ok()?;
        let settings = source.settings(&self.link.config, &names).await.ok()?;
        for stream in streams {
            stream.tombstone_retention_ms =
                settings.get(&*stream.replica.topic).and_then(|it| it.as_ref().ok()?.tombstone_retention_ms);
        }
        Some(())
    }

    fn take_due(&mut self) -> Vec<Stream> {
        let (now, replicas) = (Instant::now(), &self.link.broker.replicas);
        let confirmed_ms = self.link.broker.clock.wall_ms();
        let due = self.waiting.iter_mut().filter(|(_, at)| **at <= now).filter_map(|(id, at)| {
            *at = now + MAX_BACKOFF;
            let replica = replicas.get(*id)?;
            let copy = replica.local_copy().filter(|it| it.mirrored.state().is_copying())?;
            let (position, source_epoch) = (copy.end, LeaderEpoch::NONE);
            Some(Stream {
                replica,
                copy,
                position,
                source_epoch,
                skipped_to: 0,
                source_start: 0,
                source_end: 0,
                backlog_end: 0,
                unreplicated_bytes: 0,
                stalls: 0,
                confirmed_ms,
                tombstone_retention_ms: None,
            })
        });
        let mut streams = due.take(PARTITIONS_PER_ROUND).collect();
        self.retain(&mut streams, |it| match it.copy.high_watermark < it.copy.end {
            true => Err(Objection::Wait("the replicas in this cluster".to_owned())),
            false => Ok(()),
        });
        streams
    }

    fn retain(
        &mut self,
        streams: &mut Vec<Stream>,
        mut check: impl FnMut(&mut Stream) -> Result<(), Objection>,
    ) {
        streams.retain_mut(|stream| {
            check(stream).map_err(|objection| self.object(&stream.copy, objection)).is_ok()
        });
    }

    /// The supervisor fails a topic that is gone, so its partitions only wait here.
    async fn identify(&mut self, wire: &mut Wire, streams: &mut Vec<Stream>) -> Result<(), ClientError> {
        let mut names: Vec<_> = streams.iter().map(|it| it.replica.topic.to_string()).collect();
        names.dedup();
        wire.until_unthrottled().await;
        let metadata = SourceMetadata::read(&wire.connection, &names).await?;
        let cluster = self.link.check_cluster(&metadata).map_err(|error| match error.code {
            ErrorCode::InconsistentClusterId => {
                Objection::Suspect(Failure::new(FailureCause::OtherCluster, text(error)))
            }
            _ => Objection::Wait(text(error)),
        });
        self.retain(streams, |Stream { replica, copy, source_epoch, .. }| {
            cluster.clone()?;
            let topic = metadata.topic(&replica.topic)?;
            if !copy.mirrored.topic.may_have_source(topic.id) {
                return Err(ErrorCode::InconsistentTopicId.into());
            }
            *source_epoch = metadata.leader(&replica.topic, replica.id.partition)?.epoch;
            wire.introduce(replica.id.topic_id, &replica.topic, topic.id);
            Ok(())
        });
        Ok(())
    }

    async fn probe_ends(&mut self, wire: &mut Wire, streams: &mut Vec<Stream>) -> Result<(), ClientError> {
        let response = wire.probe(streams.iter().map(|it| it.fetch_at(it.copy.end, 1)).collect()).await?;
        let starts = offsets(wire, streams, OffsetSpec::Earliest).await?;
        let ends = offsets(wire, streams, OffsetSpec::Latest).await?;
        self.retain(streams, |stream| {
            let (fetched, _) = response.partitions.get(&stream.replica.id).ok_or_else(unanswered)?;
            (stream.source_start, stream.source_end) = (stream.offset_in(&starts)?, stream.offset_in(&ends)?);
            stream.backlog_end = stream.source_end;
            stream.skip_to(stream.source_start);
            let probe = EndProbe {
                error: fetched.error,
                diverging: fetched.diverging,
                leader_epoch: stream.source_epoch,
                log_start_offset: stream.source_start,
                high_watermark: stream.source_end,
            };
            check_end(&stream.copy.mirrored.partition, stream.copy.end, &probe)
        });
        Ok(())
    }

    /// Only the first partition of a request is sure to get its batch, so this repeats for those that got none.
    async fn compare_last_batches(
        &mut self,
        wire: &mut Wire,
        streams: &mut Vec<Stream>,
    ) -> Result<(), ClientError> {
        let (mut open, mut verdicts) = (BTreeMap::new(), BTreeMap::new());
        let max_bytes = self.link.broker.config.memory.mirror_response_bytes();
        let framing_bytes = (streams.len() * PARTITION_FRAMING_BYTES).min(max_bytes / 4);
        for stream in streams.iter().filter(|it| it.source_start < it.copy.end) {
            match stream.replica.last_batch() {
                // Its response would end the connection, and with it the copies of the other partitions.
                Ok(Some(ours)) if ours.total_bytes() + framing_bytes >= max_bytes => {
                    let cause =
                        "memory to compare its last batch with the source; raise the brokers' memory limit";
                    verdicts.insert(stream.replica.id, Err(Objection::Wait(cause.to_owned())));
                }
                Ok(Some(ours)) if ours.record_count > 0 && ours.producer_id != RESET_PRODUCER_ID => {
                    _ = open.insert(stream.replica.id, (stream, ours))
                }
                Ok(_) => {}
                Err(ErrorCode::OffsetMovedToTieredStorage) => {
                    let cause = "the bucket to return its last batch";
                    verdicts.insert(stream.replica.id, Err(Objection::Wait(cause.to_owned())));
                }
                Err(code) => {
                    _ = verdicts
                        .insert(stream.replica.id, Err(Objection::Wait(format!("the local log ({code})"))))
                }
            }
        }
        while let Some(&first) = open.keys().next() {
            let last = open
                .values()
                .map(|(it, ours)| it.fetch_at(it.copy.end - 1, ours.total_bytes() as i32))
                .collect();
            let response = wire.probe(last).await?;
            open.retain(|id, (stream, ours)| {
                let is_compacted = stream.tombstone_retention_ms().is_some();
                let verdict =
                    match response.partitions.get(id).map(|it| (it.0.error, BatchHeader::parse(&it.1))) {
                        Some((ErrorCode::None, Ok(theirs))) => {
                            check_last_batch(ours, Some(&theirs), is_compacted)
                        }
                        Some((ErrorCode::None, _)) if *id != first => return true,
                        Some((ErrorCode::None, _)) if !response.is_throttled => {
                            check_last_batch(ours, None, is_compacted)
                        }
                        Some((ErrorCode::None, _)) | None => Err(unanswered()),
                        Some((code, _)) => Err(code.into()),
                    };
                verdicts.insert(*id, verdict);
                false
            });
        }
        self.retain(streams, |stream| verdicts.remove(&stream.replica.id).unwrap_or(Ok(())));
        Ok(())
    }

    /// Applies `ottla.mirror.start` to the partitions that have copied nothing.
    async fn find_start(&mut self, wire: &Wire, streams: &mut Vec<Stream>) -> Result<(), ClientError> {
        let started_ms =
            || Some(self.link.broker.metadata.image().mirrors().get(&self.link.name)?.record.started_ms);
        let at = match self.link.config.start {
            StartPosition::Earliest => None,
            StartPosition::Latest => started_ms(),
            StartPosition::At(at) => Some(at),
        };
        let is_new = |it: &Stream| it.copy.end == 0;
        let Some(at) = at.filter(|_| streams.iter().any(is_new)) else { return Ok(()) };
        let found = offsets(wire, streams, OffsetSpec::Timestamp(at)).await?;
        self.retain(streams, |stream| {
            if is_new(stream) {
                let offset = Some(stream.offset_in(&found)?)
                    .filter(|offset| *offset >= 0)
                    .unwrap_or(stream.source_end);
                stream.skip_to(offset);
            }
            Ok(())
        });
        Ok(())
    }
}
