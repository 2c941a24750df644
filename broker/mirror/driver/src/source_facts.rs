//! Reads what a handover must know about the source, with the mirror's own read-only login.

use super::admin::{invalid, within};
use super::link::{Link, source_error};
use super::reports::Freshness;
use super::topics::Survey;
use ottla_client::mirror::{MirrorConfig, Properties, SourceOffsets};
use ottla_client::{Isolation, OffsetSpec};
use ottla_metadata::Image;
use ottla_mirror_core::handover::{Opposite, Reader, SourceFacts, ahead_here};
use ottla_types::mirror::settings::RETENTION;
use ottla_types::mirror::{HandoverRequest, Intent, MirrorState, MirrorStatus, TopicStatus};
use ottla_types::{ApiError, ErrorCode, Offset, TopicIdPartition, TopicPartition, is_internal_topic};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A copy may be fenced if it reaches the source's present end within this time.
const CATCH_UP_TIME: Duration = Duration::from_secs(4);
const REWIND_TIME: Duration = Duration::from_secs(1);
const POSITIONS_TIME: Duration = Duration::from_secs(3);
/// Before a fence, the positions only have to show that a drain could end.
const RECENT_POSITIONS_MS: i64 = 30_000;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) fn unanswered(at: &TopicPartition, code: ErrorCode) -> ApiError {
    ApiError::new(ErrorCode::NetworkException, format!("the source: no offset of {at} ({code})"))
}

impl Survey {
    /// The source's topics that have a partition without a copy here, with their partition counts.
    pub fn unmirrored(&self, image: &Image) -> BTreeMap<String, usize> {
        let lacks_copy = |name: &&String| {
            let copy = image.mirror_topic_by_name(name);
            let copy = copy.filter(|copy| copy.record.source_cluster_id == self.metadata.cluster_id);
            match (copy, self.metadata.topic(name)) {
                (Some(copy), Ok(theirs)) => {
                    theirs.leaders.len() > copy.partitions.len() || !copy.record.may_have_source(theirs.id)
                }
                (copy, _) => copy.is_none(),
            }
        };
        let names = self
            .metadata
            .topics
            .keys()
            .filter(|name| !is_internal_topic(name) && !self.is_mirrored_back(name));
        let partitions = |name: &str| self.metadata.topic(name).map_or(0, |topic| topic.leaders.len());
        names.filter(lacks_copy).map(|name| (name.clone(), partitions(name))).collect()
    }

    pub async fn offsets(&self, partitions: &[TopicPartition], spec: OffsetSpec) -> SourceOffsets {
        self.source.offsets(&self.metadata, partitions, spec, Isolation::ReadUncommitted).await
    }

    async fn ends(&self, topics: &BTreeSet<String>) -> SourceOffsets {
        let mut partitions = Vec::new();
        for (name, topic) in self.topics().filter(|(name, _)| topics.contains(*name)) {
            partitions.extend((0..topic.leaders.len()).map(|index| TopicPartition::new(name, index as i32)));
        }
        self.offsets(&partitions, OffsetSpec::Latest).await
    }

    /// Fails unless the source serves every partition that it has of `topics`.
    async fn check_leaders(&self, topics: &BTreeSet<String>) -> Result<(), ApiError> {
        self.ends(topics)
            .await
            .iter()
            .try_for_each(|(at, end)| end.map(drop).map_err(|code| unanswered(at, code)))
    }

    async fn copy_starts(
        &self,
        topics: &[&TopicStatus],
    ) -> Result<BTreeMap<TopicPartition, Offset>, ApiError> {
        let mut starts = BTreeMap::new();
        for topic in topics {
            for partition in topic.partitions.iter().filter(|partition| partition.missing_offsets > 0) {
                starts.insert(
                    TopicPartition::new(&topic.name, partition.partition),
                    partition.missing_offsets as Offset,
                );
            }
        }
        let partitions: Vec<_> = starts.keys().cloned().collect();
        let theirs = self.offsets(&partitions, OffsetSpec::Earliest).await;
        for (at, start) in &mut starts {
            *start += theirs[at].map_err(|code| unanswered(at, code))?;
        }
        Ok(starts)
    }
}

impl Link {
    /// Like [`Survey::check_leaders`], and outlasts an election at the source.
    pub async fn await_leaders(&self, topics: &BTreeSet<String>, patience: Duration) -> Result<(), ApiError> {
        let names: Vec<_> = topics.iter().cloned().collect();
        let mut last_error = None;
        let attempts = async {
            while let Err(error) =
                async { self.survey(Some(&names)).await?.check_leaders(topics).await }.await
            {
                last_error = Some(error);
                sleep(POLL_INTERVAL).await;
            }
            Ok(())
        };
        let result = within(patience, attempts).await;
        result.map_err(|late| last_error.unwrap_or(late))
    }

    /// Also updates the source's ends of the stopped partitions in `status`, so that no late write is missed.
    pub async fn source_facts(
        &self,
        survey: &Survey,
        request: &HandoverRequest,
        selected: &BTreeSet<String>,
        status: &mut MirrorStatus,
    ) -> Result<SourceFacts, ApiError> {
        let mut facts = SourceFacts::default();
        for (topic, copy) in self.broker.metadata.image().topics_of_mirror(&self.name) {
            if survey.is_mirrored_back(&topic.name) {
                facts.mirrored_back.insert(topic.name.to_string());
            } else if survey.has_reversed(&topic.name, &copy.record) {
                facts.taken_over.insert(topic.name.to_string());
            }
        }
        let copies =
            status.topics.iter().filter(|topic| selected.contains(&topic.name) && topic.state().is_copying());
        let copies: BTreeSet<_> = copies.map(|topic| topic.name.clone()).collect();
        // The local positions are read first, so that a copied one is not ahead. Fenced producers do not wait for this.
        if !copies.is_empty() && request.fenced.is_empty() {
            let local = self.local_readers(&copies).await;
            facts.local_readers = local.readers;
            facts.local_readers_error = local.error;
        }
        let found = self.readers(&survey.source, &survey.metadata, selected, true).await;
        facts.readers = found.readers;
        facts.readers_error = found.error;
        facts.awaits_coordinator = found.awaits_coordinator;
        let ends = survey.ends(&(selected - &facts.mirrored_back)).await;
        update_stopped(status, &ends);
        let topics: Vec<_> = status
            .topics
            .iter()
            .filter(|topic| selected.contains(&topic.name) && !topic.is_deleted_at_source())
            .collect();
        facts.copy_starts = survey.copy_starts(&topics).await?;
        if ahead_here(&facts.local_readers, &facts.readers).is_some() {
            facts.local_readers = self.settled_readers(&copies, &facts).await;
        }
        let is_switch = request.intent == Some(Intent::Switch);
        if (request.fence_source || is_switch)
            && !topics.iter().all(|topic| request.fenced.contains(&topic.name))
        {
            facts.delay = match topics.iter().find_map(|topic| topic.delay()) {
                Some(delay) => Some(delay),
                None => self.time_catch_up(&ends).await,
            };
        }
        if is_switch {
            facts.opposite = self.opposite(survey, selected).await?;
        }
        let has_copies = topics.iter().any(|topic| topic.state() != MirrorState::Stopped);
        if is_switch || request.fence_source && has_copies {
            facts.positions_obstacle = self.await_positions(&topics).await;
        }
        Ok(facts)
    }

    /// The local readers without the positions that only look ahead: a copy of one that the source has just rewound,
    /// and that of a queue at the start of a late copy.
    async fn settled_readers(&self, topics: &BTreeSet<String>, facts: &SourceFacts) -> Vec<Reader> {
        self.positions_obstacle(&BTreeSet::new(), Freshness::within(Duration::ZERO), REWIND_TIME).await;
        let later = self.local_readers(topics).await.readers;
        let later: BTreeMap<_, _> = later.iter().map(|reader| (&reader.id, &reader.positions)).collect();
        let mut readers = facts.local_readers.clone();
        for reader in &mut readers {
            reader.positions.retain(|at, position| {
                let now = later.get(&reader.id).and_then(|positions| positions.get(at));
                now.is_none_or(|now| now >= position) && facts.copy_starts.get(at) != Some(position)
            });
        }
        readers
    }

    /// Describes a partition that does not reach `ends` soon. The age of a lag does not tell how long it will last.
    async fn time_catch_up(&self, ends: &SourceOffsets) -> Option<String> {
        let image = self.broker.metadata.image();
        let mut behind = BTreeMap::new();
        for (at, end) in ends {
            let id = image
                .topic_id(&at.topic)
                .map(|topic_id| TopicIdPartition { topic_id, partition: at.partition });
            let Some(copy) = id.and_then(|id| image.mirrored(id)).filter(|copy| !copy.topic.has_ended())
            else {
                continue;
            };
            match end {
                _ if copy.partition.doubted_below > 0 => {
                    return Some(format!("{at} awaits a comparison of its keys"));
                }
                Ok(end) => behind.insert(copy.partition.id(), (at, *end)),
                Err(code) => return Some(format!("{at} has no end offset at the source ({code})")),
            };
        }
        let deadline = Instant::now() + CATCH_UP_TIME;
        loop {
            let local = self.broker.lag.high_watermarks(behind.keys().copied().collect()).await;
            behind.retain(|id, (_, end)| local.get(id) < Some(&*end));
            let (at, _) = behind.values().next()?;
            if Instant::now() >= deadline {
                return Some(format!("{at} needs more than {CATCH_UP_TIME:?} to catch up"));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Once all topics have stopped, the positions must be later than the stop.
    async fn await_positions(&self, topics: &[&TopicStatus]) -> Option<String> {
        let image = self.broker.metadata.image();
        let copies: Vec<_> =
            topics.iter().filter_map(|topic| image.mirror_topic_by_name(&topic.name)).collect();
        let ids = copies.iter().map(|copy| copy.record.id()).collect();
        let mut age_ms = RECENT_POSITIONS_MS;
        if copies.iter().all(|copy| copy.is_writable()) {
            let stopped_ms = copies.iter().map(|copy| copy.record.stopped_ms).max()?;
            age_ms = (self.broker.clock.wall_ms() - stopped_ms).clamp(0, age_ms);
        }
        let freshness = Freshness::within(Duration::from_millis(age_ms.unsigned_abs()));
        self.positions_obstacle(&ids, freshness, POSITIONS_TIME).await
    }

    async fn opposite(&self, survey: &Survey, selected: &BTreeSet<String>) -> Result<Opposite, ApiError> {
        if !survey.source.has_mirrors().await.map_err(source_error)? {
            return Ok(Opposite::Unsupported);
        }
        let mut mirrors = survey.source.admin().mirrors().await.map_err(source_error)?;
        mirrors.retain(|mirror| mirror.source_cluster_id == self.broker.metadata.image().cluster_id());
        let Some(mirror) = mirrors.iter().find(|mirror| mirror.name == self.name).or(mirrors.first()) else {
            return Ok(Opposite::Missing);
        };
        let filters =
            mirror.config.iter().filter(|(key, _)| key.starts_with("topic") || *key == "bootstrap.servers");
        let filters =
            Properties(filters.filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect());
        let config = MirrorConfig::parse(&filters).map_err(invalid)?;
        let is_copied_only_there =
            |key: &&str| self.config.excluded_settings.matches(key) && !config.excluded_settings.matches(key);
        Ok(Opposite::Found {
            name: mirror.name.clone(),
            is_paused: mirror.is_paused,
            unselected: selected.iter().filter(|topic| !config.selects_topic(topic)).cloned().collect(),
            copied_retention: RETENTION.into_iter().filter(is_copied_only_there).collect(),
        })
    }
}

/// An end that could not be read keeps its last value.
fn update_stopped(status: &mut MirrorStatus, ends: &SourceOffsets) {
    for topic in &mut status.topics {
        for partition in topic.partitions.iter_mut().filter(|partition| partition.stop_offset.is_some()) {
            if let Some(Ok(end)) = ends.get(&TopicPartition::new(&topic.name, partition.partition)) {
                partition.source_end_offset = Some(*end);
            }
        }
    }
}
