//! Exchanges what each broker knows about a mirror only in its memory.

use super::link::Link;
use super::transitions::led_by;
use super::{Dependencies, Mirrors};
use futures::future::join_all;
use ottla_metadata::Mirrored;
use ottla_node::rpc::plane::Lane;
use ottla_protocol::ApiKey;
use ottla_types::mirror::PartitionStatus;
use ottla_types::{BrokerId, Offset, TopicId, TopicIdPartition};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// The body of a PeerMirror request.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReportRequest {
    pub cluster_id: String,
    pub mirror: String,
    /// Without one, the response has the progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    question: Option<Question>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Question {
    /// The progress, and the source's topics without a copy.
    Unmirrored,
    /// Whether the positions of groups and queues were copied so recently, and with such recent metadata. If not, the
    /// broker copies them at once.
    Positions { max_age_ms: u64, min_metadata_offset: u64 },
    /// The defaults of these topic settings, which the broker's own file can set.
    Defaults(BTreeSet<String>),
    /// How far the broker's replicas of these partitions are compacted.
    Compaction(Vec<TopicIdPartition>),
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerReport {
    pub(super) led: Vec<(TopicIdPartition, PartitionStatus)>,
    /// The supervisor's reading of each high watermark, with its age.
    pub(super) source_ends: Vec<(TopicIdPartition, (Offset, u64))>,
    pub(super) obstacles: Vec<(TopicIdPartition, String)>,
    pub(super) source_error: Option<String>,
    pub(super) warnings: Vec<String>,
    pub(super) copied_bytes: u64,
    /// The response to [`Question::Positions`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) lacks_positions: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) position_obstacles: Vec<(TopicId, String)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) unmirrored: Option<BTreeMap<String, usize>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) groups_at_source: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) split_groups: Vec<String>,
    /// One entry for each broker that has answered [`Question::Defaults`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) defaults: Vec<BTreeMap<String, String>>,
    /// One entry for each replica that has answered [`Question::Compaction`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) compacted_ends: Vec<(TopicIdPartition, BrokerId, Offset)>,
}

impl Dependencies {
    pub(super) fn report_on_compaction(&self, partitions: &[TopicIdPartition]) -> BrokerReport {
        let end_of = |id: &TopicIdPartition| {
            Some((*id, self.config.node_id, self.replicas.get(*id)?.compacted_end()?))
        };
        BrokerReport {
            compacted_ends: partitions.iter().filter_map(end_of).collect(),
            ..BrokerReport::default()
        }
    }

    fn report_on_defaults(&self, keys: &BTreeSet<String>) -> BrokerReport {
        let image = self.metadata.image();
        let default = |key: &str| image.topic_default(key, self.config.node_id, &self.config.static_settings);
        let defaults = keys.iter().filter_map(|key| Some((key.clone(), default(key)?))).collect();
        BrokerReport { defaults: vec![defaults], ..BrokerReport::default() }
    }
}

impl Link {
    pub fn answer(&self, question: Option<&Question>) -> BrokerReport {
        match question {
            None => self.report(),
            Some(Question::Unmirrored) => {
                let unmirrored =
                    self.observed.findings.lock().as_ref().and_then(|found| found.unmirrored.clone());
                BrokerReport { unmirrored, ..self.report() }
            }
            Some(&Question::Positions { max_age_ms, min_metadata_offset }) => {
                self.report_on_positions(Duration::from_millis(max_age_ms), min_metadata_offset)
            }
            Some(Question::Defaults(keys)) => self.broker.report_on_defaults(keys),
            Some(Question::Compaction(partitions)) => self.broker.report_on_compaction(partitions),
        }
    }

    pub async fn ask_all(&self, question: Option<Question>) -> BrokerReport {
        let own = self.answer(question.as_ref());
        gather(&self.broker, &self.name, question, own).await
    }

    fn report_on_positions(&self, max_age: Duration, min_metadata_offset: u64) -> BrokerReport {
        let positions = self.observed.positions.lock();
        let lacks_positions = positions.began.is_none_or(|at| at.elapsed() > max_age)
            || positions.metadata_offset < min_metadata_offset;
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
            split_groups: self.observed.last_round.lock().split_groups.clone(),
            ..BrokerReport::default()
        };
        for group in self.observed.gate.lock().held_back(now.now_ms) {
            report.warnings.push(format!("group {group:?} waits until its members have left the source"));
        }
        report.warnings.extend(self.observed.last_round.lock().problem.clone());
        if let Some(findings) = &*self.observed.findings.lock() {
            let ends = findings.ends.offsets.iter();
            report.source_ends =
                ends.map(|(id, (end, at))| (*id, (*end, now.now_ms.saturating_sub(*at)))).collect();
            report.obstacles = findings.ends.obstacles.clone().into_iter().collect();
            report.source_error.clone_from(&findings.source_error);
            report.warnings.extend(findings.all_warnings());
            report.groups_at_source.clone_from(&findings.groups_at_source);
        }
        report
    }
}

/// Adds the reports of the other brokers that respond in time.
pub(super) async fn gather(
    broker: &Dependencies,
    mirror: &str,
    question: Option<Question>,
    mut all: BrokerReport,
) -> BrokerReport {
    let (image, peers) = (broker.metadata.image(), &broker.peers);
    let request =
        ReportRequest { cluster_id: image.cluster_id().to_owned(), mirror: mirror.to_owned(), question };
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
        all.split_groups.extend(report.split_groups);
        all.defaults.extend(report.defaults);
        all.compacted_ends.extend(report.compacted_ends);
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
    link.ask_all(None).await.led.into_iter().collect()
}

/// The earliest copy of positions that a step of a handover accepts.
#[derive(Debug, Clone, Copy)]
pub(super) struct Freshness {
    since: Instant,
    /// The copy may have begun this much before `since`.
    allowance: Duration,
    metadata_offset: u64,
}

impl Freshness {
    /// A broker with older metadata may not know yet that the source's positions apply to a partition.
    pub fn from_now(link: &Link) -> Self {
        Self { metadata_offset: link.broker.metadata.image().offset(), ..Self::within(Duration::ZERO) }
    }

    pub fn within(allowance: Duration) -> Self {
        Self { since: Instant::now(), allowance, metadata_offset: 0 }
    }
}

impl Link {
    /// `None` once every broker has copied the positions in `topics`. Waits for up to `patience`.
    pub async fn positions_obstacle(
        &self,
        topics: &BTreeSet<TopicId>,
        freshness: Freshness,
        patience: Duration,
    ) -> Option<String> {
        let deadline = Instant::now() + patience;
        loop {
            let question = Question::Positions {
                max_age_ms: (freshness.allowance + freshness.since.elapsed()).as_millis() as u64,
                min_metadata_offset: freshness.metadata_offset,
            };
            let all = self.ask_all(Some(question)).await;
            let obstacle = match all.position_obstacles.into_iter().find(|(topic, _)| topics.contains(topic))
            {
                Some((_, obstacle)) => obstacle,
                None if all.lacks_positions => {
                    "the positions of groups and queues, from all coordinators".to_owned()
                }
                None => return None,
            };
            if Instant::now() >= deadline {
                return Some(obstacle);
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl Mirrors {
    pub fn respond(&self, request: &ReportRequest) -> BrokerReport {
        let link = self.links.lock().get(&request.mirror).cloned();
        match (link, request.question.as_ref()) {
            (Some(link), question) => link.answer(question),
            (None, Some(Question::Defaults(keys))) => self.broker.report_on_defaults(keys),
            (None, Some(Question::Compaction(partitions))) => self.broker.report_on_compaction(partitions),
            (None, _) => BrokerReport { lacks_positions: true, ..BrokerReport::default() },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_node::rpc::stored_messages::assert_round_trip;
    use ottla_types::mirror::MirrorState;

    #[test]
    fn the_reports_of_released_builds_keep_their_encoding() {
        assert_round_trip::<ReportRequest>("mirror.request");
        assert_round_trip::<BrokerReport>("mirror.report");
        assert_round_trip::<Vec<MirrorState>>("mirror.states");
    }
}
