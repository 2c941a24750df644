//! Reads the lag of one consumer group or share group, as [`PartitionLag`] defines it.

use crate::amount::{Amount, Gap};
use ottla_client::activity::{GroupActivity, GroupProgress};
use ottla_client::{Admin, ApiError, ClientError, GroupDescription, Isolation, OffsetSpec, ShareOffset};
use ottla_metadata::diagnostics::{Remainder, Unread};
use ottla_types::{ErrorCode, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

pub use ottla_metadata::diagnostics::{PartitionLag, TotalLag};

/// A partition that a group reads, or in which it has an offset.
#[derive(Debug)]
pub struct PartitionProgress {
    pub at: TopicPartition,
    pub committed: Option<i64>,
    /// The high watermark, or why it is unknown.
    pub end: Result<i64, ErrorCode>,
    pub lag: PartitionLag,
    /// The client id of the member to which it is assigned.
    pub member: Option<String>,
    /// The group is running, and no longer subscribes to the topic.
    pub is_left: bool,
}

/// The partitions of a group, as far as the user may describe their topics.
#[derive(Debug)]
pub struct GroupLag {
    pub partitions: Vec<PartitionProgress>,
    /// The number of further partitions of those topics that are not known to be empty. A group without members has
    /// no subscription that tells whether it will read them.
    pub unlisted_partitions: usize,
    pub has_hidden_topics: bool,
}

impl GroupLag {
    /// The lag in the topics that exist and that the group has not left. Hidden topics make it a lower bound.
    #[must_use]
    pub fn total(&self) -> TotalLag {
        total_of(self.lags(), self.has_hidden_topics)
    }

    /// Like [`Self::total`], but the unlisted partitions make it a lower bound too. `None` without any partition.
    #[must_use]
    pub fn records(&self) -> Option<Amount> {
        let unlisted = (self.unlisted_partitions > 0).then_some(PartitionLag::Uncommitted);
        sum(self.lags().chain(unlisted).map(records_of), self.has_hidden_topics)
    }

    fn lags(&self) -> impl Iterator<Item = PartitionLag> {
        let is_read =
            |row: &&PartitionProgress| !row.is_left && row.end != Err(ErrorCode::UnknownTopicOrPartition);
        self.partitions.iter().filter(is_read).map(|row| row.lag)
    }
}

/// The partitions of a share group, as far as the user may describe their topics.
#[derive(Debug)]
pub struct QueueLag {
    pub offsets: BTreeMap<TopicPartition, Result<ShareOffset, ApiError>>,
    pub has_hidden_topics: bool,
}

impl QueueLag {
    /// Counts all unfinished records, with the age of the oldest due one. Hidden topics make both lower bounds.
    #[must_use]
    pub fn total(&self) -> TotalLag {
        total_of(self.lags(), self.has_hidden_topics)
    }

    /// `None` without any partition.
    #[must_use]
    pub fn records(&self) -> Option<Amount> {
        sum(self.lags().map(records_of), self.has_hidden_topics)
    }

    fn lags(&self) -> impl Iterator<Item = PartitionLag> {
        self.offsets.values().map(|found| match found {
            Ok(ShareOffset { lag: Some(records), due, .. }) => {
                let age_ms = due.as_ref().and_then(|due| due.oldest_age_ms);
                PartitionLag::Exact(Unread { records: *records, age_ms })
            }
            Ok(_) => PartitionLag::Uncommitted,
            Err(_) => PartitionLag::Unanswered,
        })
    }
}

/// The lag of a listed group in each of its visible topics.
pub fn by_topic(group: &GroupActivity) -> impl Iterator<Item = (&String, Amount)> {
    group.lags.iter().map(|(topic, records)| {
        let gap = group.topics_lacking_offsets.contains(topic).then_some(Gap::NoOffset);
        let unknown = Amount::Unknown(gap.unwrap_or(Gap::NotMeasured));
        (topic, records.map_or(unknown, |records| Amount::of(records, gap)))
    })
}

/// `None` if the group has no topic.
#[must_use]
pub fn of_listed(group: &GroupActivity) -> Option<Amount> {
    sum(by_topic(group).map(|(_, lag)| lag), group.has_hidden_topics)
}

fn records_of(lag: PartitionLag) -> Amount {
    match lag {
        PartitionLag::Exact(unread) => Amount::Exact(unread.records.unsigned_abs()),
        PartitionLag::AtLeast(unread) => Amount::of(unread.records.unsigned_abs(), Some(Gap::NoOffset)),
        PartitionLag::Uncommitted | PartitionLag::BeyondEnd => Amount::Unknown(Gap::NoOffset),
        PartitionLag::Unanswered => Amount::Unknown(Gap::SilentLeader),
    }
}

fn sum(visible: impl Iterator<Item = Amount>, has_hidden_topics: bool) -> Option<Amount> {
    visible.chain(has_hidden_topics.then_some(Amount::Unknown(Gap::HiddenTopics))).reduce(Amount::plus)
}

/// The hidden topics count like one partition whose offset is not known.
fn total_of(visible: impl Iterator<Item = PartitionLag>, has_hidden_topics: bool) -> TotalLag {
    TotalLag::of(visible.chain(has_hidden_topics.then_some(PartitionLag::Uncommitted)))
}

pub async fn of_queue(admin: &Admin, group: &GroupDescription) -> Result<QueueLag, ClientError> {
    let (offsets, progress) = tokio::try_join!(admin.share_group_offsets(&group.id), progress(admin, group))?;
    Ok(QueueLag { offsets, has_hidden_topics: progress.has_hidden_topics })
}

/// Lists the group's partitions. Assignments count only in the topics that are `visible`.
pub async fn of_group(
    admin: &Admin,
    group: &GroupDescription,
    visible: impl Fn(&str) -> bool,
) -> Result<GroupLag, ClientError> {
    let committed = admin.group_offsets(&group.id).await?;
    let progress = progress(admin, group).await?;
    let mut readers = BTreeMap::new();
    for member in &group.members {
        let assigned = member.assignment.iter().filter(|at| visible(&at.topic));
        readers.extend(assigned.map(|at| (at, &member.client_id)));
    }
    let mut all: BTreeSet<TopicPartition> =
        committed.keys().chain(readers.keys().copied()).cloned().collect();
    all.extend(progress.uncommitted.iter().map(|(topic, partition)| TopicPartition::new(topic, *partition)));
    let topics: BTreeSet<String> = all.iter().map(|at| at.topic.clone()).collect();
    let metadata = admin.client().refresh(Some(&Vec::from_iter(topics))).await?;
    let mut unlisted = Vec::new();
    for topic in metadata.topics.iter().filter(|_| group.members.is_empty()) {
        let Some(name) = &topic.name else { continue };
        let partitions =
            topic.partitions.iter().map(|row| TopicPartition::new(name.as_str(), row.partition_index));
        unlisted.extend(partitions.filter(|at| !all.contains(at)));
    }
    let ends = admin.offsets_of(&Vec::from_iter(all), OffsetSpec::Latest, Isolation::ReadUncommitted).await;
    let finished: BTreeMap<TopicPartition, i64> = progress
        .finished
        .iter()
        .map(|(topic, partition, end)| (TopicPartition::new(topic, *partition), *end))
        .collect();
    let rows = ends.into_iter().map(|(at, end)| {
        let committed = committed.get(&at).map(|committed| committed.offset);
        let remainder = end.ok().map(|high_watermark| {
            let is_finished = finished.get(&at).is_some_and(|searched_to| *searched_to >= high_watermark);
            Remainder { high_watermark, is_finished, time_ms: None }
        });
        PartitionProgress {
            lag: PartitionLag::of(committed, remainder, crate::time::now_ms()),
            member: readers.get(&at).map(ToString::to_string),
            is_left: progress.left_topics.contains(&at.topic),
            at,
            committed,
            end,
        }
    });
    let partitions = rows.collect();
    let unlisted_partitions = count_filled(admin, &unlisted).await;
    Ok(GroupLag { partitions, unlisted_partitions, has_hidden_topics: progress.has_hidden_topics })
}

/// Counts the partitions that are not known to be empty.
async fn count_filled(admin: &Admin, partitions: &[TopicPartition]) -> usize {
    let find = |spec| admin.offsets_of(partitions, spec, Isolation::ReadUncommitted);
    let (starts, ends) = tokio::join!(find(OffsetSpec::Earliest), find(OffsetSpec::Latest));
    ends.iter().filter(|(at, end)| end.is_err() || starts.get(*at) != Some(*end)).count()
}

/// Kafka reports no progress. The lag is then the plain subtraction in all visible topics.
async fn progress(admin: &Admin, group: &GroupDescription) -> Result<GroupProgress, ClientError> {
    Ok(admin.group_progress(&group.id).await?.unwrap_or_default())
}
