//! Finds the share groups of mirrored topics, and returns their start offsets to the source.

use super::groups::{Returned, has_members, is_share_group};
use super::{Filter, Source};
use crate::{Admin, ClientError, Isolation, OffsetSpec};
use ottla_types::{Offset, TopicPartition};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Queue {
    pub id: String,
    pub has_members: bool,
    /// Limited to the requested topics.
    pub start_offsets: BTreeMap<TopicPartition, Offset>,
}

/// The selected share groups that have read one of `topics`, sorted by id.
pub async fn of_topics(admin: &Admin, filter: &Filter, topics: &[String]) -> Result<Vec<Queue>, ClientError> {
    let mut queues = Vec::new();
    for group in
        admin.list_groups().await?.into_iter().filter(|it| is_share_group(it) && filter.selects(&it.id))
    {
        let start_offsets = start_offsets(admin, &group.id, topics).await?;
        if !start_offsets.is_empty() {
            queues.push(Queue { has_members: has_members(&group), id: group.id, start_offsets });
        }
    }
    Ok(queues)
}

async fn start_offsets(
    admin: &Admin,
    group: &str,
    topics: &[String],
) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
    let (mut stored, mut starts) = (admin.share_group_offsets(group).await?, BTreeMap::new());
    let used: BTreeSet<_> = stored.keys().map(|at| at.topic.clone()).collect();
    let mut added = Vec::new();
    for topic in topics.iter().filter(|topic| used.contains(*topic)) {
        for partition in 0..admin.client().topic(topic, false).await?.partitions.len() {
            let at = TopicPartition::new(topic, partition as i32);
            let refused = |error| ClientError::refused(format!("share group {group:?} in {at}"), error);
            let Some(offset) = stored.remove(&at) else {
                added.push(at);
                continue;
            };
            let start = offset.map_err(refused)?.start_offset;
            starts.extend(start.map(|start| (at, start)));
        }
    }
    // A partition that was added to a topic in use starts at its first record.
    starts.extend(admin.offsets(&added, OffsetSpec::Earliest, Isolation::ReadUncommitted).await?);
    Ok(starts)
}

/// The ids of the share groups that have members.
pub async fn with_members(admin: &Admin) -> Result<Vec<String>, ClientError> {
    let listed = admin.list_groups().await?.into_iter();
    Ok(listed.filter(|it| is_share_group(it) && has_members(it)).map(|it| it.id).collect())
}

impl Source {
    /// Like [`Self::advance_group`]. Without a start offset, a queue would skip the jobs that were copied back.
    ///
    /// Also returns the partitions that were left alone, because the source has jobs from before the log's start `here`.
    pub async fn advance_queue(
        &self,
        here: &Admin,
        queue: &Queue,
    ) -> Result<(Returned, Vec<TopicPartition>), ClientError> {
        let partitions: Vec<_> = queue.start_offsets.keys().cloned().collect();
        let log_starts = here.offsets(&partitions, OffsetSpec::Earliest, Isolation::ReadUncommitted).await?;
        let mut with_older_jobs = Vec::new();
        let mut current = self.admin().share_group_offsets(&queue.id).await?;
        let mut returned = Returned::default();
        for (at, &start) in &queue.start_offsets {
            let refused = |error| ClientError::refused(format!("share group {:?} in {at}", queue.id), error);
            let at_source =
                current.remove(at).transpose().map_err(refused)?.and_then(|found| found.start_offset);
            match at_source.cmp(&Some(start)) {
                Ordering::Less if at_source.is_some_and(|theirs| Some(&theirs) < log_starts.get(at)) => {
                    with_older_jobs.push(at.clone());
                }
                Ordering::Less => _ = returned.advanced.insert(at.clone(), start),
                Ordering::Equal => {}
                Ordering::Greater => returned.kept.push(at.clone()),
            }
        }
        if !returned.advanced.is_empty() {
            self.admin().alter_share_group_offsets(&queue.id, &returned.advanced).await?;
        }
        Ok((returned, with_older_jobs))
    }
}
