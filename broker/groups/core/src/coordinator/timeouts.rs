//! Handles expired timers one at a time, because each may depend on the records of the previous one.

use super::abandoned::is_removable;
use super::{Group, RequestContext, Shard, share};
use crate::context::{Completion, CoordinatorResult, HandlerContext};
use crate::offsets::{GroupExpiry, expired};
use crate::timers::{Key, Payload};
use ottla_metadata::diagnostics::GroupEventKind;
use std::ops::Bound;
use std::sync::Arc;

/// The backoff before retrying a timeout whose records could not be appended.
const RETRY_MS: i32 = 500;
/// Limits the offset tombstones in one result.
const MAX_TOMBSTONES: usize = 1_000;
/// Limits the groups that one call scans for expired offsets.
const MAX_GROUPS_SCANNED: usize = 1_000;

/// Reschedules a timeout after a failed append, unless a heartbeat has set a new timer in the meantime.
pub(super) fn retry(ctx: &mut HandlerContext<'_>, key: Key, payload: Payload) {
    if key == Key::OffsetExpiry || !ctx.timers.contains(&key) {
        ctx.set_timer(key, RETRY_MS, payload);
    }
}

impl Shard {
    /// The monotonic time in milliseconds at which [`Shard::handle_timeout`] must be called next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<u64> {
        self.timers.next_ms()
    }

    /// Handles at most one expired timer.
    pub fn handle_timeout(&mut self, request_ctx: RequestContext<'_>) -> CoordinatorResult<()> {
        let Some((key, payload)) = self.timers.pop_due(request_ctx.at.now_ms) else {
            return CoordinatorResult::without_records(());
        };
        self.memory.is_estimate = true;
        if key == Key::OffsetExpiry {
            return self.expire_offsets(request_ctx).checked(self, None);
        }
        let (mut state, mut ctx) = self.begin(request_ctx);
        match &key {
            Key::ClassicSession(id, member) => {
                if let Some(Group::Classic(group)) = state.groups.get_mut(id) {
                    group.session_expired(&mut ctx, member);
                }
            }
            Key::ClassicJoin(id) => {
                if let Some(Group::Classic(group)) = state.groups.get_mut(id) {
                    match payload {
                        Payload::InitialRebalance { delay_ms, remaining_ms } => {
                            group.initial_delay_expired(&mut ctx, delay_ms, remaining_ms);
                        }
                        Payload::None | Payload::AtEpoch(_) => group.join_expired(&mut ctx),
                    }
                }
            }
            Key::ClassicSync(id) => {
                if let (Some(Group::Classic(group)), Payload::AtEpoch(generation_id)) =
                    (state.groups.get_mut(id), payload)
                {
                    group.sync_expired(&mut ctx, generation_id);
                }
            }
            Key::ConsumerSession(id, member)
            | Key::ConsumerJoin(id, member)
            | Key::ConsumerSync(id, member)
            | Key::ConsumerRebalance(id, member) => {
                state.member_expired(&mut ctx, id, member, (key.clone(), payload));
            }
            Key::ConsumerAssign(id) => state.assign(&mut ctx, id),
            Key::ShareSession(id, member) => {
                if let Ok(mut draft) = share::draft(state.groups, &mut ctx, id, false) {
                    draft.remove(member, GroupEventKind::SessionExpired);
                }
            }
            Key::OffsetExpiry => {}
        }
        if !ctx.records.is_empty() && ctx.append.is_none() {
            ctx.on_stored(Completion::Retry(key.clone(), payload));
        }
        ctx.finish(()).checked(self, key.group_id())
    }

    /// Scans the next groups for expired offsets, and deletes empty groups that have no offsets left.
    fn expire_offsets(&mut self, request_ctx: RequestContext<'_>) -> CoordinatorResult<()> {
        let retention_ms = self.settings.broker.retention_ms();
        let interval_ms = self.settings.broker.offsets_retention_check_interval_ms;
        let from = self.expiry_cursor.take();
        let mut unknown = std::mem::take(&mut self.unknown);
        let mut cursor: Option<Arc<str>> = None;
        let (state, mut ctx) = self.begin(request_ctx);
        let now_ms = ctx.at.now_ms;
        ctx.atomic = false;
        let after = from.map_or(Bound::Unbounded, Bound::Included);
        for (scanned, (id, group)) in state.groups.range((after, Bound::Unbounded)).enumerate() {
            let limit = MAX_TOMBSTONES.saturating_sub(ctx.records.len());
            if scanned >= MAX_GROUPS_SCANNED || limit == 0 {
                cursor = Some(Arc::clone(id));
                break;
            }
            if let Ok(mut draft) = share::draft(state.groups, &mut ctx, id, false) {
                draft.forget_partitions(|id, presence| {
                    unknown.is_obsolete(id, presence, retention_ms, now_ms)
                });
            }
            let config = &ctx.settings.broker;
            let expiry = GroupExpiry {
                retention: group.retention(config).filter(|_| is_removable(id, config)),
                expires_stale_offsets: config.expires_stale_offsets,
                is_subscribed_to: &|topic| group.is_subscribed_to(topic),
                topics: ctx.topics,
                unknown_retention_ms: retention_ms,
                at: ctx.at,
            };
            let (tombstones, all_expired) = expired(state.offsets, id, &expiry, &mut unknown, limit);
            ctx.counters.offset_expirations += tombstones.len() as u64;
            ctx.records.extend(tombstones);
            if !all_expired && ctx.records.len() >= MAX_TOMBSTONES {
                cursor = Some(Arc::clone(id));
                break;
            }
            if all_expired && group.is_deletable() {
                group.push_tombstones(&mut ctx, id);
            }
        }
        let delay_ms = if cursor.is_some() { 0 } else { interval_ms };
        ctx.timers.set(Key::OffsetExpiry, ctx.at.now_ms.saturating_add(delay_ms), Payload::None);
        if !ctx.records.is_empty() {
            ctx.on_stored(Completion::Retry(Key::OffsetExpiry, Payload::None));
        }
        let result = ctx.finish(());
        if cursor.is_none() {
            unknown.end_scan();
        }
        self.unknown = unknown;
        self.expiry_cursor = cursor;
        result
    }
}
