//! Lets clients' writes wait for a few milliseconds, so that a busy cluster stands still for a moment.
//!
//! No guarantee depends on the gate. If it opens too early, two rounds of looks merely differ.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

#[derive(Debug, Default)]
pub struct WriteGate {
    /// Spares each request the lock of `until`, with which it is changed.
    may_be_closed: AtomicBool,
    until: watch::Sender<Option<Instant>>,
}

impl WriteGate {
    pub fn may_be_closed(&self) -> bool {
        self.may_be_closed.load(Relaxed)
    }

    /// Resolves when the gate is opened, or its time is over.
    pub async fn opened(&self) {
        let mut changes = self.until.subscribe();
        while let Some(until) = { *changes.borrow_and_update() } {
            if timeout_at(until, changes.changed()).await.is_err() {
                self.update(|known| known.filter(|known| *known > until));
            }
        }
    }

    pub fn close_for(&self, time: Duration) {
        self.update(|known| known.max(Some(Instant::now() + time)));
    }

    pub(super) fn open(&self) {
        self.update(|_| None);
    }

    fn update(&self, change: impl FnOnce(Option<Instant>) -> Option<Instant>) {
        self.until.send_modify(|until| {
            *until = change(*until);
            self.may_be_closed.store(until.is_some(), Relaxed);
        });
    }
}
