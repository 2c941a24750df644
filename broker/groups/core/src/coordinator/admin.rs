//! Admin requests that list, describe and delete groups.

use super::{Group, RequestContext, Shard};
use crate::classic::GroupDescription;
use crate::consumer;
use crate::context::CoordinatorResult;
use crate::records::{OffsetKey, Record};
use ottla_types::ErrorCode;
use std::sync::Arc;

/// The rebalance protocol of a group: classic, KIP-848 or KIP-932.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum GroupType {
    Classic,
    Consumer,
    Share,
}

impl GroupType {
    /// The name on the wire.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
        }
    }
}

/// The filters of ListGroups. Names are case-insensitive, and an empty list matches all groups.
#[derive(Debug, Clone, Default)]
pub struct ListFilter<'a> {
    /// State names (from version 4).
    pub states: Vec<&'a str>,
    /// Type names (from version 5).
    pub types: Vec<&'a str>,
}

/// One group of a ListGroups response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupListing {
    pub group_id: Arc<str>,
    /// For example `consumer` or `connect`; empty for a group that only commits offsets.
    pub protocol_type: Arc<str>,
    pub state: &'static str,
    pub group_type: GroupType,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DescribeError {
    /// There is no such group, or it follows the other protocol.
    #[error("there is no such group of this protocol")]
    NotFound,
    #[error("the group's coordinator is loading")]
    Loading,
}

impl DescribeError {
    #[must_use]
    pub const fn code(self) -> ErrorCode {
        match self {
            Self::NotFound => ErrorCode::GroupIdNotFound,
            Self::Loading => ErrorCode::CoordinatorLoadInProgress,
        }
    }
}

impl ListFilter<'_> {
    fn matches(&self, group: &GroupListing) -> bool {
        let among = |names: &[&str], name: &str| {
            names.is_empty() || names.iter().any(|requested| requested.trim().eq_ignore_ascii_case(name))
        };
        among(&self.states, group.state) && among(&self.types, group.group_type.name())
    }
}

impl Shard {
    /// Handles ListGroups. Fails while the shard is loading, because the list would be incomplete.
    pub fn list_groups(&self, filter: &ListFilter<'_>) -> Result<Vec<GroupListing>, ErrorCode> {
        self.check_active()?;
        let listed = self.groups.iter().map(|(id, group)| group.listed(id));
        Ok(listed.filter(|group| filter.matches(group)).collect())
    }

    /// Handles DescribeGroups for one group. The caller reports an unknown group as
    /// [`GroupDescription::dead`], with `GROUP_ID_NOT_FOUND` from version 6 on.
    pub fn describe_group(&self, group_id: &str) -> Result<GroupDescription, DescribeError> {
        self.check_active().map_err(|_| DescribeError::Loading)?;
        match self.groups.get(group_id) {
            Some(Group::Classic(group)) => Ok(group.describe()),
            Some(Group::Consumer(_) | Group::Share(_)) | None => Err(DescribeError::NotFound),
        }
    }

    /// Handles ConsumerGroupDescribe for one group.
    pub fn describe_consumer_group(
        &self,
        group_id: &str,
    ) -> Result<consumer::GroupDescription, DescribeError> {
        self.check_active().map_err(|_| DescribeError::Loading)?;
        match self.groups.get(group_id) {
            Some(Group::Consumer(group)) => {
                Ok(group.describe(&self.settings.broker.group_consumer_assignors))
            }
            Some(Group::Classic(_) | Group::Share(_)) | None => Err(DescribeError::NotFound),
        }
    }

    /// Handles DeleteGroups, with one error code per group in request order.
    pub fn delete_groups(
        &mut self,
        request_ctx: RequestContext<'_>,
        group_ids: &[&str],
    ) -> CoordinatorResult<Vec<ErrorCode>> {
        if let Err(error) = self.check_active() {
            return CoordinatorResult::without_records(vec![error; group_ids.len()]);
        }
        let (state, mut ctx) = self.begin(request_ctx);
        ctx.atomic = false;
        let mut results = Vec::with_capacity(group_ids.len());
        for group_id in group_ids {
            let Some((id, group)) = state.groups.get_key_value(*group_id) else {
                results.push(ErrorCode::GroupIdNotFound);
                continue;
            };
            if !group.is_empty() {
                results.push(ErrorCode::NonEmptyGroup);
                continue;
            }
            for (topic, partition) in state.offsets.all_keys(id) {
                let key = OffsetKey { group: Arc::clone(id), topic, partition };
                ctx.records.push(Record::Offset(key, None));
            }
            group.push_tombstones(&mut ctx, id);
            results.push(ErrorCode::None);
        }
        ctx.finish(results).checked(self, None)
    }
}
