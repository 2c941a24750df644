//! Returns promoted topics to a source that cannot mirror them.
//!
//! The committed records after a partition's stop offset get consecutive offsets from the stop offset at the source.
//! That rule translates group offsets, detects other writers, and lets a run continue without stored progress.
//! The topics become read-only here before the source's fence is lifted, so only one cluster is ever writable.

mod partition;
mod writer;

use super::fence::set_read_only;
use super::groups::{self, Group};
use super::queues::{self, Queue};
use super::window::{self, LongRanges};
use super::{Filter, MirrorState, MirrorStatus, Source, TopicOrigin, TopicStatus, Unread};
use crate::{Admin, ClientError};
use futures::{StreamExt, TryStreamExt, stream};
use ottla_types::{ErrorCode, Offset, TopicId, TopicPartition};
use partition::Partition;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CopyBackError {
    #[error("topic {0} is not promoted, so the source has all its records")]
    NotPromoted(String),
    #[error("topic {0} was deleted or recreated at the source")]
    OtherTopic(String),
    #[error("topic {topic} has {partitions} partitions here; add the missing ones at the source")]
    MissingPartitions { topic: String, partitions: usize },
    #[error("group {0} has members here; stop them first")]
    ActiveGroup(String),
    #[error("{at} has an open transaction {place}; wait until it ends")]
    OpenTransaction { at: TopicPartition, place: &'static str },
    #[error(
        "the source of {at} has changed since the stop: its offset {offset} does not hold the record from this cluster"
    )]
    SourceChanged { at: TopicPartition, offset: Offset },
    #[error("{0} has further records here; stop its producers")]
    Incomplete(TopicPartition),
    #[error(transparent)]
    Client(#[from] ClientError),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Copied {
    pub at: TopicPartition,
    /// The offsets at the source that this run has written.
    pub written: Range<Offset>,
    /// The number of records that earlier runs have written.
    pub found: i64,
    /// The number of offsets after the stop that this cluster has deleted, and so cannot copy.
    pub deleted: i64,
}

#[derive(Debug)]
#[non_exhaustive]
pub struct Outcome {
    pub copied: Vec<Copied>,
    pub groups: Vec<Group>,
    pub queues: Vec<Queue>,
    /// The compacted partitions in which the source has older keys than this cluster, which may have deleted them.
    pub with_uncompared_keys: Vec<TopicPartition>,
}

/// The differences that applications would notice at the source after the copy.
#[derive(Debug)]
#[non_exhaustive]
pub struct Differences {
    pub unread: Vec<Unread>,
    /// The partitions that [`Outcome`] will have under this name.
    pub with_uncompared_keys: Vec<TopicPartition>,
}

/// A copy whose preconditions have been checked.
pub struct CopyBack<'a> {
    admin: &'a Admin,
    source: &'a Source,
    filter: &'a Filter,
    topics: Vec<String>,
    partitions: Vec<Partition<'a>>,
    /// The end of the shared records in each partition of the mirror's other topics.
    shared_ends: BTreeMap<TopicPartition, Offset>,
}

impl<'a> CopyBack<'a> {
    /// Checks the topics of `status` and the groups that `filter` selects, and changes nothing.
    pub async fn prepare(
        admin: &'a Admin,
        source: &'a Source,
        status: &MirrorStatus,
        filter: &'a Filter,
    ) -> Result<Self, CopyBackError> {
        let origins = admin.topic_origins().await?;
        let lookups = status.topics.iter().map(|topic| {
            let origin = origins.iter().find(|origin| origin.name == topic.name);
            partitions_of(admin, source, topic, origin)
        });
        let partitions = in_windows(lookups).await?.into_iter().flatten().collect();
        let topics: Vec<_> = status.topics.iter().map(|topic| topic.name.clone()).collect();
        let mirror = admin.mirror(&status.name).await?;
        // A list of all topics would also lack those that the caller may not describe.
        let names: Vec<_> = mirror.topics.iter().map(|topic| topic.name.clone()).collect();
        let at_source = source.metadata(Some(&names)).await?;
        let is_deleted =
            |name: &str| matches!(at_source.topic(name), Err(ErrorCode::UnknownTopicOrPartition));
        let mut shared_ends = mirror.shared_ends();
        shared_ends.retain(|at, end| *end > 0 && !topics.contains(&at.topic) && !is_deleted(&at.topic));
        let plan = Self { admin, source, filter, topics, partitions, shared_ends };
        plan.readers().await?;
        let long_ranges = &LongRanges::new();
        let checks = plan
            .partitions
            .iter()
            .map(|partition| async move { partition.resume(BTreeMap::new(), long_ranges).await.map(drop) });
        in_windows(checks).await?;
        Ok(plan)
    }

    async fn idle_groups(&self) -> Result<Vec<Group>, CopyBackError> {
        let groups = groups::of_topics(self.admin, self.filter, &self.topics).await?;
        match groups.iter().find(|group| group.has_members) {
            Some(group) => Err(CopyBackError::ActiveGroup(group.id.clone())),
            None => Ok(groups),
        }
    }

    /// Compares the two clusters, and changes nothing.
    pub async fn differences(&self) -> Result<Differences, CopyBackError> {
        let (mut groups, mut queues) = self.readers().await?;
        let mut unread = self.source.raise_to_log_starts(self.admin, &mut groups, &mut queues).await?;
        // The records after a stop are copied, and a topic that has already returned is read at the source.
        let stops: BTreeMap<_, _> = self.partitions.iter().map(|it| (&it.at, it.stop_offset)).collect();
        unread.retain(|records| stops.get(&records.at).is_some_and(|stop| records.offsets.start < *stop));
        let long_ranges = &LongRanges::new();
        let checks = self.partitions.iter().map(|partition| async move {
            let is_uncompared = partition.will_have_uncompared_keys(long_ranges).await?;
            Ok(is_uncompared.then(|| partition.at.clone()))
        });
        let with_uncompared_keys = in_windows(checks).await?.into_iter().flatten().collect();
        Ok(Differences { unread, with_uncompared_keys })
    }

    /// The groups and the queues of the topics. Each returns as a whole, also in the mirror's other topics.
    async fn readers(&self) -> Result<(Vec<Group>, Vec<Queue>), CopyBackError> {
        let mut groups = self.idle_groups().await?;
        let lookups = groups.iter().map(|group| async { Ok(self.admin.group_offsets(&group.id).await?) });
        let all_offsets = in_windows(lookups).await?;
        for (group, offsets) in groups.iter_mut().zip(all_offsets) {
            for (at, mut committed) in offsets {
                if let Some(&end) = self.shared_ends.get(&at) {
                    committed.offset = committed.offset.min(end);
                    group.offsets.insert(at, committed);
                }
            }
        }
        let other_topics: BTreeSet<_> = self.shared_ends.keys().map(|at| at.topic.clone()).collect();
        let other_topics = Vec::from_iter(other_topics);
        let mut queues = queues::of_topics(self.admin, self.filter, &self.topics).await?;
        for queue in &mut queues {
            for (at, start) in queues::start_offsets(self.admin, &queue.id, &other_topics).await? {
                if let Some(&end) = self.shared_ends.get(&at) {
                    queue.start_offsets.insert(at, start.min(end));
                }
            }
        }
        Ok((groups, queues))
    }

    /// Copies the records, and returns the groups with their offsets translated for [`Source::advance_group`].
    /// `progress` receives a partition and the number of its offsets that remain.
    pub async fn run(
        self,
        progress: impl FnMut(&TopicPartition, i64),
    ) -> Result<(Vec<Copied>, Vec<Group>), CopyBackError> {
        let Outcome { copied, groups, .. } = self.run_with_queues(progress).await?;
        Ok((copied, groups))
    }

    /// Like [`Self::run`], and also returns the share groups for [`Source::advance_queue`].
    pub async fn run_with_queues(
        self,
        progress: impl FnMut(&TopicPartition, i64),
    ) -> Result<Outcome, CopyBackError> {
        set_read_only(self.admin, &self.topics, true).await?;
        let (mut groups, mut queues) = self.readers().await?;
        self.source.unfence(&self.topics).await?;
        let producer = crate::producer::init_producer_id(self.source.admin().client()).await?;
        let long_ranges = &LongRanges::new();
        let progress = &Mutex::new(progress);
        let report = |at: &TopicPartition, remaining: i64| {
            progress.lock().unwrap_or_else(PoisonError::into_inner)(at, remaining);
        };
        let copies = self.partitions.iter().map(|partition| {
            let committed = groups.iter().filter_map(|group| group.offsets.get(&partition.at));
            let starts = queues.iter().filter_map(|queue| queue.start_offsets.get(&partition.at)).copied();
            let offsets: Vec<Offset> = committed.map(|committed| committed.offset).chain(starts).collect();
            async move {
                let mut cursor =
                    partition.resume(offsets.iter().map(|it| (*it, None)).collect(), long_ranges).await?;
                let copied = partition.copy(&mut cursor, producer, report).await?;
                let translated = offsets.iter().map(|it| (*it, cursor.translate(*it))).collect();
                let has_uncompared_keys = partition.has_uncompared_keys(&cursor).await?;
                Ok(Finished { copied, has_uncompared_keys, end_here: cursor.range.end, translated })
            }
        });
        let finished: Vec<Finished> = in_windows(copies).await?;
        // A leader may have accepted records before it applied the setting.
        let checks = self.partitions.iter().zip(&finished).map(async |(partition, finished)| {
            if partition.stable_range(self.admin, "here").await?.end == finished.end_here {
                Ok(())
            } else {
                Err(CopyBackError::Incomplete(partition.at.clone()))
            }
        });
        in_windows(checks).await?;
        for Finished { copied, translated, .. } in &finished {
            for committed in groups.iter_mut().filter_map(|group| group.offsets.get_mut(&copied.at)) {
                committed.offset = translated[&committed.offset];
            }
            for start in queues.iter_mut().filter_map(|queue| queue.start_offsets.get_mut(&copied.at)) {
                *start = translated[start];
            }
        }
        let uncompared = finished.iter().filter(|finished| finished.has_uncompared_keys);
        let with_uncompared_keys = uncompared.map(|finished| finished.copied.at.clone()).collect();
        let copied = finished.into_iter().map(|finished| finished.copied).collect();
        Ok(Outcome { copied, groups, queues, with_uncompared_keys })
    }
}

/// One partition whose records are at the source.
struct Finished {
    copied: Copied,
    has_uncompared_keys: bool,
    /// The end of the log here when the copy began.
    end_here: Offset,
    /// The offset at the source for each offset that a group has committed here.
    translated: BTreeMap<Offset, Offset>,
}

/// Checks that `topic` can return to the source.
async fn partitions_of<'a>(
    admin: &'a Admin,
    source: &'a Source,
    topic: &TopicStatus,
    origin: Option<&TopicOrigin>,
) -> Result<Vec<Partition<'a>>, CopyBackError> {
    let name = topic.name.clone();
    let stops =
        origin.and_then(|origin| origin.stops.as_ref()).filter(|_| topic.state() == MirrorState::Stopped);
    let Some((origin, stops)) = origin.zip(stops) else { return Err(CopyBackError::NotPromoted(name)) };
    let original = source.admin().client().topic(&name, false).await?;
    if !origin.source_topic_id.0.is_nil() && origin.source_topic_id != TopicId(original.topic_id) {
        return Err(CopyBackError::OtherTopic(name));
    }
    let indexes = admin.client().partitions(&name, false).await?;
    if indexes.len() > original.partitions.len() {
        return Err(CopyBackError::MissingPartitions { topic: name, partitions: indexes.len() });
    }
    let is_compacted = super::verify::is_compacted(source.admin(), &name).await?;
    let partitions = indexes.into_iter().map(|index| Partition {
        here: admin,
        is_compacted,
        source: source.admin(),
        at: TopicPartition::new(&name, index),
        // A partition that was added after the promotion shares nothing with the source.
        stop_offset: stops.get(index as usize).map_or(0, |stop| stop.offset),
    });
    Ok(partitions.collect())
}

/// Returns the results of `steps` in order, or the first error in that order.
async fn in_windows<T>(
    steps: impl Iterator<Item = impl Future<Output = Result<T, CopyBackError>>>,
) -> Result<Vec<T>, CopyBackError> {
    stream::iter(steps).buffered(window::WIDTH).try_collect().await
}
