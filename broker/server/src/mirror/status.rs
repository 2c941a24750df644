//! Combines the metadata of a mirror with the progress that each broker has in memory.

use super::link::{Link, text};
use super::transitions::led_by;
use super::{Dependencies, Mirrors};
use crate::rpc::plane::Lane;
use futures::future::join_all;
use ottla_client::mirror::is_secret;
use ottla_core::metadata::Mirrored;
use ottla_core::metadata::record::Mirror;
use ottla_core::mirror::handover::current_step;
use ottla_protocol::ApiKey;
use ottla_types::mirror::{
    AbortedTransaction, Handover, MirrorState, MirrorStatus, PartitionStatus, TopicStatus,
};
use ottla_types::{Offset, TopicId, TopicIdPartition};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// The body of a PeerMirror request.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReportRequest {
    pub cluster_id: String,
    pub mirror: String,
    /// Asks for a copy of the positions of groups and queues at once, if the last one is older than this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_positions_age_ms: Option<u64>,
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
    /// The response to `max_positions_age_ms`. A broker of 0.4.0 is not waited for.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    lacks_positions: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    position_obstacles: Vec<(TopicId, String)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    unmirrored: Option<BTreeMap<String, usize>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    groups_at_source: Vec<String>,
}

impl Link {
    fn report_on_positions(&self, max_age_ms: u64) -> BrokerReport {
        let positions = self.observed.positions.lock();
        let lacks_positions =
            positions.began.is_none_or(|at| at.elapsed() > Duration::from_millis(max_age_ms));
        if lacks_positions {
            self.wants_positions.notify_one();
        }
        let position_obstacles = positions.obstacles.clone().into_iter().collect();
        BrokerReport { lacks_positions, position_obstacles, ..BrokerReport::default() }
    }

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
            let mut progress = known.map(|it| it.1).unwrap_or_default();
            if mirrored.partition.doubted_below > 0 && progress.waiting_for.is_none() {
                progress.waiting_for = self.observed.key_comparisons.lock().get(&id).cloned();
            }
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
            report.warnings.extend(findings.all_warnings());
            report.unmirrored.clone_from(&findings.unmirrored);
            report.groups_at_source.clone_from(&findings.groups_at_source);
        }
        report
    }
}

/// Adds the reports of the other brokers that respond in time.
async fn gather(
    broker: &Dependencies,
    mirror: &str,
    max_positions_age_ms: Option<u64>,
    mut all: BrokerReport,
) -> BrokerReport {
    let (image, peers) = (broker.metadata.image(), &broker.peers);
    let request = ReportRequest {
        cluster_id: image.cluster_id().to_owned(),
        mirror: mirror.to_owned(),
        max_positions_age_ms,
    };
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
    for report in join_all(others.into_iter().map(ask)).await {
        let report = report
            .into_iter()
            .next()
            .unwrap_or(BrokerReport { lacks_positions: true, ..BrokerReport::default() });
        all.lacks_positions |= report.lacks_positions;
        all.position_obstacles.extend(report.position_obstacles);
        all.unmirrored = all.unmirrored.or(report.unmirrored);
        all.groups_at_source.extend(report.groups_at_source);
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
    gather(&link.broker, &link.name, None, link.report()).await.led.into_iter().collect()
}

/// `None` once every broker has copied the positions in `topics` within `max_age`. Those that have not are asked to.
pub(super) async fn positions_obstacle(
    link: &Link,
    topics: &BTreeSet<TopicId>,
    max_age: Duration,
) -> Option<String> {
    let age_ms = max_age.as_millis() as u64;
    let all = gather(&link.broker, &link.name, Some(age_ms), link.report_on_positions(age_ms)).await;
    let named = all
        .position_obstacles
        .into_iter()
        .find_map(|(topic, obstacle)| topics.contains(&topic).then_some(obstacle));
    named.or(all
        .lacks_positions
        .then(|| "the positions of groups and queues, from all coordinators".to_owned()))
}

impl Mirrors {
    pub fn respond(&self, request: &ReportRequest) -> BrokerReport {
        let link = self.links.lock().get(&request.mirror).cloned();
        match (link, request.max_positions_age_ms) {
            (Some(link), Some(max_age_ms)) => link.report_on_positions(max_age_ms),
            (Some(link), None) => link.report(),
            (None, _) => BrokerReport { lacks_positions: true, ..BrokerReport::default() },
        }
    }

    pub async fn describe(&self, mirror: &Mirror) -> MirrorStatus {
        self.describe_with_unmirrored(mirror).await.0
    }

    /// Also returns the source's topics without a copy, as the supervisor last saw them.
    pub(super) async fn describe_with_unmirrored(
        &self,
        mirror: &Mirror,
    ) -> (MirrorStatus, Option<Vec<String>>) {
        let own = self.link(&mirror.name).map(|link| link.report()).unwrap_or_else(|error| {
            let message = format!(
                "its settings cannot be used; replace them with `ottla mirror update`: {}",
                text(error)
            );
            BrokerReport { source_error: Some(message), ..BrokerReport::default() }
        });
        let mut all = gather(&self.broker, &mirror.name, None, own).await;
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
                stop_reason: copy.record.stop_reason(),
                partitions: copy.mirrored().map(&mut status).collect(),
            })
            .collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        all.warnings.sort();
        all.warnings.dedup();
        let stored =
            image.mirrors().get(&mirror.name).into_iter().flat_map(|mirror| mirror.handovers.values());
        // The deletion of a topic can complete a step, which the next change of the mirror stores.
        let handovers = stored
            .map(|stored| Handover { step: current_step(stored, &image), ..Handover::clone(stored) })
            .collect();
        let status = MirrorStatus {
            name: mirror.name.clone(),
            source_cluster_id: mirror.source_cluster_id.clone(),
            config: mirror
                .config
                .iter()
                .map(|(key, value)| (key.clone(), (!holds_secret(key, value)).then(|| value.clone())))
                .collect(),
            started: mirror.started.clone(),
            is_paused: mirror.is_paused,
            source_error: all.source_error,
            warnings: all.warnings,
            copied_bytes: all.copied_bytes,
            topics,
            handovers,
            groups_at_source: all.groups_at_source,
        };
        let copied = |name: &str| {
            Some(
                image
                    .mirror_topic(image.topic_id(name)?)
                    .filter(|copy| copy.record.mirror == mirror.name)?
                    .partitions
                    .len(),
            )
        };
        let still_unmirrored = |last: BTreeMap<String, usize>| {
            last.into_iter()
                .filter_map(|(name, partitions)| (copied(&name) < Some(partitions)).then_some(name))
                .collect()
        };
        (status, all.unmirrored.map(still_unmirrored))
    }
}

/// A PEM bundle that is given as certificates may include its key.
pub fn holds_secret(key: &str, value: &str) -> bool {
    is_secret(key) || value.contains("PRIVATE KEY")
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
