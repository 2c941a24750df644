//! Combines the metadata of a mirror with the progress that each broker has in memory.

use super::link::Link;
use super::transitions::led_by;
use super::{Dependencies, Mirrors};
use crate::rpc::plane::Lane;
use futures::future::join_all;
use ottla_client::mirror::is_secret;
use ottla_core::metadata::Mirrored;
use ottla_core::metadata::record::Mirror;
use ottla_protocol::ApiKey;
use ottla_types::mirror::{AbortedTransaction, MirrorState, MirrorStatus, PartitionStatus, TopicStatus};
use ottla_types::{Offset, TopicIdPartition};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// The body of a PeerMirror request.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReportRequest {
    pub cluster_id: String,
    pub mirror: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerReport {
    pub(super) led: Vec<(TopicIdPartition, PartitionStatus)>,
    /// The supervisor's reading of each high watermark, with its age.
    source_ends: Vec<(TopicIdPartition, (Offset, u64))>,
    obstacles: Vec<(TopicIdPartition, String)>,
    source_error: Option<String>,
    warnings: Vec<String>,
    copied_bytes: u64,
}

impl Link {
    pub fn report(&self) -> BrokerReport {
        let (broker, now) = (&self.broker, self.broker.clock.now());
        let status = |mirrored: &Mirrored| {
            let id = mirrored.partition.id();
            let (end, since_epoch) = broker
                .replicas
                .get(id)?
                .lock_unless_hung()?
                .leader()
                .map(|it| (it.high_watermark(), it.since_epoch()))
                .ok()?;
            let known = self.observed.progress.lock().get(&id).filter(|it| it.0 == since_epoch).cloned();
            let progress = known.map(|it| it.1).unwrap_or_default();
            Some((id, PartitionStatus { state: mirrored.state(), ..progress.status(end, now.wall_ms) }))
        };
        let mut report = BrokerReport {
            led: led_by(&broker.metadata.image(), &self.name, broker.config.node_id)
                .iter()
                .filter_map(status)
                .collect(),
            copied_bytes: self.observed.copied_bytes.load(Relaxed),
            ..BrokerReport::default()
        };
        let arrivals = self.observed.arrivals.lock();
        let held = arrivals
            .held_back()
            .map(|group| format!("group {group:?} waits until its members have left the source"));
        report.warnings.extend(held.chain(arrivals.problem.clone()));
        drop(arrivals);
        if let Some(findings) = &*self.observed.findings.lock() {
            let ends = findings.ends.offsets.iter();
            report.source_ends =
                ends.map(|(id, (end, at))| (*id, (*end, now.now_ms.saturating_sub(*at)))).collect();
            report.obstacles = findings.ends.obstacles.clone().into_iter().collect();
            report.source_error.clone_from(&findings.source_error);
            report.warnings.extend(findings.warnings.iter().cloned());
        }
        report
    }
}

/// Adds the reports of the other brokers that respond in time.
async fn gather(broker: &Dependencies, mirror: &str, mut all: BrokerReport) -> BrokerReport {
    let (image, peers) = (broker.metadata.image(), &broker.peers);
    let request = ReportRequest { cluster_id: image.cluster_id().to_owned(), mirror: mirror.to_owned() };
    let others: Vec<_> = image
        .data_brokers()
        .filter(|it| !it.fenced && it.id != broker.config.node_id)
        .map(|it| it.id)
        .collect();
    let ask = |id| {
        peers.exchange::<BrokerReport>(
            (&peers.data, Lane::Mirrors),
            id,
            ApiKey::PeerMirror,
            &request,
            PEER_TIMEOUT,
        )
    };
    for report in join_all(others.into_iter().map(ask)).await.into_iter().flatten() {
        all.led.extend(report.led);
        all.source_ends.extend(report.source_ends);
        all.obstacles.extend(report.obstacles);
        all.warnings.extend(report.warnings);
        all.source_error = all.source_error.or(report.source_error);
        all.copied_bytes += report.copied_bytes;
    }
    all
}

pub(super) async fn of_leaders(link: &Link) -> BTreeMap<TopicIdPartition, PartitionStatus> {
    gather(&link.broker, &link.name, link.report()).await.led.into_iter().collect()
}

impl Mirrors {
    pub fn report(&self, mirror: &str) -> BrokerReport {
        let link = self.links.lock().get(mirror).cloned();
        link.map(|link| link.report()).unwrap_or_default()
    }

    pub async fn describe(&self, mirror: &Mirror) -> MirrorStatus {
        let mut all = gather(&self.broker, &mirror.name, self.report(&mirror.name)).await;
        let (mut led, ends) = (BTreeMap::from_iter(all.led), BTreeMap::from_iter(all.source_ends));
        let (mut obstacles, image) = (BTreeMap::from_iter(all.obstacles), self.broker.metadata.image());
        let mut status = |it: Mirrored| {
            let id = it.partition.id();
            partition_status(&it, led.remove(&id), ends.get(&id), obstacles.remove(&id))
        };
        let topics = image.topics_of_mirror(&mirror.name).into_iter();
        let mut topics: Vec<_> = topics
            .map(|(topic, copy)| TopicStatus {
                name: topic.name.to_string(),
                has_failed_over: copy.record.has_failed_over(),
                partitions: copy.mirrored().map(&mut status).collect(),
            })
            .collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        all.warnings.sort();
        all.warnings.dedup();
        MirrorStatus {
            name: mirror.name.clone(),
            source_cluster_id: mirror.source_cluster_id.clone(),
            config: mirror
                .config
                .iter()
                .map(|(key, value)| (key.clone(), is_public(key, value).then(|| value.clone())))
                .collect(),
            started: mirror.started.clone(),
            is_paused: mirror.is_paused,
            source_error: all.source_error,
            warnings: all.warnings,
            copied_bytes: all.copied_bytes,
            topics,
        }
    }
}

/// A PEM bundle that is given as certificates may include its key.
fn is_public(key: &str, value: &str) -> bool {
    !is_secret(key) && !value.contains("PRIVATE KEY")
}

fn partition_status(
    mirrored: &Mirrored,
    leader: Option<PartitionStatus>,
    source_end: Option<&(Offset, u64)>,
    obstacle: Option<String>,
) -> PartitionStatus {
    let (state, record) = (mirrored.state(), &mirrored.partition);
    let unled = leader.is_none().then(|| "a leader in this cluster".to_owned());
    let mut status = leader.unwrap_or_default();
    if let Some(&(end, age)) =
        source_end.filter(|(_, age)| status.source_age_ms.is_none_or(|known| *age <= known))
    {
        (status.source_end_offset, status.source_age_ms) = (Some(end), Some(age));
    }
    let waiting_for = match state {
        MirrorState::Mirroring => unled.or(status.waiting_for),
        MirrorState::Draining => unled.or(status.waiting_for).or(obstacle),
        MirrorState::Stopping => {
            unled.or(Some("the in-sync replicas to confirm the end of the log".to_owned()))
        }
        MirrorState::LogAlignment => unled,
        MirrorState::Paused | MirrorState::Failed | MirrorState::Stopped => None,
    };
    let aborted = record
        .aborted
        .iter()
        .map(|(&first_offset, &producer_id)| AbortedTransaction { producer_id, first_offset });
    PartitionStatus {
        partition: record.partition,
        state,
        waiting_for,
        lag_ms: status.lag_ms.filter(|_| state != MirrorState::Stopped),
        missing_offsets: if state == MirrorState::Stopped { 0 } else { status.missing_offsets },
        kept_offsets: if state == MirrorState::Stopped { 0 } else { status.kept_offsets },
        failure: record.to_failure(),
        stop_offset: record.stop_offset,
        aborted: aborted.collect(),
        ..status
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::compatibility::assert_round_trip;

    #[test]
    fn the_reports_of_released_builds_keep_their_encoding() {
        assert_round_trip::<ReportRequest>("mirror.request");
        assert_round_trip::<BrokerReport>("mirror.report");
        assert_round_trip::<Vec<MirrorState>>("mirror.states");
    }
}
