//! The task that serves one connection.
//!
//! Each poll first polls the pending handlers, then alternates between reading and writing until neither
//! makes progress. Handlers share the task's waker instead of being spawned; [`NetConfig::max_in_flight`]
//! bounds their number.

use ottla_protocol::{ApiKey, RequestHeader};
use ottla_types::fail_point;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bytes::Bytes;
use ottla_runtime::{TcpStream, clock};
use tokio::sync::Semaphore;

use super::NetConfig;
use super::budget::Charge;
use super::disconnect::{Disconnect, linger};
use super::frame_pool::FramePool;
use super::observer::{CloseReason, Observer};
use super::pressure::{Pressure, Totals};
use super::reader::{Advance, FrameReader, Growth};
use super::registry::{MemoryUsage, Registration, Registry, Signal};
use super::request::{BoxFuture, ConnectionInfo, Handler, HandlerState, Request, Response};
use super::reserve;
use super::slot::{Slot, Timing, is_timed_coarsely};
use super::throttle::UnmuteTimer;
use super::tls::HandshakeError;
use super::transport::Transport;
use super::writer::ResponseWriter;

/// The task yields after reading this many bytes in one poll.
const YIELD_AFTER_BYTES: u64 = 1024 * 1024;
/// The task yields after spending this long in handlers in one poll.
const YIELD_AFTER_TIME: Duration = Duration::from_millis(2);
/// Up to this size, the read of a Produce or Fetch request counts towards the time of its handler.
const UNTIMED_READ_BYTES: usize = 16 << 10;
/// A connection is not read while it retains more than the guaranteed backlog divided by this.
const BACKLOG_SHARES: usize = 12;
/// A connection is not read while it has more bytes of unsent responses in memory than this.
const UNSENT_BYTES: usize = 256 * 1024;

/// This many small waiting Produce requests count as one request in flight. librdkafka sends a request per
/// partition, and only requests that were read can share a sync or a round of replication.
const PIPELINED_PER_SLOT: usize = 32;

/// State shared by all connections of a server.
pub(crate) struct Shared {
    pub config: NetConfig,
    pub handler: Arc<dyn Handler>,
    pub(crate) observer: Arc<dyn Observer>,
    pub(crate) max_request_bytes: Arc<AtomicUsize>,
    /// Bounds the connections that wait to be closed for exceeding a quota.
    pub throttled: Arc<Semaphore>,
    pub(crate) pressure: Arc<Totals>,
    pub pool: Arc<FramePool>,
    pub registry: Arc<Registry>,
}

impl Shared {
    pub(crate) fn is_over_connection_limit(&self) -> bool {
        self.registry.open_connections() > self.registry.max_connections()
    }
}

pub struct Connection {
    shared: Arc<Shared>,
    stream: Transport,
    info: Arc<ConnectionInfo>,
    registration: Registration,
    reader: FrameReader,
    pressure: Pressure,
    charging: Option<(Growth, BoxFuture<Option<Charge>>)>,
    /// The memory of the responses in `slots`.
    ready_bytes: usize,
    /// The start of the last read, which completed every request that is buffered.
    read_at: Instant,
    /// Time spent in handlers during this poll.
    busy: Duration,
    /// The coarse time at which `timeout` or `progress` last changed.
    progress_ms: u64,
    slots: VecDeque<Slot>,
    handler_state: HandlerState,
    /// A copy of the waker in the registry, which can be compared without a lock.
    registered_waker: Waker,
    /// This poll has found the socket empty, so the task is woken when that changes.
    awaits_input: bool,
    writer: ResponseWriter,
    unmute: UnmuteTimer,
    draining: bool,
    /// Set by [`Response::Close`]: stop reading, flush the queued responses, then close.
    closing: bool,
    /// The reader's and writer's progress counters when the deadline was last set.
    progress: (u32, u64),
    timeout: Timeout,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Timeout {
    Unset,
    Never,
    Idle,
    SlowSender,
    SlowReceiver,
}

impl Connection {
    pub fn new(
        shared: Arc<Shared>,
        stream: TcpStream,
        info: Arc<ConnectionInfo>,
        registration: Registration,
    ) -> Self {
        if let Some(limits) = shared.config.sasl.get(&*info.listener) {
            info.require_sasl(*limits, shared.registry.coarse_ms());
        }
        let reader = FrameReader::new(Arc::clone(&shared.max_request_bytes), Arc::clone(&shared.pool));
        Self {
            pressure: Pressure::new(Arc::clone(&shared.pressure)),
            shared,
            stream: Transport::new(stream),
            info,
            registration,
            reader,
            charging: None,
            ready_bytes: 0,
            read_at: Instant::now(),
            busy: Duration::ZERO,
            progress_ms: 0,
            slots: VecDeque::new(),
            handler_state: None,
            registered_waker: Waker::noop().clone(),
            awaits_input: false,
            writer: ResponseWriter::default(),
            unmute: UnmuteTimer::default(),
            draining: false,
            closing: false,
            progress: (0, 0),
            timeout: Timeout::Unset,
        }
    }

    /// Serves the connection until it closes.
    pub async fn run(mut self) {
        let listener = self.info.listener.clone();
        self.shared.observer.connection_opened(&listener);
        let end = match self.accept_tls().await {
            Ok(()) => poll_fn(|cx| self.poll(cx)).await,
            Err(error) => error.into(),
        };
        if let Disconnect::Length(bad) = &end
            && let Some(bytes) = self.reader.oversized_bytes(*bad)
        {
            *self.shared.registry.oversized.lock() = Some((Instant::now(), bytes));
        }
        self.slots.clear();
        self.handler_state = None;
        self.info.close_reason.get_or_init(|| end.reason());
        self.shared.handler.connection_closed(&self.info);
        self.shared.observer.connection_closed(&listener, end.reason());
        end.log(&self.info, &*self.shared.handler);
        let (socket, mut unsent) = self.stream.into_socket();
        if let Some(final_bytes) = end.final_bytes() {
            // Closing with unread input sends a reset, which could discard the last responses. The future is
            // boxed so that idle connections do not carry its buffer and timer.
            drop((self.reader, self.charging, self.pressure));
            unsent.extend_from_slice(final_bytes);
            Box::pin(linger(socket, &unsent)).await;
        }
    }

    async fn accept_tls(&mut self) -> Result<(), HandshakeError> {
        let Some(tls) =
            self.shared.config.tls.get(&*self.info.listener).filter(|_| !self.info.is_delegated())
        else {
            return Ok(());
        };
        self.timeout = Timeout::Idle;
        self.publish_deadline();
        Box::pin(tls.accept(&mut self.stream, &self.info, &self.registration)).await
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Disconnect> {
        if !self.registered_waker.will_wake(cx.waker()) {
            self.registration.entry.register(cx.waker());
            self.registered_waker = cx.waker().clone();
        }
        if self.info.is_bulk.load(Relaxed) {
            std::task::ready!(ottla_runtime::poll_bulk_thread(cx));
        }
        self.info.throttle.task_resumed();
        self.awaits_input = false;
        (self.ready_bytes, self.busy) = (0, Duration::ZERO);
        for slot in &mut self.slots {
            let may_append = self.info.is_paused() && slot.unacknowledged_bytes() > 0;
            self.registration.watching(may_append, self.stream.socket(), || slot.poll(cx));
            self.ready_bytes += slot.response_bytes();
        }
        self.pressure.set_unacknowledged(self.slots.iter().map(Slot::unacknowledged_bytes).sum());
        if !self.info.awaits_disk() {
            self.pressure.release();
        }
        match self.poll_work(cx) {
            Ok(()) => {
                self.unmute.poll(&self.info.throttle, cx);
                self.park();
                self.info.throttle.task_parked();
                Poll::Pending
            }
            Err(end) => Poll::Ready(end),
        }
    }

    /// Reads and writes until neither progresses. An error closes the connection.
    fn poll_work(&mut self, cx: &mut Context<'_>) -> Result<(), Disconnect> {
        let turn = self.reader.received();
        loop {
            match self.registration.entry.signal() {
                Some(Signal::Close(reason)) => return Err(Disconnect::Signalled(reason.name(), reason)),
                Some(Signal::Drain) => self.draining = true,
                None => {}
            }
            let read = self.poll_read_burst(cx)?;
            self.queue_ready();
            // With TLS, a response can end without a further write, and so make room for the next request.
            let before = (self.writer.written(), self.writer.len());
            let flushed = self.writer.poll_flush(&mut self.stream, &*self.shared.observer, cx)?.is_ready();
            if self.writer.is_empty() {
                if self.slots.is_empty() && (self.closing || self.info.has_failed_authentication()) {
                    return Err(Disconnect::Handler);
                }
                if self.draining && self.slots.iter().all(|slot| slot.may_be_abandoned(&*self.shared.handler))
                {
                    return Err(Disconnect::Drained);
                }
            }
            if !read && (before == (self.writer.written(), self.writer.len()) || !flushed) {
                return Ok(());
            }
            if self.reader.received() - turn > YIELD_AFTER_BYTES || self.busy > YIELD_AFTER_TIME {
                cx.waker().wake_by_ref();
                return Ok(());
            }
        }
    }

    /// Dispatches buffered frames, reading from the socket at most once. Returns whether it made progress.
    fn poll_read_burst(&mut self, cx: &mut Context<'_>) -> Result<bool, Disconnect> {
        let mut may_read = !self.awaits_input;
        let mut moved = false;
        while !self.draining && !self.closing && self.can_accept_request() && self.busy <= YIELD_AFTER_TIME {
            self.reader.set_sasl_limit(self.info.unauthenticated().map(|state| state.max_frame_bytes));
            match self.reader.advance()? {
                Advance::Frame(frame, charge) => {
                    moved = true;
                    let now = clock::recent();
                    let handled = self.dispatch(frame, charge, now, cx)?;
                    self.busy += handled - now;
                }
                _ if !may_read => break,
                Advance::Grow(length) if self.poll_grow(length, cx).is_pending() => break,
                Advance::Grow(_) | Advance::Read => {
                    if !self.poll_fill(cx)? {
                        break;
                    }
                    moved = true;
                    may_read = false;
                }
            }
        }
        Ok(moved)
    }

    fn can_accept_request(&self) -> bool {
        let pipelined = self.pressure.pipelined();
        let slots = self.slots.len() - pipelined + pipelined.div_ceil(PIPELINED_PER_SLOT);
        slots + self.writer.len() < self.shared.config.max_in_flight
            && self.ready_bytes + self.writer.memory_bytes() <= UNSENT_BYTES
            && self.info.retained_bytes() <= self.shared.registry.guaranteed_backlog_bytes() / BACKLOG_SHARES
            && (self.reader.holds_buffer()
                || self.pressure.allows_request(self.shared.registry.budget.total_bytes() / 2))
            && !self.info.is_paused()
            && self.info.session_allows_request(self.slots.is_empty())
    }

    /// Grows the current frame's buffer as soon as the budget allows.
    fn poll_grow(&mut self, length: usize, cx: &mut Context<'_>) -> Poll<()> {
        let Some(growth) = self.reader.plan_growth(length, &self.stream, self.pressure.is_disk_behind())
        else {
            return Poll::Ready(());
        };
        let share = self.registration.share(self.info.is_broker());
        if growth.charge == 0 {
            self.reader.grow(growth, None);
        } else if let Some(permit) = share.try_charge(growth.charge) {
            self.reader.grow(growth, Some(permit));
        } else {
            let widened = growth.widened();
            let (growth, charging) =
                self.charging.get_or_insert_with(|| (widened, share.charge(widened.charge)));
            self.reader.grow(*growth, std::task::ready!(charging.as_mut().poll(cx)));
        }
        self.charging = None;
        self.progress_ms = self.shared.registry.coarse_ms();
        Poll::Ready(())
    }

    /// Reads once. Returns `false` if the socket has no data.
    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Result<bool, Disconnect> {
        loop {
            match self.stream.poll_read_ready(cx) {
                Poll::Pending => {
                    self.awaits_input = true;
                    return Ok(false);
                }
                Poll::Ready(ready) => ready.map_err(Disconnect::Read)?,
            }
            self.read_at = clock::recent();
            match self.reader.fill(&mut self.stream) {
                Ok(0) => return Err(Disconnect::PeerClosed),
                Ok(bytes) => {
                    if bytes > UNTIMED_READ_BYTES {
                        clock::now();
                    }
                    return Ok(true);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(Disconnect::Read(error)),
            }
        }
    }

    /// Starts the handler for a frame and returns the time at which its first poll ended.
    fn dispatch(
        &mut self,
        frame: Bytes,
        charges: Vec<Charge>,
        started: Instant,
        cx: &mut Context<'_>,
    ) -> Result<Instant, Disconnect> {
        if let Some(successor) = self.info.successor.get().cloned() {
            *self.registration.entry.info.lock() = Arc::downgrade(&successor);
            self.info = successor;
        }
        let request_bytes = frame.len() as u64;
        let (header, body) = self.info.decode_frame(frame)?;
        // A response that is still being sent may be a part of the backlog, and this request's follows it anyway.
        if header.api_key != ApiKey::Fetch && self.writer.is_empty() {
            self.info.is_bulk.store(false, Relaxed);
        }
        // Brokers and clients both begin with these requests.
        let is_screened = self.info.is_provisional()
            && !matches!(
                header.api_key,
                ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate
            );
        if is_screened {
            self.screen(&header)?;
        }
        let started = if is_timed_coarsely(header.api_key.code()) { started } else { clock::now() };
        let timing = Timing {
            api_key: header.api_key.code(),
            api_version: header.api_version,
            request_bytes,
            response_bytes: 0,
            received: self.read_at,
            started,
            handled: started,
            ready: started,
            sending: started,
        };
        let request = Request { header, body, connection: Arc::clone(&self.info) };
        let future = self.shared.handler.handle(request, &mut self.handler_state);
        let mut charges = Some(charges);
        fail_point!("produce-keeps-budget", let future = { let kept = charges.take(); Box::pin(async { (kept, future.await).1 }) });
        let may_append = timing.api_key == ApiKey::Produce.code();
        let mut slot =
            self.registration.watching(may_append, self.stream.socket(), || Slot::start(future, timing, cx));
        self.ready_bytes += slot.response_bytes();
        self.pressure.add_unacknowledged(slot.unacknowledged_bytes());
        if let Some(charges) = charges.take_if(|_| self.info.awaits_disk()) {
            self.pressure.hold(charges, request_bytes as usize);
        }
        if !self.slots.is_empty()
            && self.pressure.allows_pipelining(self.shared.registry.budget.total_bytes() / 2)
            && slot.try_pipeline()
        {
            self.pressure.set_pipelined(self.pressure.pipelined() + 1);
        }
        let handled = slot.handled();
        self.slots.push_back(slot);
        if is_screened && self.info.is_provisional() { Err(Disconnect::TooMany) } else { Ok(handled) }
    }

    /// Decides by its first request whether a provisional connection may stay.
    fn screen(&self, header: &RequestHeader) -> Result<(), Disconnect> {
        if header.client_id.as_deref().is_some_and(reserve::is_tool) {
            self.info.mark_as_tool();
        }
        let may_stay = self.info.is_tool() || !self.shared.is_over_connection_limit();
        self.info.set_provisional(!may_stay);
        // Only the handler can tell whether the sender is a broker. A consumer's fetch has no side effects.
        let may_be_broker = header.api_key.is_inter_broker() || header.api_key == ApiKey::Fetch;
        if may_stay || may_be_broker { Ok(()) } else { Err(Disconnect::TooMany) }
    }

    /// Moves completed responses to the writer, in request order.
    fn queue_ready(&mut self) {
        while !self.closing && self.slots.front().is_some_and(Slot::is_ready) {
            self.pressure
                .set_pipelined(self.pressure.pipelined() - usize::from(self.slots[0].is_pipelined()));
            self.ready_bytes -= self.slots[0].response_bytes();
            let Some((response, mut timing)) = self.slots.pop_front().and_then(Slot::into_response) else {
                return;
            };
            timing.sending = clock::recent().max(timing.ready);
            match response {
                Response::Parts(parts) => self.writer.push(parts, timing),
                Response::None => self.shared.observer.request_done(&timing.done(timing.sending)),
                Response::Close => {
                    self.closing = true;
                    self.pressure.set_pipelined(0);
                    self.slots.clear();
                }
            }
        }
    }

    /// Frees spare memory and publishes the deadline and memory usage before the task sleeps.
    fn park(&mut self) {
        let between_requests = self.slots.is_empty() && self.writer.is_empty();
        let buffered_bytes = self.reader.shrink() + self.stream.memory_bytes();
        if self.draining || self.closing || !self.can_accept_request() {
            // A charge that is not polled would block the connections behind it.
            self.charging = None;
        }
        if between_requests && !self.reader.is_mid_frame() {
            self.writer.shrink();
            if self.slots.capacity() > 4 {
                self.slots = VecDeque::new();
            }
        }
        let timeout = if !self.writer.is_empty() {
            Timeout::SlowReceiver
        } else if self.charging.is_some() || !self.slots.is_empty() {
            Timeout::Never
        } else if (self.reader.is_mid_frame() || self.stream.has_unread()) && !self.info.throttle.is_muted() {
            Timeout::SlowSender
        } else {
            Timeout::Idle
        };
        let progress = (self.reader.progress(), self.writer.written());
        let awaits_sender = self.reader.holds_buffer() && self.charging.is_none();
        if timeout != self.timeout || progress != self.progress {
            self.timeout = timeout;
            self.progress = progress;
            self.progress_ms = self.shared.registry.coarse_ms();
            self.publish_deadline();
        }
        self.registration.report_usage(MemoryUsage {
            backlog_bytes: buffered_bytes
                + self.info.retained_bytes().saturating_sub(self.pressure.charged_bytes())
                + self.ready_bytes
                + self.writer.memory_bytes(),
            awaits_sender,
            awaits_budget: self.charging.is_some(),
            is_broker: self.info.is_broker(),
            since_ms: self.progress_ms,
        });
    }

    fn publish_deadline(&self) {
        let config = &self.shared.config;
        let (after, reason) = match self.timeout {
            Timeout::Never | Timeout::Unset => (None, CloseReason::Idle),
            Timeout::SlowSender => (Some(config.slow_sender_timeout), CloseReason::SlowSender),
            // A paused consumer may leave responses unread for up to the idle timeout.
            Timeout::SlowReceiver => (config.idle_timeout, CloseReason::Idle),
            Timeout::Idle => {
                (config.idle_timeout.map(|idle| idle.saturating_add(self.info.job_time())), CloseReason::Idle)
            }
        };
        let now = self.shared.registry.coarse_ms();
        let at = after.map_or(u64::MAX, |after| now.saturating_add(after.as_millis() as u64));
        match self.info.unauthenticated().filter(|state| state.deadline_ms < at) {
            Some(state) => self.registration.entry.set_deadline(state.deadline_ms, CloseReason::SaslTimeout),
            None => self.registration.entry.set_deadline(at, reason),
        }
    }
}
