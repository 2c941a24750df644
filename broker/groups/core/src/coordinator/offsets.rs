//! Validates offset requests against their group and passes them to the `offsets` module.

use super::{Group, RequestContext, Shard};
use crate::Topics;
use crate::context::{Completion, CoordinatorResult};
use crate::offsets::{self, CommitReply, CommitRequest, Committed, DeleteRequest, FetchGroup, FetchedTopic};
use crate::records::{OffsetKey, Record};
use crate::timers::{Key, Payload};
use ottla_types::{ErrorCode, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Shard {
    /// Handles OffsetCommit and TxnOffsetCommit. The driver appends the latter's records as a transactional
    /// batch.
    ///
    /// # Errors
    /// The whole request fails if the group rejects the committer.
    pub fn commit_offsets(
        &mut self,
        request_ctx: RequestContext<'_>,
        request: &CommitRequest<'_>,
    ) -> Result<CoordinatorResult<CommitReply>, ErrorCode> {
        self.check_active()?;
        self.reserve_commit(request)?;
        let (state, mut ctx) = self.begin(request_ctx);
        let id = match state.groups.get_key_value(request.group_id) {
            Some((id, Group::Classic(group))) => {
                group.validate_commit(&request.from)?;
                if !request.from.transactional {
                    group.committed(&mut ctx, request.from.member_id);
                }
                Arc::clone(id)
            }
            Some((id, Group::Consumer(group))) => {
                group.validate_commit(&request.from, &request.topics, ctx.topics)?;
                Arc::clone(id)
            }
            Some((_, Group::Share(_))) => return Err(ErrorCode::GroupIdNotFound),
            // Replaying the offset record creates the group.
            None if request.from.generation_id_or_member_epoch < 0 => Arc::from(request.group_id),
            None if request.from.knows_member_epochs && !request.from.transactional => {
                return Err(ErrorCode::GroupIdNotFound);
            }
            None => return Err(ErrorCode::IllegalGeneration),
        };
        let reply = offsets::commit(&mut ctx, state.offsets, &id, request);
        Ok(ctx.finish(reply).checked(self, Some(request.group_id)))
    }

    /// Handles OffsetFetch for one group.
    ///
    /// # Errors
    /// `UNKNOWN_MEMBER_ID` or `STALE_MEMBER_EPOCH` if a consumer group does not recognize the member or its
    /// epoch.
    pub fn fetch_offsets(
        &self,
        topics: &dyn Topics,
        request: &FetchGroup<'_>,
    ) -> Result<Vec<FetchedTopic>, ErrorCode> {
        self.check_active()?;
        if let Some(group) = self.groups.get(request.group_id) {
            group.validate_offset_fetch(request)?;
        }
        Ok(offsets::fetch(&self.offsets, topics, request))
    }

    /// Handles an OffsetDelete request.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, or `NON_EMPTY_GROUP` for an active group whose subscriptions cannot be parsed.
    pub fn delete_offsets(
        &mut self,
        request_ctx: RequestContext<'_>,
        request: &DeleteRequest<'_>,
    ) -> Result<CoordinatorResult<CommitReply>, ErrorCode> {
        self.validate_group_id(request.group_id)?;
        let (state, mut ctx) = self.begin(request_ctx);
        let group = state.groups.get(request.group_id).ok_or(ErrorCode::GroupIdNotFound)?;
        group.validate_offset_delete()?;
        let reply = offsets::delete(&mut ctx, state.offsets, request, |topic| group.is_subscribed_to(topic));
        Ok(ctx.finish(reply).checked(self, Some(request.group_id)))
    }

    /// Deletes the offsets of deleted topics and replies with their number. A loading shard does nothing,
    /// because [`Shard::loaded`] detects such offsets.
    pub fn topics_deleted(
        &mut self,
        request_ctx: RequestContext<'_>,
        deleted: &BTreeMap<&str, TopicId>,
    ) -> CoordinatorResult<usize> {
        if !self.active {
            return CoordinatorResult::without_records(0);
        }
        let (state, mut ctx) = self.begin(request_ctx);
        ctx.atomic = false;
        for group in state.offsets.groups_with_topics(deleted) {
            for (topic, partition) in state.offsets.all_keys(&group) {
                let Some(&id) = deleted.get(&*topic) else { continue };
                // Keep the offsets of a topic that was recreated under the same name.
                let is_deleted =
                    |known: &Committed| known.value.topic_id.is_zero() || known.value.topic_id == id;
                if state.offsets.versions(&group, &topic, partition).all(is_deleted) {
                    let key = OffsetKey { group: Arc::clone(&group), topic, partition };
                    ctx.records.push(Record::Offset(key, None));
                }
            }
        }
        let count = ctx.records.len();
        if count > 0 {
            ctx.on_stored(Completion::Retry(Key::OffsetExpiry, Payload::None));
        }
        ctx.finish(count).checked(self, None)
    }
}
