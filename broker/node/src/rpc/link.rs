//! A connection to one peer that reconnects whenever it breaks.
//!
//! Invariants:
//! - Sending never blocks. Messages are dropped if the queue is full or the peer is unreachable.
//! - Every request completes once, with a response or with [`NoResponse`].
//! - The loss of each established connection is reported once, and once more if the peer has exited.

use super::connector::{Connector, SILENCE_TIMEOUT, Verified};
use super::outage::Outage;
use super::wire::Handshake;
use super::{PeerFailure, pieces};
use bytes::Bytes;
use ottla_client::{ClientOptions, Connection, ResponseSender};
use ottla_protocol::ApiKey;
use ottla_runtime::pooled;
use ottla_types::BrokerId;
use ottla_types::backoff::Backoff;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

const QUEUE_CAPACITY: usize = 512;
/// Bounds the one-way messages in the queue. One message counts for at most three quarters of this, so a snapshot of
/// any size fits, but not a second copy.
const QUEUE_BYTES: usize = 32 << 20;
const MAX_RESPONSE_BYTES: usize = 64 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A peer that does not read a message within this time is considered hung.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// Refusals count as an exit for this long after a break. Later, the peer may be back at another address.
const EXIT_EVIDENCE: Duration = Duration::from_secs(1);
const RECONNECT_BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));

/// A request failed or timed out. The peer may or may not have handled it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("no response from the broker")]
pub struct NoResponse;

#[derive(Debug)]
struct Message {
    key: ApiKey,
    version: i16,
    body: Bytes,
    response: Option<ResponseSender>,
    _queue_bytes: Option<OwnedSemaphorePermit>,
}

/// The handle of a link. Its task ends when the last clone is dropped.
#[derive(Debug, Clone)]
pub struct Link {
    queue: mpsc::Sender<Message>,
    queue_bytes: Arc<Semaphore>,
    status: Arc<Status>,
}

#[derive(Debug, Default)]
struct Status {
    is_down: AtomicBool,
    has_exited: AtomicBool,
}

pub struct LinkOptions {
    pub peer: BrokerId,
    pub connector: Arc<Connector>,
    pub handshake: Handshake,
    /// Receives a failure whenever an established connection breaks.
    pub failures: mpsc::UnboundedSender<PeerFailure>,
}

impl Link {
    /// Starts connecting in the background. Messages sent meanwhile are queued.
    pub fn start(options: LinkOptions, runtime: &tokio::runtime::Handle) -> Self {
        let (queue, receiver) = mpsc::channel(QUEUE_CAPACITY);
        let status = Arc::<Status>::default();
        runtime.spawn(pooled(run(options, receiver, status.clone())));
        Self { queue, queue_bytes: Arc::new(Semaphore::new(QUEUE_BYTES)), status }
    }

    /// True from a failure until the next successful connect; false during the first attempt.
    pub fn is_down(&self) -> bool {
        self.status.is_down.load(Ordering::Relaxed)
    }

    /// True if the peer was connected, and nothing listens at its address any more.
    pub fn has_exited(&self) -> bool {
        self.status.has_exited.load(Ordering::Relaxed)
    }

    /// Sends a one-way message on a best-effort basis.
    pub fn send(&self, key: ApiKey, body: Bytes) {
        let cost = body.len().min(QUEUE_BYTES / 4 * 3) as u32;
        if let Ok(permit) = self.queue_bytes.clone().try_acquire_many_owned(cost) {
            let _ = self.queue.try_send(Message {
                key,
                version: 0,
                body,
                response: None,
                _queue_bytes: Some(permit),
            });
        }
    }

    /// Sends a request and waits without a time limit. Cancelling it leaves the connection open, so that a slow
    /// controller is not suspected of being dead.
    pub async fn request(&self, key: ApiKey, version: i16, body: Bytes) -> Result<Bytes, NoResponse> {
        let (sender, receiver) = oneshot::channel();
        self.queue
            .try_send(Message { key, version, body, response: Some(sender), _queue_bytes: None })
            .map_err(|_| NoResponse)?;
        receiver.await.ok().and_then(Result::ok).ok_or(NoResponse)
    }
}

async fn run(link: LinkOptions, mut queue: mpsc::Receiver<Message>, status: Arc<Status>) {
    let options = ClientOptions {
        client_id: String::new(),
        connect_timeout: CONNECT_TIMEOUT,
        silence_timeout: Some(SILENCE_TIMEOUT),
        write_timeout: Some(WRITE_TIMEOUT),
        max_response_bytes: MAX_RESPONSE_BYTES,
        ..ClientOptions::default()
    };
    let outage = Outage::default();
    let mut backoff = RECONNECT_BACKOFF;
    let mut lost_at: Option<tokio::time::Instant> = None;
    loop {
        let attempt = link.connector.connect(link.peer, &link.handshake, &options).await;
        if let Some(address) = link.connector.book.address(link.peer) {
            outage.record(link.peer, &address, &attempt);
        }
        status.is_down.store(attempt.is_err(), Ordering::Relaxed);
        let is_refused =
            attempt.as_ref().is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused);
        let has_exited = is_refused && lost_at.is_some_and(|at| at.elapsed() < EXIT_EVIDENCE);
        if !status.has_exited.swap(has_exited, Ordering::Relaxed) && has_exited {
            let _ = link.failures.send(PeerFailure::Disconnected(link.peer));
        }
        if let Ok(Verified { connection, process, .. }) = attempt {
            backoff.reset();
            let piece_bytes = process.map(|process| process.piece_bytes);
            tokio::select! {
                biased;
                () = connection.closed() => {}
                () = forward(&mut queue, &connection, piece_bytes) => return,
            }
            lost_at = Some(tokio::time::Instant::now());
            status.is_down.store(true, Ordering::Relaxed);
            let _ = link.failures.send(PeerFailure::Disconnected(link.peer));
        }
        // Queued requests fail now, so that their callers can try another broker. Raft messages would be stale.
        while queue.try_recv().is_ok() {}
        if queue.is_closed() {
            return;
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

/// Passes messages to the connection until all handles of the link are dropped. Raft messages above the peer's
/// `piece_bytes` are split.
async fn forward(queue: &mut mpsc::Receiver<Message>, connection: &Connection, piece_bytes: Option<usize>) {
    while let Some(Message { key, version, body, response, _queue_bytes }) = queue.recv().await {
        if key == ApiKey::PeerQuorum
            && body.len() > pieces::MIN_PIECE_BYTES
            && let Some(piece_bytes) = piece_bytes.filter(|limit| body.len() > *limit)
        {
            for piece in pieces::split(&body, piece_bytes) {
                let _ = connection.enqueue_raw(key, version, &piece, None).await;
            }
            continue;
        }
        // A failure reaches the requester through its channel.
        let _ = connection.enqueue_raw(key, version, &body, response).await;
    }
}
