//! Finds the consumer groups of mirrored topics, and returns their offsets to the source.

use super::{Filter, Source};
use crate::{Admin, ClientError, CommittedOffset, GroupListing};
use futures::{StreamExt, TryStreamExt, stream};
use ottla_types::{ErrorCode, Offset, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

const CONCURRENT_GROUPS: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group {
    pub id: String,
    pub has_members: bool,
    /// Limited to the requested topics.
    pub offsets: BTreeMap<TopicPartition, CommittedOffset>,
}

/// The partitions in which a group's offsets differed from those at the source.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Returned {
    /// The offsets that were committed at the source.
    pub advanced: BTreeMap<TopicPartition, Offset>,
    /// The source had a higher offset in these partitions, and keeps it.
    pub kept: Vec<TopicPartition>,
}

/// The selected consumer groups that have an offset or an assignment in one of `topics`, sorted by id.
pub async fn of_topics(admin: &Admin, filter: &Filter, topics: &[String]) -> Result<Vec<Group>, ClientError> {
    let topics: BTreeSet<_> = topics.iter().collect();
    let mut listed = admin.list_groups().await?;
    listed.retain(|group| !is_share_group(group) && filter.selects(&group.id));
    let reads = stream::iter(listed).map(|group| read(admin, group, &topics)).buffered(CONCURRENT_GROUPS);
    Ok(reads.try_collect::<Vec<_>>().await?.into_iter().flatten().collect())
}

pub(super) fn is_share_group(group: &GroupListing) -> bool {
    group.kind.eq_ignore_ascii_case("share")
}

pub(super) fn is_streams_group(group: &GroupListing) -> bool {
    group.kind.eq_ignore_ascii_case("streams")
}

pub(super) fn has_members(group: &GroupListing) -> bool {
    group.state != "Empty"
}

async fn read(
    admin: &Admin,
    group: GroupListing,
    topics: &BTreeSet<&String>,
) -> Result<Option<Group>, ClientError> {
    let mut offsets = admin.group_offsets(&group.id).await?;
    offsets.retain(|at, _| topics.contains(&at.topic));
    let members = match admin.describe_group(&group.id).await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Vec::new(),
        described => described?.members,
    };
    let is_assigned =
        members.iter().flat_map(|member| &member.assignment).any(|at| topics.contains(&at.topic));
    // This client cannot describe Kafka's streams groups (KIP-1071).
    let is_active_streams = is_streams_group(&group) && has_members(&group);
    let group = Group { id: group.id, has_members: is_active_streams || !members.is_empty(), offsets };
    Ok((is_assigned || !group.offsets.is_empty()).then_some(group))
}

impl Source {
    /// Commits the offsets of `group` that are higher than the source's. A lower one may be an outdated copy, so it
    /// is left out. Fails if there is something to commit and the group has members at the source.
    pub async fn advance_group(&self, group: &Group) -> Result<Returned, ClientError> {
        let current = self.admin().group_offsets(&group.id).await?;
        let at_source = |at: &TopicPartition| current.get(at).map_or(-1, |committed| committed.offset);
        let differing = group.offsets.clone().into_iter().filter(|(at, here)| here.offset != at_source(at));
        let (ahead, behind): (BTreeMap<_, _>, _) =
            differing.partition(|(at, here)| here.offset > at_source(at));
        if !ahead.is_empty() {
            self.admin().commit_with_metadata(&group.id, &ahead).await?;
        }
        Ok(Returned {
            advanced: ahead.into_iter().map(|(at, committed)| (at, committed.offset)).collect(),
            kept: behind.into_keys().collect(),
        })
    }
}
