//! Tells a fetch session which of its partitions have something new.
//!
//! A session may have thousands of mostly idle partitions. It subscribes to a replica whenever it reads that, under
//! the same lock. The replica's next change marks the partition's index in the session, and ends the subscription.
//!
//! Invariant: a partition that has changed since it was read is marked. A mark without a change is harmless.

use ottla_types::BrokerId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};

/// The marks of one session.
#[derive(Debug, Default)]
pub struct Ready {
    state: Mutex<State>,
    /// Tells without the lock whether `State::changed` has a mark. It changes only under the lock.
    has_changes: AtomicBool,
    is_closed: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    changed: Marks,
    high_watermarks: Marks,
    is_interrupted: bool,
    /// The waiting fetch wants to hear of a new high watermark.
    awaits_high_watermark: bool,
    waker: Option<Waker>,
}

/// A set of indexes.
#[derive(Debug, Default)]
struct Marks {
    indexes: Vec<usize>,
    is_marked: Vec<bool>,
}

impl Marks {
    fn insert(&mut self, index: usize) {
        if self.is_marked.len() <= index {
            self.is_marked.resize(index + 1, false);
        }
        if !std::mem::replace(&mut self.is_marked[index], true) {
            self.indexes.push(index);
        }
    }

    fn move_to(&mut self, due: &mut Vec<usize>) {
        for &index in &self.indexes {
            self.is_marked[index] = false;
            due.push(index);
        }
        self.indexes.clear();
    }
}

/// The reason why a fetch stops waiting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum News {
    Changes,
    HighWatermark,
    /// The follower wants its response now, because it has partitions to add.
    Interrupt,
}

impl Ready {
    /// Moves the indexes of the changed partitions to `due`.
    pub fn take_changed(&self, due: &mut Vec<usize>) {
        if self.has_changes.load(Relaxed) {
            self.move_changed(&mut self.state.lock(), due);
        }
    }

    fn move_changed(&self, state: &mut State, due: &mut Vec<usize>) {
        state.changed.move_to(due);
        self.has_changes.store(false, Relaxed);
    }

    pub fn take_high_watermarks(&self, due: &mut Vec<usize>) {
        self.state.lock().high_watermarks.move_to(due);
    }

    /// Like [`Self::take_changed`], but waits for news.
    pub fn poll(&self, cx: &Context<'_>, awaits_high_watermark: bool, due: &mut Vec<usize>) -> Poll<News> {
        let mut state = self.state.lock();
        let news = if std::mem::take(&mut state.is_interrupted) {
            News::Interrupt
        } else if !state.changed.indexes.is_empty() {
            News::Changes
        } else if awaits_high_watermark && !state.high_watermarks.indexes.is_empty() {
            News::HighWatermark
        } else {
            state.awaits_high_watermark = awaits_high_watermark;
            state.waker = Some(cx.waker().clone());
            return Poll::Pending;
        };
        self.move_changed(&mut state, due);
        Poll::Ready(news)
    }

    /// Frees the marks, and lets the replicas forget the session.
    pub fn close(&self) {
        self.is_closed.store(true, Relaxed);
        *self.state.lock() = State::default();
    }

    fn is_closed(&self) -> bool {
        self.is_closed.load(Relaxed)
    }

    /// Wakes the waiting fetch if `change` returns true.
    fn update(&self, change: impl FnOnce(&mut State) -> bool) {
        if self.is_closed() {
            return;
        }
        let mut state = self.state.lock();
        if change(&mut state)
            && let Some(waker) = state.waker.take()
        {
            drop(state);
            waker.wake();
        }
    }

    fn interrupt(&self) {
        self.update(|state| {
            state.is_interrupted = true;
            true
        });
    }
}

/// Lets a session find out without a search whether it is still subscribed to one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Ticket(Option<u64>);

/// The sessions that have read one replica since it last changed, with its index in each.
#[derive(Debug, Default)]
pub struct Subscribers {
    sessions: Vec<(Arc<Ready>, usize)>,
    changes: u64,
}

impl Subscribers {
    /// `ticket` must be new, or come from an earlier call on this list with the same session and index.
    pub fn add(&mut self, ready: &Arc<Ready>, index: usize, ticket: &mut Ticket) {
        if ticket.0.replace(self.changes) == Some(self.changes) {
            return;
        }
        if self.sessions.len() == self.sessions.capacity() {
            self.prune();
        }
        self.sessions.push((ready.clone(), index));
    }

    /// Keeps only the latest entry of each open session, and leaves room for as many again.
    fn prune(&mut self) {
        self.sessions.retain(|(ready, _)| !ready.is_closed());
        if self.sessions.len() > self.sessions.capacity() / 2 {
            let mut seen = HashSet::new();
            self.sessions.reverse();
            self.sessions.retain(|(ready, _)| seen.insert(Arc::as_ptr(ready)));
            self.sessions.reverse();
            self.sessions.reserve(self.sessions.len());
        }
    }

    /// Makes every session read again, to pick up new records or an error.
    pub fn wake_all(&mut self) {
        self.changes += 1;
        for (ready, index) in self.sessions.drain(..) {
            ready.update(|state| {
                state.changed.insert(index);
                ready.has_changes.store(true, Relaxed);
                true
            });
        }
    }

    /// Adds the partition to the next response of every session.
    pub fn high_watermark_moved(&self) {
        for (ready, index) in &self.sessions {
            ready.update(|state| {
                state.high_watermarks.insert(*index);
                state.awaits_high_watermark
            });
        }
    }
}

/// The sessions of each follower, which can ask for their responses.
#[derive(Debug, Default)]
pub struct FollowerSessions(Mutex<BTreeMap<BrokerId, Interruptible>>);

#[derive(Debug, Default)]
struct Interruptible {
    sessions: Vec<Arc<Ready>>,
    /// The last interrupt may have overtaken the first request of a session.
    may_concern_next: bool,
}

impl FollowerSessions {
    pub fn add(&self, follower: BrokerId, ready: &Arc<Ready>) {
        let mut followers = self.0.lock();
        let known = followers.entry(follower).or_default();
        known.sessions.retain(|session| !session.is_closed());
        known.sessions.push(ready.clone());
        if std::mem::take(&mut known.may_concern_next) {
            ready.interrupt();
        }
    }

    /// Completes the present or else the next fetch of each session without waiting.
    pub fn interrupt(&self, follower: BrokerId) {
        let mut followers = self.0.lock();
        let known = followers.entry(follower).or_default();
        known.may_concern_next = true;
        known.sessions.iter().for_each(|session| session.interrupt());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn news(ready: &Ready, awaits_high_watermark: bool) -> (Poll<News>, Vec<usize>) {
        let mut due = Vec::new();
        (ready.poll(&Context::from_waker(Waker::noop()), awaits_high_watermark, &mut due), due)
    }

    #[test]
    fn a_change_marks_a_partition_once_for_each_read() {
        let ready = Arc::default();
        let mut subscribers = Subscribers::default();
        let mut ticket = Ticket::default();
        for _ in 0..2 {
            subscribers.add(&ready, 3, &mut ticket);
            subscribers.add(&ready, 3, &mut ticket);
            assert_eq!(subscribers.sessions.len(), 1);
            subscribers.high_watermark_moved();
            assert_eq!(news(&ready, false), (Poll::Pending, vec![]));
            assert_eq!(news(&ready, true), (Poll::Ready(News::HighWatermark), vec![]));
            subscribers.wake_all();
            assert_eq!(news(&ready, false), (Poll::Ready(News::Changes), vec![3]));
            subscribers.wake_all();
            assert_eq!(news(&ready, false), (Poll::Pending, vec![]));
        }
    }

    #[test]
    fn an_idle_replica_forgets_closed_sessions_and_former_indexes() {
        let lasting = Arc::default();
        let mut subscribers = Subscribers::default();
        for index in 0..1_000 {
            let brief = Arc::default();
            subscribers.add(&lasting, index, &mut Ticket::default());
            subscribers.add(&brief, 0, &mut Ticket::default());
            brief.close();
        }
        assert!(subscribers.sessions.len() <= 8);
        subscribers.wake_all();
        assert_eq!(news(&lasting, false).1.last(), Some(&999));
    }

    #[test]
    fn an_interrupt_reaches_all_sessions_of_its_follower_and_the_next_one() {
        let followers = FollowerSessions::default();
        let sessions: [Arc<Ready>; 5] = Default::default();
        for (follower, session) in [2, 2, 3].into_iter().zip(&sessions) {
            followers.add(BrokerId(follower), session);
        }
        followers.interrupt(BrokerId(2));
        sessions[3..].iter().for_each(|session| followers.add(BrokerId(2), session));
        assert_eq!(
            sessions.map(|session| news(&session, false).0.is_ready()),
            [true, true, false, true, false]
        );
    }
}
