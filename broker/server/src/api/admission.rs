//! Admission control by decoded size, which can be hundreds of times a request's size on the wire.
//!
//! Small and inter-broker requests are admitted immediately. Large ones queue, and the largest run off the
//! network threads.

use super::row::Wait;
use super::{Context, table};
use bytes::Bytes;
pub(super) use ottla_node::config::ELEMENT_BYTES;
use ottla_node::config::MemoryBudget;
use ottla_node::network::Response;
use ottla_node::process::permits::Permits;
use ottla_node::process::{blocking, memory};
use ottla_protocol::count_elements;
use parking_lot::Mutex;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Requests with fewer elements never wait for admission.
const SMALL_ELEMENTS: usize = 256;
/// Requests with this many elements would block a network thread for milliseconds.
const HEAVY_ELEMENTS: usize = 2_000;
/// After this wait a request is admitted anyway, and only the backlog limit applies to it.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(2);
/// Each waiter for a large decompression occupies a thread.
const DECOMPRESSION_WAITERS: usize = 32;

/// Limits the concurrency of large requests and large decompressions.
#[derive(Debug)]
pub struct Admission {
    memory: MemoryBudget,
    elements: Permits,
    /// Admits one large listing at a time.
    pub(super) listing: Semaphore,
    heavy: Semaphore,
    decompression_waiters: Semaphore,
    decompression: Mutex<()>,
}

impl Admission {
    /// Derives the limits from the memory limit.
    pub fn new(memory: &MemoryBudget) -> Self {
        Self {
            memory: memory.clone(),
            elements: Permits::new(memory.elements()),
            listing: Semaphore::new(1),
            heavy: Semaphore::new(1),
            decompression_waiters: Semaphore::new(DECOMPRESSION_WAITERS),
            decompression: Mutex::new(()),
        }
    }

    /// Follows the memory limit. Call this every few seconds.
    pub fn resize(&self) {
        self.elements.resize(self.memory.elements());
    }

    /// The number of elements in a request, estimated if it is small. Fails if it is malformed or has too
    /// many.
    pub(super) fn measure(&self, context: &Context, body: &Bytes) -> Result<usize, String> {
        if body.len() < SMALL_ELEMENTS {
            return Ok(body.len() / 32);
        }
        let max = if context.connection.is_broker() {
            self.memory.broker_elements()
        } else {
            self.memory.elements()
        };
        count_elements(context.key, context.version, body, max).map_err(|error| error.to_string())
    }

    /// Waits until a request of this size is admitted, then runs its `handler`.
    pub(super) async fn run(
        &self,
        context: &Context,
        bytes: usize,
        elements: usize,
        mut handler: Pin<&mut impl Future<Output = Response>>,
    ) -> Response {
        let connection = &context.connection;
        let is_exempt = elements < SMALL_ELEMENTS || connection.is_broker();
        let _permits = if is_exempt || table::wait(context.key) != Wait::Brief {
            None
        } else {
            let acquire = tokio::time::timeout(
                ADMISSION_TIMEOUT,
                self.elements.semaphore.acquire_many(elements as u32),
            );
            connection.in_order(acquire).await.ok()
        };
        let is_heavy = !is_exempt && elements >= HEAVY_ELEMENTS;
        let heavy_permit = if is_heavy { connection.in_order(self.heavy.acquire()).await.ok() } else { None };
        context.retained.set(bytes + context.client_id.len() + elements * ELEMENT_BYTES);
        if let Some(_guard) = heavy_permit {
            let mut first_poll = |cx: &mut std::task::Context<'_>| {
                let polled = handler.as_mut().poll(cx);
                if elements > self.memory.elements() / 16 {
                    memory::release_freed();
                }
                polled
            };
            if let Poll::Ready(response) =
                poll_fn(|cx| Poll::Ready(blocking::run_if(true, || first_poll(cx)))).await
            {
                return response;
            }
        }
        handler.await
    }

    /// Runs `work` in turn with the largest requests, for a small request whose response can be large.
    pub(super) async fn run_heavy<R>(&self, work: impl FnOnce() -> R) -> R {
        let _permit = self.heavy.acquire().await;
        blocking::run_if(true, work)
    }

    /// Runs one large decompression at a time, off the network threads; `None` if too many are waiting.
    pub(super) fn decompress<R>(&self, work: impl FnOnce() -> R) -> Option<R> {
        let _waiter = self.decompression_waiters.try_acquire().ok()?;
        Some(blocking::run_if(true, || {
            let _guard = self.decompression.lock();
            work()
        }))
    }
}
