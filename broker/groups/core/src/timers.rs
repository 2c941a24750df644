//! The coordinator's timers. They are plain data, and the driver supplies the time.
//!
//! There is at most one timer per key, and timers with equal deadlines fire in the order they were set.
//! Extending a timer only updates its deadline; the timer is requeued when the old deadline is reached. A
//! heartbeat or commit therefore costs a single hash lookup.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Identifies a timer. The fields are the group id and, where present, the member id.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Key {
    /// The session timeout of a classic member or pending member.
    ClassicSession(Arc<str>, Arc<str>),
    /// The deadline of a classic group's join phase.
    ClassicJoin(Arc<str>),
    /// The deadline for all members of a classic group to send SyncGroup.
    ClassicSync(Arc<str>),
    /// The session timeout of a consumer group member.
    ConsumerSession(Arc<str>, Arc<str>),
    /// The deadline for a member to revoke its partitions.
    ConsumerRebalance(Arc<str>, Arc<str>),
    /// The deadline for a classic member of a consumer group to send JoinGroup.
    ConsumerJoin(Arc<str>, Arc<str>),
    /// The deadline for a classic member of a consumer group to send SyncGroup.
    ConsumerSync(Arc<str>, Arc<str>),
    /// The end of a consumer group's assignment interval.
    ConsumerAssign(Arc<str>),
    /// The session timeout of a share group member.
    ShareSession(Arc<str>, Arc<str>),
    /// The next scan for expired offsets.
    OffsetExpiry,
}

impl Key {
    pub(super) fn group_id(&self) -> Option<&str> {
        match self {
            Self::ClassicSession(id, _)
            | Self::ClassicJoin(id)
            | Self::ClassicSync(id)
            | Self::ConsumerSession(id, _)
            | Self::ConsumerRebalance(id, _)
            | Self::ConsumerJoin(id, _)
            | Self::ConsumerSync(id, _)
            | Self::ShareSession(id, _)
            | Self::ConsumerAssign(id) => Some(id),
            Self::OffsetExpiry => None,
        }
    }
}

/// Extra data for the handler of an expired timer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Payload {
    None,
    /// One step of the initial rebalance delay, and the part of the rebalance timeout that remains after it.
    InitialRebalance {
        delay_ms: u64,
        remaining_ms: u64,
    },
    /// The timer applies only if the group or member is still at this generation or epoch.
    AtEpoch(i32),
}

#[derive(Debug)]
struct Timer {
    due_ms: u64,
    /// The timer's queue key as (time, sequence). That time is never later than `due_ms`.
    queued: (u64, u64),
    payload: Payload,
}

/// All timers of a shard.
#[derive(Debug, Default)]
pub struct Timers {
    by_key: HashMap<Key, Timer>,
    queue: BTreeMap<(u64, u64), Key>,
    sequence: u64,
}

impl Timers {
    /// Sets a timer, replacing one of the same key.
    pub fn set(&mut self, key: Key, due_ms: u64, payload: Payload) {
        if let Some(timer) = self.by_key.get_mut(&key) {
            timer.due_ms = due_ms;
            timer.payload = payload;
            if timer.queued.0 <= due_ms {
                return;
            }
            self.queue.remove(&timer.queued);
        }
        self.enqueue(key, due_ms, payload);
    }

    fn enqueue(&mut self, key: Key, due_ms: u64, payload: Payload) {
        let queued = (due_ms, self.sequence);
        self.sequence += 1;
        self.queue.insert(queued, key.clone());
        self.by_key.insert(key, Timer { due_ms, queued, payload });
    }

    /// Delays every timer that would remove a member by `by_ms`, but not beyond `until_ms`.
    pub fn postpone_evictions(&mut self, by_ms: u64, until_ms: u64) {
        for (key, timer) in &mut self.by_key {
            let evicts = !matches!(
                (key, timer.payload),
                (Key::ConsumerAssign(_) | Key::OffsetExpiry, _) | (_, Payload::InitialRebalance { .. })
            );
            if evicts && timer.due_ms < until_ms {
                timer.due_ms = until_ms.min(timer.due_ms + by_ms);
            }
        }
    }

    pub fn cancel(&mut self, key: &Key) {
        if let Some(timer) = self.by_key.remove(key) {
            self.queue.remove(&timer.queued);
        }
    }

    #[must_use]
    pub fn contains(&self, key: &Key) -> bool {
        self.by_key.contains_key(key)
    }

    /// Returns a timer's deadline and payload.
    #[must_use]
    pub fn get(&self, key: &Key) -> Option<(u64, Payload)> {
        self.by_key.get(key).map(|timer| (timer.due_ms, timer.payload))
    }

    /// A lower bound for the earliest deadline.
    #[must_use]
    pub fn next_ms(&self) -> Option<u64> {
        self.queue.first_key_value().map(|((due_ms, _), _)| *due_ms)
    }

    pub(super) fn check(&self) {
        assert_eq!(self.queue.len(), self.by_key.len(), "every timer must be queued exactly once");
    }

    /// Removes and returns one expired timer.
    pub fn pop_due(&mut self, now_ms: u64) -> Option<(Key, Payload)> {
        while let Some(first) = self.queue.first_entry() {
            if first.key().0 > now_ms {
                return None;
            }
            let key = first.remove();
            let Some(timer) = self.by_key.remove(&key) else { continue };
            if timer.due_ms <= now_ms {
                return Some((key, timer.payload));
            }
            self.enqueue(key, timer.due_ms, timer.payload);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(member: &str) -> Key {
        Key::ClassicSession("g".into(), member.into())
    }

    #[test]
    fn timers_fire_in_the_order_of_their_deadlines() {
        let mut timers = Timers::default();
        timers.set(session("late"), 30, Payload::None);
        timers.set(session("early"), 10, Payload::None);
        assert_eq!(timers.next_ms(), Some(10));
        assert_eq!(timers.pop_due(9), None);
        assert_eq!(timers.pop_due(30), Some((session("early"), Payload::None)));
        assert_eq!(timers.pop_due(30), Some((session("late"), Payload::None)));
        assert_eq!(timers.next_ms(), None);
    }

    #[test]
    fn an_extended_timer_fires_at_its_later_deadline_only() {
        let mut timers = Timers::default();
        timers.set(session("a"), 10, Payload::None);
        timers.set(session("a"), 25, Payload::AtEpoch(3));
        assert_eq!(timers.pop_due(24), None);
        assert_eq!(timers.next_ms(), Some(25));
        assert_eq!(timers.pop_due(25), Some((session("a"), Payload::AtEpoch(3))));
        assert_eq!(timers.pop_due(100), None);
    }

    #[test]
    fn a_shortened_or_cancelled_timer_does_not_fire_at_its_old_deadline() {
        let mut timers = Timers::default();
        timers.set(session("a"), 100, Payload::None);
        timers.set(session("a"), 5, Payload::None);
        timers.set(session("b"), 5, Payload::None);
        timers.cancel(&session("b"));
        assert_eq!(timers.pop_due(1_000), Some((session("a"), Payload::None)));
        assert_eq!(timers.pop_due(1_000), None);
    }
}
