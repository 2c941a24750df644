//! The groups of a source. A caller that has listed them knows their coordinators.

use super::Source;
use crate::admin::groups;
use crate::mirror::groups::has_members;
use crate::{ClientError, CommittedOffset, GroupListing, GroupMember};
use futures::future::join_all;
use ottla_protocol::ApiKey;
use ottla_types::{ErrorCode, TopicPartition};
use std::collections::BTreeMap;

const TYPES_FROM: i16 = 5;

impl Source {
    /// Lists the groups of each broker, so that one that fails does not hide those of the others.
    pub async fn groups(&self, brokers: Vec<i32>) -> Vec<Result<Vec<GroupListing>, ClientError>> {
        join_all(brokers.into_iter().map(|broker| self.admin.groups_of(broker, &[]))).await
    }

    pub async fn coordinator(&self, group: &str) -> Result<i32, ClientError> {
        self.admin.group_coordinator_id(group).await
    }

    /// With `require_stable`, this fails with `UNSTABLE_OFFSET_COMMIT` while a transaction may change an offset.
    pub async fn group_offsets(
        &self,
        coordinator: i32,
        group: &str,
        require_stable: bool,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, ClientError> {
        groups::fetch_offsets(&self.admin.client().broker(coordinator).await?, group, require_stable).await
    }

    /// A group that does not exist has no members.
    pub async fn members(&self, coordinator: i32, group: &str) -> Result<Vec<GroupMember>, ClientError> {
        match groups::describe(&self.admin.client().broker(coordinator).await?, coordinator, group).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(Vec::new()),
            described => Ok(described?.members),
        }
    }

    /// True for a streams group (KIP-1071) with members, which [`Self::members`] does not find.
    pub async fn is_active_streams_group(&self, coordinator: i32, group: &str) -> Result<bool, ClientError> {
        let connection = self.admin.client().broker(coordinator).await?;
        if connection.version(ApiKey::ListGroups, TYPES_FROM) != Ok(TYPES_FROM) {
            return Ok(false);
        }
        let listed = self.admin.groups_of(coordinator, &["streams"]).await?;
        Ok(listed.iter().any(|it| it.id == group && has_members(it)))
    }
}
