//! The state through which quotas pause a connection (KIP-219) and measure the time spent on it (KIP-124).

use parking_lot::Mutex;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::Context;
use std::time::Duration;
use tokio::time::{Instant, Sleep};

/// The decision on a connection that was just accepted (KIP-612).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acceptance {
    Serve,
    /// The listener waits this long before it serves this connection or accepts another.
    ServeAfter(Duration),
    /// The connection is closed after this long without being read, which slows the client's retries.
    CloseAfter(Duration),
}

/// The part of a connection's throttling that handlers control. It costs no lock until a quota applies.
#[derive(Debug, Default)]
pub struct Throttle {
    is_muted: AtomicBool,
    is_timed: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    muted_until: Option<Instant>,
    withheld_since_ms: Option<u64>,
    /// The time that the connection's task has run since the last [`Throttle::take_busy_time`].
    busy: Duration,
    running_since: Option<Instant>,
}

impl Throttle {
    /// Stops reading requests for `pause`. Responses are still sent.
    pub fn mute(&self, pause: Duration) {
        let mut state = self.state.lock();
        state.muted_until = state.muted_until.max(Some(Instant::now() + pause));
        self.is_muted.store(true, Relaxed);
    }

    pub fn was_ever_muted(&self) -> bool {
        self.state.lock().muted_until.is_some()
    }

    /// The time since which the records of all Fetch responses have been withheld.
    pub fn withheld_since_ms(&self) -> Option<u64> {
        self.state.lock().withheld_since_ms
    }

    pub fn set_withheld_since_ms(&self, since_ms: Option<u64>) {
        self.state.lock().withheld_since_ms = since_ms;
    }

    /// Starts or stops measuring the connection's task, and returns whether it was being measured.
    pub fn set_timed(&self, is_timed: bool) -> bool {
        let was_timed = self.is_timed.load(Relaxed);
        if was_timed != is_timed {
            self.is_timed.store(is_timed, Relaxed);
            let mut state = self.state.lock();
            (state.busy, state.running_since) = (Duration::ZERO, Some(Instant::now()));
        }
        was_timed
    }

    /// The time spent reading, handling and writing since the last call. Waiting is not included.
    pub fn take_busy_time(&self) -> Duration {
        let (mut state, now) = (self.state.lock(), Instant::now());
        let running = state.running_since.replace(now).map_or(Duration::ZERO, |since| now - since);
        std::mem::take(&mut state.busy) + running
    }

    pub(super) fn is_muted(&self) -> bool {
        self.is_muted.load(Relaxed)
    }

    pub(super) fn task_resumed(&self) {
        if self.is_timed.load(Relaxed) {
            self.state.lock().running_since = Some(Instant::now());
        }
    }

    pub(super) fn task_parked(&self) {
        if self.is_timed.load(Relaxed) {
            let mut state = self.state.lock();
            let running = state.running_since.take().map_or(Duration::ZERO, |since| since.elapsed());
            state.busy += running;
        }
    }
}

/// Ends a connection's pause. It holds a timer only while the connection is muted.
#[derive(Debug, Default)]
pub(super) struct UnmuteTimer(Option<Pin<Box<Sleep>>>);

impl UnmuteTimer {
    /// Must be polled before the task parks. Wakes the task when the connection can be read again.
    pub(super) fn poll(&mut self, throttle: &Throttle, cx: &mut Context<'_>) {
        if !throttle.is_muted() {
            return;
        }
        let Some(until) = throttle.state.lock().muted_until else { return };
        let timer = self.0.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(until)));
        if timer.deadline() != until {
            timer.as_mut().reset(until);
        }
        if timer.as_mut().poll(cx).is_ready() {
            self.0 = None;
            throttle.is_muted.store(false, Relaxed);
            cx.waker().wake_by_ref();
        }
    }
}
