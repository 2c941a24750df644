//! The periodic visit of all streams, including those that a session's responses omit as unchanged.

use super::append::gap_filler;
use super::validate::UNWATCHED_MS;
use super::wire::Wire;
use super::{PARTITION_FETCH_BYTES, SourceFetcher};
use ottla_client::ClientError;
use ottla_controller::PartitionEvent;
use ottla_mirror_core::Append;
use ottla_types::{ErrorCode, TimestampMs, TopicIdPartition};
use std::time::Duration;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_millis(400);
/// A stream is fetched alone after this many rounds without records, and so gets a batch of any size.
const STALLS_BEFORE_PROBE: u32 = 3;
/// A compacted log has no further batch if those fetches return none either, up to this many rounds.
const STALLS_BEFORE_GAP: u32 = 6;
const PROBES_PER_ROUND: usize = 32;
/// A slower response may have been cut short by a wait for the source's disk.
const PROMPT_RESPONSE: Duration = Duration::from_secs(2);

impl SourceFetcher {
    pub(super) async fn upkeep(&mut self, wire: &mut Wire, sent_ms: TimestampMs) -> Result<(), ClientError> {
        let (mut stalled, now) = (Vec::new(), self.link.broker.clock.wall_ms());
        for id in self.session.wanted().map(|(id, _)| *id).collect::<Vec<_>>() {
            self.attempt(id, |_, stream| stream.refresh());
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            stream.observe(&self.link, sent_ms);
            if now - stream.confirmed_ms <= UNWATCHED_MS {
                stream.confirmed_ms = sent_ms;
            }
            if stream.position >= stream.source_end {
                self.retries.remove(&id);
            } else if stream.stalls < STALLS_BEFORE_PROBE {
                stream.stalls += 1;
            } else {
                stalled.push(id);
            }
            let (stored, retention_ms) =
                (&stream.copy.mirrored.partition, stream.copy.mirrored.topic.tombstone_retention_ms);
            let due = self.link.with_progress(&stream.copy, |it| {
                it.needs_checkpoint(stored.complete_ms, retention_ms).then(|| it.complete_ms())
            });
            let checkpoint = |complete_ms| PartitionEvent::Checkpoint {
                source_epochs: stored.source_epochs.clone(),
                complete_ms,
            };
            self.reports.extend(due.map(|complete_ms| stream.copy.report(checkpoint(complete_ms))));
        }
        self.send_reports().await;
        for id in stalled.into_iter().take(PROBES_PER_ROUND) {
            let broker = &self.link.broker;
            if broker.replicas.quotas.mirrors.wait(broker.clock.now_ms()).is_none()
                && Instant::now() >= wire.throttled_until
            {
                self.fetch_alone(wire, id).await?;
            }
        }
        self.upkeep_at = Instant::now() + INTERVAL;
        Ok(())
    }

    async fn fetch_alone(&mut self, wire: &mut Wire, id: TopicIdPartition) -> Result<(), ClientError> {
        let Some(stream) = self.streams.get_mut(&id) else { return Ok(()) };
        let (sent, now, source_end) = (Instant::now(), self.link.broker.clock.wall_ms(), stream.source_end);
        let response = wire.probe(vec![stream.fetch_at(stream.position, PARTITION_FETCH_BYTES)]).await?;
        let is_empty = response.partitions.get(&id).is_some_and(|(it, records)| {
            records.is_empty()
                && (it.error, it.diverging, it.high_watermark) == (ErrorCode::None, None, source_end)
        });
        let is_compacted = stream.tombstone_retention_ms().is_some();
        let is_gap = is_empty && is_compacted && !response.is_throttled && sent.elapsed() < PROMPT_RESPONSE;
        stream.stalls = if is_gap { stream.stalls + 1 } else { 0 };
        if stream.stalls < STALLS_BEFORE_GAP {
            self.confirm(wire, &response, now).await?;
            self.apply(response, now).await;
        } else if let Some(append) = self.attempt(id, |link, it| {
            it.refresh().and_then(|()| Append::of_gap(it.copy.end, it.position, source_end, gap_filler(link)))
        }) && let Some(append) = self.append_or_report(id, append)
        {
            self.append_reported(vec![(id, append)]).await;
        }
        Ok(())
    }
}
