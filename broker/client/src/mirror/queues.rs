//! Finds the share groups of mirrored topics, whose state the brokers do not copy.

use super::Filter;
use super::groups::{has_members, is_share_group};
use crate::{Admin, ClientError};
use ottla_types::{Offset, TopicPartition};
use std::collections::BTreeMap;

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
        let mut start_offsets = BTreeMap::new();
        for (at, offset) in admin.share_group_offsets(&group.id).await? {
            if topics.contains(&at.topic) {
                let refused =
                    |error| ClientError::refused(format!("share group {:?} in {at}", group.id), error);
                start_offsets.extend(offset.map_err(refused)?.start_offset.map(|start| (at, start)));
            }
        }
        if !start_offsets.is_empty() {
            queues.push(Queue { has_members: has_members(&group), id: group.id, start_offsets });
        }
    }
    Ok(queues)
}

/// The ids of the share groups that have members.
pub async fn with_members(admin: &Admin) -> Result<Vec<String>, ClientError> {
    let listed = admin.list_groups().await?.into_iter();
    Ok(listed.filter(|it| is_share_group(it) && has_members(it)).map(|it| it.id).collect())
}
