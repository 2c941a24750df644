//! Finds the groups and the queues that read topics at the source, and reports those that a handover has left there.

use super::link::{Link, source_error, text};
use futures::future::join_all;
use ottla_client::mirror::{Source, SourceMetadata};
use ottla_client::{ClientError, CommittedOffset, GroupListing, GroupMember};
use ottla_mirror_core::handover::Reader;
use ottla_types::{ErrorCode, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const GROUPS_PER_REQUEST: usize = 250;
const CONCURRENT_GROUPS: usize = 64;
const INTERVAL: Duration = Duration::from_secs(2);
/// The interval grows with the groups that have members, because each takes its own requests.
const INTERVAL_PER_GROUP: Duration = Duration::from_millis(400);
const LOCAL_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_REPORTED: usize = 1_000;

pub(super) type Positions = Result<BTreeMap<TopicPartition, CommittedOffset>, ClientError>;

/// Groups whose positions one request returns.
#[derive(Debug)]
pub(super) struct Batch {
    coordinator: i32,
    pub is_queue: bool,
    ids: Vec<String>,
}

impl Batch {
    pub fn all_of<'a>(groups: impl Iterator<Item = &'a GroupListing>) -> Vec<Self> {
        let mut by_request: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for group in groups {
            by_request
                .entry((group.coordinator, group.protocol_type == "share"))
                .or_default()
                .push(group.id.clone());
        }
        let mut batches = Vec::new();
        for ((coordinator, is_queue), ids) in by_request {
            batches.extend(ids.chunks(GROUPS_PER_REQUEST).map(|ids| Self {
                coordinator,
                is_queue,
                ids: ids.to_vec(),
            }));
        }
        batches
    }

    /// The groups of each request that [`Self::read`] sends.
    pub async fn requests(&self, source: &Source) -> std::slice::Chunks<'_, String> {
        let is_one_by_one = source.reads_many_groups(self.coordinator).await == Ok(false);
        self.ids.chunks(if is_one_by_one { 1 } else { GROUPS_PER_REQUEST })
    }

    pub async fn read(&self, source: &Source) -> Vec<(String, Positions)> {
        let response = if self.is_queue {
            source.offsets_of_queues(self.coordinator, &self.ids).await
        } else {
            source.offsets_of_groups(self.coordinator, &self.ids).await
        };
        response.unwrap_or_else(|error| self.ids.iter().map(|id| (id.clone(), Err(error.clone()))).collect())
    }
}

#[derive(Debug, Default)]
pub(super) struct Readers {
    pub readers: Vec<Reader>,
    /// The first reason why a group could not be read.
    pub error: Option<String>,
    /// A coordinator was loading its groups, or had just moved.
    pub awaits_coordinator: bool,
    described: u32,
}

impl Readers {
    fn checked<T: Default>(&mut self, result: Result<T, ClientError>) -> T {
        result.unwrap_or_else(|error| {
            self.awaits_coordinator |= matches!(
                error.code(),
                Some(ErrorCode::CoordinatorLoadInProgress | ErrorCode::NotCoordinator)
            );
            self.error.get_or_insert(text(source_error(error)));
            T::default()
        })
    }
}

/// Before version 2.6, Kafka lists no states.
pub(super) fn may_have_members(group: &GroupListing) -> bool {
    group.state != "Empty"
}

/// Without an assignment, as during a rebalance, the members may read any topic in which the group has a position.
fn active_topics(group: &GroupListing, reader: &Reader, members: &[GroupMember]) -> BTreeSet<String> {
    let mut topics: BTreeSet<_> =
        members.iter().flat_map(|member| &member.assignment).map(|at| at.topic.clone()).collect();
    let has_members = !members.is_empty() || group.kind.eq_ignore_ascii_case("streams");
    if has_members && (topics.is_empty() || group.state != "Stable") {
        topics.extend(reader.positions.keys().map(|at| at.topic.clone()));
    }
    topics
}

impl Link {
    /// Like [`Self::readers`], in this cluster.
    pub async fn local_readers(&self, topics: &BTreeSet<String>) -> Readers {
        let read = async {
            let here = Source::from(self.broker.own_cluster().await.ok()?);
            let metadata = here.metadata(Some(&[])).await.ok()?;
            Some(self.readers(&here, &metadata, topics, true).await)
        };
        let found = tokio::time::timeout(LOCAL_TIMEOUT, Box::pin(read)).await.ok().flatten();
        let is_complete = found.as_ref().is_some_and(|found| found.error.is_none());
        let error = (!is_complete)
            .then(|| "some groups in this cluster were not compared with the source's".to_owned());
        Readers { error, ..found.unwrap_or_default() }
    }

    /// The selected groups that have a position or an assignment in one of `topics`.
    pub async fn readers(
        &self,
        source: &Source,
        metadata: &SourceMetadata,
        topics: &BTreeSet<String>,
        with_idle: bool,
    ) -> Readers {
        let mut found = Readers::default();
        let mut groups = Vec::new();
        for listed in source.groups(metadata.brokers.keys().copied().collect()).await {
            groups.extend(found.checked(listed));
        }
        groups
            .retain(|group| self.config.groups.selects(&group.id) && (with_idle || may_have_members(group)));
        let mut readers = BTreeMap::new();
        for batch in Batch::all_of(groups.iter()) {
            for (id, offsets) in batch.read(source).await {
                let offsets = found.checked(offsets).into_iter().filter(|(at, _)| topics.contains(&at.topic));
                let positions = offsets.map(|(at, committed)| (at, committed.offset)).collect();
                readers.insert(
                    id.clone(),
                    Reader { id, is_queue: batch.is_queue, positions, ..Reader::default() },
                );
            }
        }
        groups.retain(may_have_members);
        for some in groups.chunks(CONCURRENT_GROUPS) {
            let requests: Vec<_> =
                some.iter().map(|group| source.members(group.coordinator, &group.id)).collect();
            for (group, members) in some.iter().zip(join_all(requests).await) {
                let members = found.checked(members);
                found.described += 1;
                if let Some(reader) = readers.get_mut(&group.id) {
                    reader.active_in = &active_topics(group, reader, &members) & topics;
                }
            }
        }
        found.readers = readers
            .into_values()
            .filter(|reader| !reader.positions.is_empty() || !reader.active_in.is_empty())
            .collect();
        found
    }
}

/// Runs on the supervisor.
pub(super) async fn watch(link: Arc<Link>) {
    let mut described = 0;
    loop {
        tokio::time::sleep(INTERVAL.max(INTERVAL_PER_GROUP * described)).await;
        if link.observed.findings.lock().is_none() {
            continue;
        }
        let mut moved = BTreeSet::new();
        for (topic, copy) in link.broker.metadata.image().topics_of_mirror(&link.name) {
            if copy.record.has_ended()
                && !copy.record.is_reversed
                && copy.record.stop_reason().is_some_and(|reason| !reason.is_drill())
            {
                moved.insert(topic.name.to_string());
            }
        }
        // A source that cannot be reached has its own error, and may have been shut down.
        let mut found = Readers::default();
        if !moved.is_empty()
            && let Ok((source, metadata)) = link.open(Some(&[])).await
        {
            found = link.readers(&source, &metadata, &moved, false).await;
        }
        described = found.described;
        let active = found.readers.into_iter().filter(|reader| !reader.active_in.is_empty());
        if let Some(findings) = &mut *link.observed.findings.lock() {
            findings.groups_at_source = active.map(|reader| reader.id).take(MAX_REPORTED).collect();
            findings.groups_error = found.error;
        }
    }
}
