//! Measures consumer lag in records and in time.
//!
//! The coordinator knows the committed offsets, but only a partition's leader knows its high watermark and
//! timestamps. So the coordinator reads its local replicas and queries the other leaders, [`MAX_PROBES`]
//! partitions per request. The age of a lag is that of the batch with the first unread record.
//! Transaction markers and aborted records count as lag, as in Kafka's tools, but have no age.

use crate::metadata::Metadata;
use crate::process::clock::Clock;
use crate::replicas::Replicas;
use crate::rpc::Peers;
use crate::rpc::progress::{MAX_PROBES, Probe, Progress};
use ottla_core::group::coordinator::GroupSummary;
use ottla_core::metadata::Image;
use ottla_runtime::pooled;
use ottla_types::{BrokerId, Offset, TimestampMs, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// The lag of a group on one partition, or its total over several.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lag {
    /// Unread records, including those that retention has already deleted.
    pub records: i64,
    /// The age of the first unread record, or 0 without lag.
    pub age_ms: i64,
}

fn lag(committed: Offset, progress: &Progress, now: TimestampMs) -> Lag {
    let records = progress.high_watermark.saturating_sub(committed.max(0)).max(0);
    let since = progress.time_ms.filter(|_| records > 0);
    Lag { records, age_ms: since.map_or(0, |since| now.saturating_sub(since).max(0)) }
}

/// The offsets of a group in the topics that still exist, with the names of those topics.
pub fn committed_offsets<'a>(
    image: &'a Image,
    group: &GroupSummary<'a>,
) -> impl Iterator<Item = (&'a Arc<str>, TopicIdPartition, Offset)> + use<'a> {
    let known = group
        .offsets
        .into_iter()
        .flatten()
        .filter_map(|(topic, partitions)| Some((topic, image.topic_id(topic)?, partitions)));
    known.flat_map(|(topic, topic_id, partitions)| {
        let current = partitions
            .iter()
            .filter(move |(_, known)| known.value.topic_id.is_zero() || known.value.topic_id == topic_id);
        current.map(move |(&partition, committed)| {
            (topic, TopicIdPartition { topic_id, partition }, committed.value.offset)
        })
    })
}

/// Measures lag against the local replicas and the other leaders.
#[derive(Debug, Clone)]
pub struct LagMeter {
    pub clock: Clock,
    pub metadata: Arc<Metadata>,
    pub replicas: Arc<Replicas>,
    pub peers: Arc<Peers>,
}

impl LagMeter {
    /// Measures the lag behind each committed offset. Partitions whose leader does not respond are omitted.
    pub async fn measure(
        &self,
        offsets: Vec<(TopicIdPartition, Offset)>,
    ) -> BTreeMap<(TopicIdPartition, Offset), Lag> {
        let (found, now) = (self.probe(offsets).await, self.clock.wall_ms());
        found.map(|(at, offset, progress)| ((at, offset), lag(offset, &progress, now))).collect()
    }

    /// Partitions whose leader does not respond are omitted.
    pub async fn high_watermarks(
        &self,
        partitions: BTreeSet<TopicIdPartition>,
    ) -> BTreeMap<TopicIdPartition, Offset> {
        let offsets = partitions.into_iter().map(|at| (at, Offset::MAX)).collect();
        self.probe(offsets).await.map(|(at, _, progress)| (at, progress.high_watermark)).collect()
    }

    async fn probe(
        &self,
        offsets: Vec<(TopicIdPartition, Offset)>,
    ) -> impl Iterator<Item = (TopicIdPartition, Offset, Progress)> {
        let image = self.metadata.image();
        let mut by_leader: BTreeMap<BrokerId, Vec<Probe>> = BTreeMap::new();
        for (at, committed) in offsets {
            if let Some(leader) = leader_of(&image, at) {
                let probe = Probe { topic_id: at.topic_id, partition: at.partition, offset: committed };
                by_leader.entry(leader).or_default().push(probe);
            }
        }
        let local = by_leader.remove(&self.metadata.broker_id()).unwrap_or_default();
        let requests = by_leader.into_iter().flat_map(|(leader, probes)| {
            let parts: Vec<Vec<Probe>> = probes.chunks(MAX_PROBES).map(<[Probe]>::to_vec).collect();
            parts.into_iter().map(move |part| (leader, part))
        });
        let mut in_flight = tokio::task::JoinSet::new();
        for (leader, probes) in requests {
            let peers = self.peers.clone();
            in_flight.spawn(pooled(async move {
                let response = peers.progress(leader, &probes, REQUEST_TIMEOUT).await.unwrap_or_default();
                probes.into_iter().zip(response).collect::<Vec<_>>()
            }));
        }
        let mut found: Vec<(Probe, Option<Progress>)> = probe_local(&self.replicas, local).await;
        while let Some(response) = in_flight.join_next().await {
            found.extend(response.unwrap_or_default());
        }
        let of_probe = |(probe, progress): (Probe, Option<Progress>)| {
            let at = TopicIdPartition { topic_id: probe.topic_id, partition: probe.partition };
            Some((at, probe.offset, progress?))
        };
        found.into_iter().filter_map(of_probe)
    }
}

fn leader_of(image: &Image, at: TopicIdPartition) -> Option<BrokerId> {
    image.partition(at).map(|partition| partition.leader).filter(|leader| !leader.is_none())
}

/// Probes the local replicas, which reads one batch header from disk for each partition with lag.
pub async fn probe_local(replicas: &Arc<Replicas>, probes: Vec<Probe>) -> Vec<(Probe, Option<Progress>)> {
    if probes.is_empty() {
        return Vec::new();
    }
    let replicas = replicas.clone();
    let probed = ottla_runtime::spawn_blocking(move || {
        let of_probe =
            |probe: Probe| (probe, ottla_storage::cache_only::retry(|| progress(&replicas, &probe)));
        probes.into_iter().map(of_probe).collect()
    });
    probed.await.unwrap_or_default()
}

fn progress(replicas: &Replicas, probe: &Probe) -> Option<Progress> {
    let replica = replicas.topic_by_id(probe.topic_id)?.partition(probe.partition)?;
    let state = replica.lock_unless_hung()?;
    let high_watermark = state.leader().ok()?.latest_offset().ok()?;
    let mut time_ms = None;
    if probe.offset < high_watermark {
        // The storage layer reports read errors itself.
        time_ms = state.log().ok()?.batch_time_at(probe.offset).ok()?;
    }
    Some(Progress { high_watermark, time_ms })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_has_an_age_only_while_records_are_unread() {
        let progress = Progress { high_watermark: 10, time_ms: Some(1_000) };
        assert_eq!(lag(10, &progress, 5_000), Lag { records: 0, age_ms: 0 });
        assert_eq!(lag(12, &progress, 5_000), Lag { records: 0, age_ms: 0 });
        assert_eq!(lag(7, &progress, 5_000), Lag { records: 3, age_ms: 4_000 });
        // A producer's clock may be ahead, and a record may lack a timestamp.
        assert_eq!(lag(7, &progress, 500), Lag { records: 3, age_ms: 0 });
        assert_eq!(lag(7, &Progress { time_ms: None, ..progress }, 500), Lag { records: 3, age_ms: 0 });
    }
}
