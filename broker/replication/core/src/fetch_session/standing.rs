//! The part of a session that the cache shares with the connection that uses it.

use super::context::{Context, Kind};
use super::session::{FetchPartition, PartitionKey, Partitions};
use super::{FetchClient, SessionHeader, next_epoch};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A handle to a session. It keeps no partitions in memory once the cache has closed the session.
#[derive(Debug)]
pub struct Standing {
    pub(super) id: i32,
    /// The sender of the request that created the session.
    pub(super) client: FetchClient,
    is_closed: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug)]
pub(super) struct State {
    /// The epoch expected in the next request.
    pub epoch: i32,
    /// From this time on, a request must go through the cache, so that the session counts as used.
    pub touch_due_ms: u64,
    /// `None` while a request holds the partitions in its [`Context`], and after the session was closed.
    pub partitions: Option<Box<Partitions>>,
}

impl Standing {
    pub(super) fn new(id: i32, client: FetchClient, state: State) -> Arc<Self> {
        Arc::new(Self { id, client, is_closed: AtomicBool::new(false), state: Mutex::new(state) })
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[must_use]
    pub fn id(&self) -> i32 {
        self.id
    }

    #[must_use]
    pub fn is_of_follower(&self) -> bool {
        self.client.is_follower
    }

    /// Continues the session with a request that only changes the parameters of its partitions. Returns `None` for
    /// any other request, which the caller passes to [`super::Cache::open`].
    pub fn resume(
        self: Arc<Self>,
        now_ms: u64,
        header: SessionHeader,
        client: FetchClient,
        changed: &[(PartitionKey, FetchPartition)],
    ) -> Option<Context> {
        let mut state = self.lock();
        if header != (SessionHeader { id: self.id, epoch: state.epoch })
            || client != self.client
            || now_ms >= state.touch_due_ms
        {
            return None;
        }
        // An unknown partition leaves the earlier ones updated, which the cache then does again.
        let partitions = state
            .partitions
            .take_if(|known| changed.iter().all(|(key, params)| known.update(key, *params)))?;
        state.epoch = next_epoch(state.epoch);
        drop(state);
        Some(Context::new(Kind::Incremental { id: self.id }, partitions, Some(self)))
    }

    pub(super) fn put_back(&self, partitions: Box<Partitions>) {
        let mut state = self.lock();
        if !self.is_closed() {
            state.partitions = Some(partitions);
        }
    }

    pub(super) fn close(&self) {
        let mut state = self.lock();
        self.is_closed.store(true, Relaxed);
        state.partitions = None;
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(Relaxed)
    }
}
