//! Returns promoted topics to a source that cannot mirror them.
//!
//! The committed records after a partition's stop offset get consecutive offsets from the stop offset at the source.
//! That rule translates group offsets, detects other writers, and lets a run continue without stored progress.
//! The topics become read-only here before the source's fence is lifted, so only one cluster is ever writable.

mod partition;
mod writer;

use super::fence::set_read_only;
use super::groups::{self, Group};
use super::{Filter, MirrorState, MirrorStatus, Source, TopicOrigin, TopicStatus};
use crate::{Admin, ClientError};
use ottla_types::{Offset, TopicId, TopicPartition};
use partition::Partition;
use std::collections::BTreeMap;
use std::ops::Range;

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

/// A copy whose preconditions have been checked.
pub struct CopyBack<'a> {
    admin: &'a Admin,
    source: &'a Source,
    filter: &'a Filter,
    topics: Vec<String>,
    partitions: Vec<Partition<'a>>,
}

impl<'a> CopyBack<'a> {
    /// Checks the topics of `status` and the groups that `filter` selects, and changes nothing.
    pub async fn prepare(
        admin: &'a Admin,
        source: &'a Source,
        status: &MirrorStatus,
        filter: &'a Filter,
    ) -> Result<Self, CopyBackError> {
        let mut plan = Self { admin, source, filter, topics: Vec::new(), partitions: Vec::new() };
        let origins = admin.topic_origins().await?;
        for topic in &status.topics {
            plan.add(topic, origins.iter().find(|origin| origin.name == topic.name)).await?;
        }
        plan.idle_groups().await?;
        for partition in &plan.partitions {
            partition.resume(BTreeMap::new()).await?;
        }
        Ok(plan)
    }

    async fn add(&mut self, topic: &TopicStatus, origin: Option<&TopicOrigin>) -> Result<(), CopyBackError> {
        let name = topic.name.clone();
        let stops =
            origin.and_then(|origin| origin.stops.as_ref()).filter(|_| topic.state() == MirrorState::Stopped);
        let Some((origin, stops)) = origin.zip(stops) else { return Err(CopyBackError::NotPromoted(name)) };
        let original = self.source.admin().client().topic(&name, false).await?;
        if !origin.source_topic_id.0.is_nil() && origin.source_topic_id != TopicId(original.topic_id) {
            return Err(CopyBackError::OtherTopic(name));
        }
        let partitions = self.admin.client().partitions(&name, false).await?;
        if partitions.len() > original.partitions.len() {
            return Err(CopyBackError::MissingPartitions { topic: name, partitions: partitions.len() });
        }
        self.partitions.extend(partitions.into_iter().map(|index| Partition {
            here: self.admin,
            source: self.source.admin(),
            at: TopicPartition::new(&name, index),
            // A partition that was added after the promotion shares nothing with the source.
            stop_offset: stops.get(index as usize).map_or(0, |stop| stop.offset),
        }));
        self.topics.push(name);
        Ok(())
    }

    async fn idle_groups(&self) -> Result<Vec<Group>, CopyBackError> {
        let groups = groups::of_topics(self.admin, self.filter, &self.topics).await?;
        match groups.iter().find(|group| group.has_members) {
            Some(group) => Err(CopyBackError::ActiveGroup(group.id.clone())),
            None => Ok(groups),
        }
    }

    /// Copies the records, and returns the groups with their offsets translated for [`Source::advance_group`].
    /// `progress` receives a partition and the number of its offsets that remain.
    pub async fn run(
        self,
        mut progress: impl FnMut(&TopicPartition, i64),
    ) -> Result<(Vec<Copied>, Vec<Group>), CopyBackError> {
        set_read_only(self.admin, &self.topics, true).await?;
        let mut groups = self.idle_groups().await?;
        self.source.unfence(&self.topics).await?;
        let producer = crate::producer::init_producer_id(self.source.admin().client()).await?;
        let (mut copied, mut ends) = (Vec::new(), Vec::new());
        for partition in &self.partitions {
            let mut committed: Vec<_> =
                groups.iter_mut().filter_map(|it| it.offsets.get_mut(&partition.at)).collect();
            let mut cursor = partition.resume(committed.iter().map(|it| (it.offset, None)).collect()).await?;
            copied.push(partition.copy(&mut cursor, producer, &mut progress).await?);
            committed.iter_mut().for_each(|it| it.offset = cursor.translate(it.offset));
            ends.push(cursor.range.end);
        }
        // A leader may have accepted records before it applied the setting.
        for (partition, end) in self.partitions.iter().zip(ends) {
            if partition.stable_range(self.admin, "here").await?.end != end {
                return Err(CopyBackError::Incomplete(partition.at.clone()));
            }
        }
        Ok((copied, groups))
    }
}
