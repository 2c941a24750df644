//! Gathers the facts from which [`PartitionLag`] derives consumer lag.
//!
//! The coordinator knows the committed offsets, but only a partition's leader knows its high watermark and
//! timestamps. So the coordinator reads its local replicas and queries the other leaders, [`MAX_PROBES`]
//! partitions per request.

use super::positions::Position;
use futures::{StreamExt, stream};
use ottla_metadata::Image;
use ottla_metadata::diagnostics::{PartitionLag, Remainder};
use ottla_node::metadata::Metadata;
use ottla_node::process::clock::Clock;
use ottla_node::rpc::Peers;
use ottla_node::rpc::progress::{MAX_PROBES, Probe, Progress};
use ottla_replication::replicas::remote::{RemoteRange, TimeQuery};
use ottla_replication::replicas::{Partition, Replicas};
use ottla_runtime::pooled;
use ottla_storage::FirstUnread;
use ottla_types::{BrokerId, Offset, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Bounds the search for a record behind markers and aborted batches, to about 65,000 batches. The replica is
/// unlocked between the steps.
const MAX_SEARCH_STEPS: usize = 96;
const BUCKET_LOOKUPS: usize = 16;
/// After this time, the age of a lag that begins in the bucket stays unknown for this measurement.
const BUCKET_TIMEOUT: Duration = Duration::from_millis(500);
/// The offset of a probe for a group without a position.
pub(super) const NO_OFFSET: Offset = -1;

/// Measures lag against the local replicas and the other leaders.
#[derive(Debug, Clone)]
pub struct LagMeter {
    pub clock: Clock,
    pub metadata: Arc<Metadata>,
    pub replicas: Arc<Replicas>,
    pub peers: Arc<Peers>,
}

impl LagMeter {
    /// The lag at each position with the high watermark that it refers to, in the same order.
    pub async fn measure(&self, positions: &[Position]) -> Vec<(PartitionLag, Option<Offset>)> {
        let probe = |position: &Position| (position.at, position.committed.unwrap_or(NO_OFFSET));
        let remainders = self.remainders(positions.iter().map(probe).collect()).await;
        let now = self.clock.wall_ms();
        let measured = positions.iter().map(|position| {
            let remainder = remainders.get(&probe(position)).map(|(remainder, _)| *remainder);
            (
                PartitionLag::of(position.committed, remainder, now),
                remainder.map(|found| found.high_watermark),
            )
        });
        measured.collect()
    }

    /// The remainder behind each offset, with the log start offset if that has passed it. Partitions whose leader
    /// does not respond are omitted.
    pub(super) async fn remainders(
        &self,
        offsets: BTreeSet<(TopicIdPartition, Offset)>,
    ) -> BTreeMap<(TopicIdPartition, Offset), (Remainder, Option<Offset>)> {
        let found = self.probe(Vec::from_iter(offsets)).await;
        let remainders =
            found.map(|(at, offset, Progress { high_watermark, time_ms, is_finished, deleted_until })| {
                ((at, offset), (Remainder { high_watermark, is_finished, time_ms }, deleted_until))
            });
        remainders.collect()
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

/// Probes the local replicas, which reads batch headers from disk for each partition with lag.
pub async fn probe_local(replicas: &Arc<Replicas>, probes: Vec<Probe>) -> Vec<(Probe, Option<Progress>)> {
    if probes.is_empty() {
        return Vec::new();
    }
    let replicas = replicas.clone();
    let probed = ottla_runtime::spawn_blocking(move || {
        let mut remote = Vec::new();
        let mut probed = Vec::new();
        for probe in probes {
            let mut range = None;
            let found = ottla_storage::cache_only::retry(|| progress(&replicas, &probe, &mut range));
            remote.extend(range.map(|range| (probed.len(), range)));
            probed.push((probe, found));
        }
        (probed, remote)
    });
    let (mut probed, remote) = probed.await.unwrap_or_default();
    if remote.is_empty() {
        return probed;
    }
    let look_up = |(index, (replica, range)): (usize, RemoteUnread)| async move {
        (index, replica.find_remote(range, TimeQuery::AtStart).await)
    };
    let mut times = stream::iter(remote)
        .map(look_up)
        .buffer_unordered(BUCKET_LOOKUPS)
        .take_until(tokio::time::sleep(BUCKET_TIMEOUT))
        .boxed();
    while let Some((index, time)) = times.next().await {
        if let (Some(progress), Ok(Some(found))) = (&mut probed[index].1, time) {
            progress.time_ms = Some(found.timestamp);
        }
    }
    probed
}

/// The unread records of a group that only the bucket has.
type RemoteUnread = (Arc<Partition>, RemoteRange);

fn progress(replicas: &Replicas, probe: &Probe, remote: &mut Option<RemoteUnread>) -> Option<Progress> {
    let replica = replicas.topic_by_id(probe.topic_id)?.partition(probe.partition)?;
    let high_watermark = replica.lock_unless_hung()?.leader().ok()?.latest_offset().ok()?;
    let mut progress = Progress {
        high_watermark,
        time_ms: None,
        is_finished: probe.offset >= high_watermark,
        deleted_until: None,
    };
    if progress.is_finished {
        return Some(progress);
    }
    let mut offset = probe.offset;
    for _ in 0..MAX_SEARCH_STEPS {
        let state = replica.lock_unless_hung()?;
        let mut log = state.log().ok()?;
        let is_deleted = probe.offset != NO_OFFSET && probe.offset < log.log_start_offset();
        progress.deleted_until = is_deleted.then(|| log.log_start_offset());
        if let Some(range) = state.remote_range(&log, offset) {
            *remote = Some((replica.clone(), range));
            break;
        }
        // The storage layer reports read errors itself.
        match log.first_unread(offset..high_watermark).ok()? {
            FirstUnread::StoppedAt(next_offset) => offset = next_offset,
            FirstUnread::Found(time_ms) => {
                progress.time_ms = Some(time_ms);
                break;
            }
            FirstUnread::Nothing => {
                // Records that were deleted before the group got there remain lag.
                progress.is_finished = !is_deleted;
                break;
            }
        }
    }
    Some(progress)
}
