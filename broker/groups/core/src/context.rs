//! The inputs and outputs that all coordinator handlers share.

use super::classic;
use super::records::Record;
use super::settings::GroupSettings;
use super::timers::{Key, Payload, Timers};
use super::topics::Topics;
use ottla_metadata::diagnostics::{GroupEvent, GroupEventKind, MemberName};
use ottla_types::{ErrorCode, Timestamps};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Identifies a request whose reply may be deferred. Must be unique among a shard's deferred requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Token(pub u64);

/// Identifies an append whose result the driver must report to [`Shard::stored`](super::Shard::stored).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct AppendId(pub u64);

/// An error code with a message for the client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message} ({})", code.name())]
pub struct Refusal {
    code: ErrorCode,
    message: Cow<'static, str>,
}

impl Refusal {
    pub fn new(code: ErrorCode, message: impl Into<Cow<'static, str>>) -> Self {
        Self { code, message: message.into() }
    }

    #[must_use]
    pub const fn code(&self) -> ErrorCode {
        self.code
    }

    #[must_use]
    pub fn message(&self) -> &str {
        &self.message
    }
}

impl From<Refusal> for ottla_types::ApiError {
    fn from(refusal: Refusal) -> Self {
        Self::new(refusal.code, refusal.message)
    }
}

impl From<Refusal> for ErrorCode {
    fn from(refusal: Refusal) -> Self {
        refusal.code
    }
}

/// A handler's output. The driver appends the records, replays them and then sends the reply.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub struct CoordinatorResult<R> {
    pub records: Vec<Record>,
    /// Set if the shard needs the result of the append.
    pub append: Option<AppendId>,
    /// False if the records may be split into several batches, as for bulk deletions.
    pub atomic: bool,
    /// Must not be sent until all records replayed so far are committed.
    pub reply: R,
}

impl<R> CoordinatorResult<R> {
    pub const fn without_records(reply: R) -> Self {
        Self { records: Vec::new(), append: None, atomic: true, reply }
    }
}

/// A reply to a deferred request. The driver can send it immediately, because any assignment in it is already
/// committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    Join { token: Token, reply: classic::JoinReply },
    Sync { token: Token, reply: classic::SyncReply },
}

/// The work that remains once an append has succeeded or failed.
#[derive(Debug)]
pub(super) enum Completion {
    /// Distributes the leader's assignment, or rebalances on failure.
    ClassicSync(classic::PendingAssignment),
    /// Confirms a static member's new id, or restores the old one on failure.
    ClassicStaticJoin(Box<classic::PendingReplacement>),
    /// On failure, rejects a new group's first join and restores the empty consumer group that it replaced.
    ClassicJoin(Arc<str>, Token, Option<super::coordinator::Group>),
    /// On failure, restores the timers of a classic member that joined a consumer group.
    ConsumerJoin([(Option<(u64, Payload)>, Key); 2]),
    /// On failure, reschedules the timer that produced the records.
    Retry(Key, Payload),
    /// On failure, discards the downgraded group and reschedules the triggering timer, if any.
    Downgrade(Arc<str>, Option<(Key, Payload)>),
}

impl Completion {
    /// The group that this completion may modify. The other variants only restore timers or drop a draft.
    pub(super) fn group_id(&self) -> Option<&Arc<str>> {
        match self {
            Self::ClassicSync(assignment) => Some(assignment.group()),
            Self::ClassicStaticJoin(replacement) => Some(replacement.group()),
            Self::ClassicJoin(id, ..) => Some(id),
            Self::ConsumerJoin(_) | Self::Retry(..) | Self::Downgrade(..) => None,
        }
    }
}

/// The completions of all appends in flight.
#[derive(Debug, Default)]
pub(super) struct Completions {
    waiting: BTreeMap<AppendId, Completion>,
    next: u64,
}

impl Completions {
    pub(super) fn add(&mut self, completion: Completion) -> AppendId {
        let id = AppendId(self.next);
        self.next += 1;
        self.waiting.insert(id, completion);
        id
    }

    pub(super) fn take(&mut self, id: AppendId) -> Option<Completion> {
        self.waiting.remove(&id)
    }
}

/// Metric counters since the shard was created. They are not persisted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counters {
    pub offset_commits: u64,
    /// Offsets removed by OffsetDelete requests.
    pub offset_deletions: u64,
    pub offset_expirations: u64,
    /// Generations of classic groups that became stable.
    pub classic_rebalances: u64,
    /// Epoch bumps of consumer groups.
    pub consumer_rebalances: u64,
    /// Members removed by a session or rebalance timeout.
    pub expired_members: u64,
}

impl Counters {
    pub const fn add(&mut self, other: &Self) {
        self.offset_commits += other.offset_commits;
        self.offset_deletions += other.offset_deletions;
        self.offset_expirations += other.offset_expirations;
        self.classic_rebalances += other.classic_rebalances;
        self.consumer_rebalances += other.consumer_rebalances;
        self.expired_members += other.expired_members;
    }
}

/// Gives a handler access to the shard's shared state, and collects its output for one event.
pub(super) struct HandlerContext<'a> {
    pub(super) at: Timestamps,
    pub(super) settings: &'a GroupSettings,
    pub(super) topics: &'a dyn Topics,
    pub(super) timers: &'a mut Timers,
    pub(super) effects: &'a mut Vec<Effect>,
    pub(super) completions: &'a mut Completions,
    pub(super) counters: &'a mut Counters,
    pub(super) events: &'a mut Vec<GroupEvent>,
    pub(super) records: Vec<Record>,
    pub(super) append: Option<AppendId>,
    pub(super) atomic: bool,
}

impl HandlerContext<'_> {
    /// Sets a timer `delay_ms` from now. A negative delay counts as zero.
    pub(super) fn set_timer(&mut self, key: Key, delay_ms: i32, payload: Payload) {
        let delay_ms = u64::try_from(delay_ms).unwrap_or(0);
        self.timers.set(key, self.at.now_ms.saturating_add(delay_ms), payload);
    }

    /// Records an event for the log, and counts an expired member.
    pub(super) fn report(&mut self, group: &Arc<str>, kind: GroupEventKind, member: MemberName) {
        self.counters.expired_members +=
            u64::from(matches!(kind, GroupEventKind::SessionExpired | GroupEventKind::RebalanceTimedOut));
        self.events.push(GroupEvent { group: group.clone(), kind, member });
    }

    /// Registers work to run when the append of this event's records has finished.
    pub(super) fn on_stored(&mut self, completion: Completion) {
        debug_assert!(self.append.is_none(), "an event registered two completions");
        self.append = Some(self.completions.add(completion));
    }

    pub(super) fn join_reply(&mut self, token: Token, reply: classic::JoinReply) {
        self.effects.push(Effect::Join { token, reply });
    }

    pub(super) fn sync_reply(&mut self, token: Token, reply: classic::SyncReply) {
        self.effects.push(Effect::Sync { token, reply });
    }

    pub(super) fn finish<R>(self, reply: R) -> CoordinatorResult<R> {
        CoordinatorResult { records: self.records, append: self.append, atomic: self.atomic, reply }
    }
}
