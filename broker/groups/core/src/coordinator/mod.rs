//! The group coordinator for one partition of `__consumer_offsets`.
//!
//! # Contract with the driver
//!
//! A single driver has exclusive access to a shard and follows these steps.
//!
//! 1. **Load.** Call [`Shard::new`], then [`Shard::replay`] for every record up to the high watermark and
//!    [`Shard::end_transaction`] for every control batch, then [`Shard::loaded`]. Until then, handlers fail
//!    with `COORDINATOR_LOAD_IN_PROGRESS`.
//! 2. **Handle.** A handler returns a [`CoordinatorResult`]. Append its records as one batch, or as several
//!    if it is not `atomic`. A transactional commit needs the producer id and epoch. Then `replay` each
//!    record with its offset before handling the next event.
//! 3. **Respond.** Send the output of [`Shard::drain_effects`] immediately. Send the reply once the high
//!    watermark reaches the log end offset after step 2. This also applies to results without records,
//!    because the reply may expose earlier ones; only a heartbeat that changes nothing need not wait. Then,
//!    if the result has an `append`, call [`Shard::stored`] with `Ok` and process its result likewise.
//! 4. **Fail.** If the append fails, replay nothing and pass the error to `stored` if there is an `append`.
//!    Respond with [`append_error`], unless the reply is deferred and therefore delivered as an effect.
//!    Durable state is unaffected, because only `replay` changes it. If leadership or committed records are
//!    lost, call [`Shard::unloaded`] and send its effects. The next leader reloads the shard from the log.
//! 5. **Expire timers.** Call [`Shard::observe_wall_clock`] and [`Shard::observe_progress`], then
//!    [`Shard::handle_timeout`] for as long as [`Shard::poll_timeout`] is due, and process each result as above.
//! 6. **Make room.** While the ledger has an excess of abandoned groups, pass the [`oldest_groups`] of all
//!    shards to [`Shard::give_way`].
//!
//! # Invariants
//!
//! - A group id identifies at most one group, of any kind.
//! - Replaying the log restores all durable state, regardless of what existed only in memory.
//! - A deferred request is answered exactly once, and a timer bounds its wait.

mod abandoned;
mod admin;
mod classic;
mod consumer;
mod group;
mod invariants;
mod memory;
mod mirror;
mod observe;
mod offsets;
mod replay;
mod share;
mod stall;
#[cfg(test)]
pub(crate) mod tests;
mod timeouts;

pub use abandoned::{AbandonedGroup, oldest_groups};
pub use admin::{DescribeError, GroupListing, GroupType, ListFilter};
pub(crate) use group::Group;
pub use mirror::{CopiedOffsets, LocalCommit, MirroredGroup};
pub use observe::{GroupSummary, Stats};
pub use stall::{PROGRESS_INTERVAL_MS, Progress};

use super::context::{
    AppendId, Completion, Completions, CoordinatorResult, Counters, Effect, HandlerContext,
};
use super::settings::GroupSettings;
use super::timers::{Key, Payload, Timers};
use super::topics::Topics;
use super::{classic as classic_group, offsets as offset_store};
use ottla_coordinator_core::UnknownPartitions;
use ottla_metadata::diagnostics::GroupEvent;
use ottla_metadata::memory::Use;
use ottla_types::{ErrorCode, TimestampMs, Timestamps};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) type Groups = BTreeMap<Arc<str>, Group>;

/// The current time and topic metadata, which the driver passes with every event.
#[derive(Clone, Copy)]
pub struct RequestContext<'a> {
    pub at: Timestamps,
    pub topics: &'a dyn Topics,
}

/// The groups and offsets of one partition of `__consumer_offsets`. The module documentation explains how to
/// drive a shard.
#[derive(Debug, Default)]
pub struct Shard {
    settings: Arc<GroupSettings>,
    groups: Groups,
    offsets: offset_store::Store,
    timers: Timers,
    effects: Vec<Effect>,
    completions: Completions,
    counters: Counters,
    events: Vec<GroupEvent>,
    active: bool,
    memory: memory::Account,
    progress: Option<Progress>,
    /// The wall-clock time by which groups count as abandoned.
    wall_ms: TimestampMs,
    /// The group at which the scan for expired offsets resumes; `None` between scans.
    expiry_cursor: Option<Arc<str>>,
    /// The unknown partitions that have offsets or share state here.
    unknown: UnknownPartitions,
    /// Downgraded groups, each of which replaces its consumer group when its record is replayed.
    downgrades: BTreeMap<Arc<str>, classic_group::Group>,
}

/// The shard's state, borrowed separately from the handler context.
struct ShardState<'a> {
    groups: &'a mut Groups,
    offsets: &'a offset_store::Store,
    downgrades: &'a mut BTreeMap<Arc<str>, classic_group::Group>,
}

/// Maps an append error to the error that Kafka's coordinator returns to clients.
#[must_use]
pub const fn append_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidFetchSize => {
            ErrorCode::UnknownServerError
        }
        other => other,
    }
}

impl Shard {
    /// Creates an empty shard in the loading state.
    #[must_use]
    pub fn new(settings: Arc<GroupSettings>) -> Self {
        Self { settings, ..Self::default() }
    }

    /// Applies changed broker settings or group overrides.
    pub fn set_settings(&mut self, settings: Arc<GroupSettings>) {
        if settings.broker.is_cleanup_paused {
            // The pause may end before the next scan.
            self.unknown = UnknownPartitions::default();
        }
        self.memory.is_estimate |= settings.broker != self.settings.broker;
        self.settings = settings;
    }

    fn begin<'a>(&'a mut self, request_ctx: RequestContext<'a>) -> (ShardState<'a>, HandlerContext<'a>) {
        // Undrained events belong to a request that was rejected.
        self.events.clear();
        let state =
            ShardState { groups: &mut self.groups, offsets: &self.offsets, downgrades: &mut self.downgrades };
        let ctx = HandlerContext {
            at: request_ctx.at,
            settings: &self.settings,
            topics: request_ctx.topics,
            timers: &mut self.timers,
            effects: &mut self.effects,
            completions: &mut self.completions,
            counters: &mut self.counters,
            events: &mut self.events,
            records: Vec::new(),
            append: None,
            atomic: true,
        };
        (state, ctx)
    }

    fn check_active(&self) -> Result<(), ErrorCode> {
        if self.active { Ok(()) } else { Err(ErrorCode::CoordinatorLoadInProgress) }
    }

    /// Finishes loading: starts the timers and begins to accept requests.
    pub fn loaded(&mut self, request_ctx: RequestContext<'_>) -> CoordinatorResult<()> {
        self.active = true;
        self.wall_ms = request_ctx.at.wall_ms;
        self.memory.is_estimate = true;
        self.measure_memory();
        for of in [Use::Members, Use::Offsets, Use::PendingOffsets] {
            self.memory.ledger.note_load(of);
        }
        // Topics may have been deleted while no coordinator was active. Remove their offsets right away.
        let interval_ms = if self.offsets.has_missing_partitions(request_ctx.topics) {
            0
        } else {
            self.settings.broker.offsets_retention_check_interval_ms
        };
        self.timers.set(Key::OffsetExpiry, request_ctx.at.now_ms.saturating_add(interval_ms), Payload::None);
        let (state, mut ctx) = self.begin(request_ctx);
        for (id, group) in state.groups {
            group.loaded(&mut ctx, id);
        }
        let result = ctx.finish(());
        if cfg!(debug_assertions) {
            self.groups.keys().for_each(|id| self.check(Some(id)));
        }
        result
    }

    /// Consumes the shard and returns `NOT_COORDINATOR` replies for all deferred requests.
    pub fn unloaded(mut self, request_ctx: RequestContext<'_>) -> Vec<Effect> {
        let (state, mut ctx) = self.begin(request_ctx);
        for group in state.groups.values_mut() {
            group.unloaded(&mut ctx);
        }
        self.effects
    }

    /// Returns replies to deferred requests, which need not wait for the high watermark.
    pub fn drain_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// The membership changes of the last call, for the log.
    pub fn drain_events(&mut self) -> Vec<GroupEvent> {
        std::mem::take(&mut self.events)
    }

    /// Reports that the records of `append` are committed, or that appending them failed.
    pub fn stored(
        &mut self,
        request_ctx: RequestContext<'_>,
        append: AppendId,
        stored: Result<(), ErrorCode>,
    ) -> CoordinatorResult<()> {
        let stored = stored.map_err(append_error);
        let completion = self.completions.take(append);
        let group_id = completion.as_ref().and_then(Completion::group_id).cloned();
        let (state, mut ctx) = self.begin(request_ctx);
        match completion {
            Some(Completion::ClassicSync(assignment)) => {
                if let Some(Group::Classic(group)) = state.groups.get_mut(assignment.group()) {
                    group.assignment_stored(&mut ctx, assignment, stored);
                }
            }
            Some(Completion::ClassicStaticJoin(replacement)) => {
                if let Some(Group::Classic(group)) = state.groups.get_mut(replacement.group()) {
                    group.replacement_stored(&mut ctx, *replacement, stored);
                }
            }
            Some(Completion::ClassicJoin(id, token, replaced)) => {
                if let (Some(Group::Classic(group)), Err(error)) = (state.groups.get_mut(&id), stored) {
                    group.join_not_stored(&mut ctx, token, error);
                    if let Some(replaced) = replaced.filter(|_| group.members().is_empty()) {
                        // The consumer group's tombstones were not written either, so the next join must
                        // write them.
                        state.groups.insert(id, replaced);
                    }
                }
            }
            Some(Completion::ConsumerJoin(before)) if stored.is_err() => {
                // The join did not take effect, so restore the member's previous timers.
                for (timer, key) in before {
                    match timer {
                        Some((due_ms, payload)) => ctx.timers.set(key, due_ms, payload),
                        None => ctx.timers.cancel(&key),
                    }
                }
            }
            Some(Completion::Retry(key, payload)) if stored.is_err() => {
                timeouts::retry(&mut ctx, key, payload)
            }
            Some(Completion::Downgrade(id, timer)) if stored.is_err() => {
                state.downgrades.remove(&id);
                if let Some((key, payload)) = timer {
                    timeouts::retry(&mut ctx, key, payload);
                }
            }
            Some(Completion::ConsumerJoin(..) | Completion::Retry(..) | Completion::Downgrade(..)) | None => {
            }
        }
        ctx.finish(()).checked(self, group_id.as_deref())
    }
}
