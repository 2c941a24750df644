//! The state and timing of one in-flight request.

use ottla_protocol::ApiKey;
use ottla_runtime::clock;
use std::task::{Context, Poll};
use std::time::Instant;

use super::observer::RequestDone;
use super::request::{BoxFuture, Handler, Part, Response};

/// The largest Produce request that is pipelined.
pub(crate) const PIPELINED_BYTES: usize = 8 << 10;

/// True for the frequent requests, whose brief steps are not worth a reading of the clock. They read it after any
/// call to a disk.
pub(crate) fn is_timed_coarsely(api_key: i16) -> bool {
    api_key == ApiKey::Produce.code() || api_key == ApiKey::Fetch.code()
}

/// A request from its arrival until its response is queued for sending.
pub struct Slot {
    state: State,
    timing: Timing,
    is_pipelined: bool,
}

enum State {
    Waiting(BoxFuture<Response>),
    Ready(Response),
}

/// The measurements from which [`RequestDone`] is computed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timing {
    pub api_key: i16,
    pub api_version: i16,
    pub request_bytes: u64,
    pub response_bytes: u64,
    pub received: Instant,
    pub started: Instant,
    pub(crate) handled: Instant,
    pub ready: Instant,
    pub sending: Instant,
}

impl Slot {
    /// Polls the new future for the first time.
    pub fn start(mut future: BoxFuture<Response>, mut timing: Timing, cx: &mut Context<'_>) -> Self {
        let polled = future.as_mut().poll(cx);
        timing.handled = clock::now();
        timing.ready = timing.handled;
        let state = match polled {
            Poll::Ready(response) => State::Ready(response),
            Poll::Pending => State::Waiting(future),
        };
        Self { state, timing, is_pipelined: false }
    }

    pub fn poll(&mut self, cx: &mut Context<'_>) {
        if let State::Waiting(future) = &mut self.state
            && let Poll::Ready(response) = future.as_mut().poll(cx)
        {
            self.state = State::Ready(response);
            let now = if is_timed_coarsely(self.timing.api_key) { clock::recent() } else { clock::now() };
            self.timing.ready = now.max(self.timing.handled);
        }
    }

    /// Makes this request pipelined if it is a small parked Produce request. Returns whether it did.
    pub(crate) fn try_pipeline(&mut self) -> bool {
        self.is_pipelined = (1..=PIPELINED_BYTES).contains(&self.unacknowledged_bytes());
        self.is_pipelined
    }

    /// The memory held by a completed response that is queued behind earlier requests.
    pub fn response_bytes(&self) -> usize {
        match &self.state {
            State::Ready(Response::Parts(parts)) => parts.iter().map(Part::memory_bytes).sum(),
            _ => 0,
        }
    }

    /// The size of a Produce request that waits for its acknowledgement.
    pub(crate) fn unacknowledged_bytes(&self) -> usize {
        let waits = !self.is_ready() && self.timing.api_key == ApiKey::Produce.code();
        if waits { self.timing.request_bytes as usize } else { 0 }
    }

    pub(crate) fn is_pipelined(&self) -> bool {
        self.is_pipelined
    }

    pub fn is_ready(&self) -> bool {
        matches!(self.state, State::Ready(_))
    }

    /// Whether this is a pending long poll, which shutdown need not wait for because the client retries it.
    pub(crate) fn may_be_abandoned(&self, handler: &dyn Handler) -> bool {
        !self.is_ready()
            && ApiKey::from_code(self.timing.api_key).is_some_and(|key| handler.is_long_poll(key))
    }

    /// When the handler's first poll ended.
    pub(crate) fn handled(&self) -> Instant {
        self.timing.handled
    }

    pub fn into_response(self) -> Option<(Response, Timing)> {
        match self.state {
            State::Ready(response) => Some((response, self.timing)),
            State::Waiting(_) => None,
        }
    }
}

impl Timing {
    pub fn done(&self, sent: Instant) -> RequestDone {
        RequestDone {
            api_key: self.api_key,
            api_version: self.api_version,
            request_bytes: self.request_bytes,
            response_bytes: self.response_bytes,
            queue: self.started.saturating_duration_since(self.received),
            local: self.handled.saturating_duration_since(self.started),
            remote: self.ready.saturating_duration_since(self.handled),
            response_queue: self.sending.saturating_duration_since(self.ready),
            send: sent.saturating_duration_since(self.sending),
            total: sent.saturating_duration_since(self.received),
        }
    }
}
