//! Finds the share groups of mirrored topics, and returns their start offsets to the source.

use super::groups::{Returned, has_members, is_share_group};
use super::{Filter, Source};
use crate::{Admin, ClientError, ConfigEntry, Isolation, OffsetSpec};
use ottla_types::{Offset, TopicPartition};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

const OFFSET_RESET: &str = "share.auto.offset.reset";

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

/// Where the queue continues in each partition of `topics`, as far as that is known.
pub(super) async fn start_offsets(
    admin: &Admin,
    group: &str,
    topics: &[String],
) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
    if topics.is_empty() {
        return Ok(BTreeMap::new());
    }
    let mut stored = admin.share_group_offsets(group).await?;
    let used: BTreeSet<_> = stored.keys().map(|at| at.topic.clone()).collect();
    let mut starts = BTreeMap::new();
    let mut at_first_record = Vec::new();
    let mut unstarted = Vec::new();
    for topic in topics.iter().filter(|topic| used.contains(*topic)) {
        for partition in 0..admin.client().topic(topic, false).await?.partitions.len() {
            let at = TopicPartition::new(topic, partition as i32);
            let refused = |error| ClientError::refused(format!("share group {group:?} in {at}"), error);
            match stored.remove(&at).transpose().map_err(refused)?.map(|offset| offset.start_offset) {
                Some(Some(start)) => _ = starts.insert(at, start),
                Some(None) => unstarted.push(at),
                // The partition was added to a topic in use.
                None => at_first_record.push(at),
            }
        }
    }
    if !unstarted.is_empty() && admin.group_setting(group, OFFSET_RESET).await?.iter().any(is_earliest) {
        at_first_record.append(&mut unstarted);
    }
    starts.extend(admin.offsets(&at_first_record, OffsetSpec::Earliest, Isolation::ReadUncommitted).await?);
    Ok(starts)
}

/// True for the setting with which a queue that has no start offset begins at the first record.
pub(super) fn is_earliest(setting: &ConfigEntry) -> bool {
    setting.key == OFFSET_RESET && setting.value.as_deref() == Some("earliest")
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
        let log_starts = self.log_starts(here, &partitions).await?;
        let mut current = self.admin().share_group_offsets(&queue.id).await?;
        let mut with_older_jobs = Vec::new();
        let mut unstored = Vec::new();
        let mut returned = Returned::default();
        for (at, &start) in &queue.start_offsets {
            let refused = |error| ClientError::refused(format!("share group {:?} in {at}", queue.id), error);
            let at_source =
                current.remove(at).transpose().map_err(refused)?.and_then(|found| found.start_offset);
            let may_have_older_jobs = log_starts[at].has_older_at_source(at_source.unwrap_or(0));
            match at_source.cmp(&Some(start)) {
                Ordering::Less if may_have_older_jobs && at_source.is_none() => unstored.push((at, start)),
                Ordering::Less if may_have_older_jobs => with_older_jobs.push(at.clone()),
                Ordering::Less => _ = returned.advanced.insert(at.clone(), start),
                Ordering::Equal => {}
                Ordering::Greater => returned.kept.push(at.clone()),
            }
        }
        // A queue can have a start without a stored offset. Finding out needs the right to read the group's settings.
        let topics: BTreeSet<_> = unstored.iter().map(|(at, _)| at.topic.clone()).collect();
        let implied = start_offsets(self.admin(), &queue.id, &Vec::from_iter(topics)).await?;
        for (at, start) in unstored {
            if implied.contains_key(at) {
                with_older_jobs.push(at.clone());
            } else {
                returned.advanced.insert(at.clone(), start);
            }
        }
        if !returned.advanced.is_empty() {
            self.admin().alter_share_group_offsets(&queue.id, &returned.advanced).await?;
        }
        Ok((returned, with_older_jobs))
    }
}
