//! Options common to all clients.

use crate::ResponseMemory;
use ottla_security::sasl::Login;
use ottla_security::tls::ClientTls;
use ottla_types::limits;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientOptions {
    /// Identifies the client in the broker's logs and metrics.
    pub client_id: String,
    pub connect_timeout: Duration,
    /// Time allowed for a response, in addition to any wait that the request itself specifies.
    pub request_timeout: Duration,
    /// How long retriable failures are retried.
    pub retry_timeout: Duration,
    /// Closes the connection when the peer's TCP stack acknowledges nothing for this long. With `None`, only
    /// request timeouts detect a dead peer.
    pub silence_timeout: Option<Duration>,
    /// Closes a connection on which writing one request takes longer. This detects a hung broker even if only
    /// one-way requests are sent.
    pub write_timeout: Option<Duration>,
    pub max_response_bytes: usize,
    /// Bounds the responses of all connections that share it; `None` bounds only each response.
    pub response_memory: Option<Arc<dyn ResponseMemory>>,
    /// Receives the cause when an operation has been waiting or retrying for three seconds.
    pub on_delay: DelayListener,
    /// Encrypts all connections; `None` connects in plaintext.
    pub tls: Option<ClientTls>,
    /// Authenticates all connections; `None` connects without SASL.
    pub sasl: Option<Login>,
    /// Makes each request write and read the socket itself, which saves two tasks. Such a connection carries one
    /// request at a time, and none without a response. Only a request notices that the broker has closed it.
    pub is_lock_step: bool,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            client_id: "ottla".to_owned(),
            connect_timeout: Duration::from_secs(10),
            request_timeout: Duration::from_secs(30),
            retry_timeout: Duration::from_secs(30),
            silence_timeout: None,
            write_timeout: None,
            max_response_bytes: limits::RESPONSE_BYTES,
            response_memory: None,
            on_delay: DelayListener(None),
            tls: None,
            sasl: None,
            is_lock_step: false,
        }
    }
}

/// A function that is called repeatedly while an operation is delayed. It must not block.
#[derive(Debug, Clone, Copy)]
pub struct DelayListener(pub Option<fn(&dyn Display)>);

/// Compares addresses, so copies of a listener are equal.
impl PartialEq for DelayListener {
    fn eq(&self, other: &Self) -> bool {
        match (self.0, other.0) {
            (Some(ours), Some(theirs)) => std::ptr::fn_addr_eq(ours, theirs),
            (ours, theirs) => ours.is_none() && theirs.is_none(),
        }
    }
}

impl Eq for DelayListener {}

impl DelayListener {
    /// A leader election takes less than this.
    const THRESHOLD: Duration = Duration::from_secs(3);

    /// Reports the latest error of an operation that has been failing for `elapsed`.
    pub(crate) fn retrying(self, elapsed: Duration, cause: &dyn Display) {
        if let Some(listener) = self.0.filter(|_| elapsed >= Self::THRESHOLD) {
            listener(cause);
        }
    }

    /// Awaits `work`, and reports `cause` for as long as it is overdue.
    pub(crate) async fn during<T>(self, cause: impl Fn() -> String, work: impl Future<Output = T>) -> T {
        let Some(listener) = self.0 else { return work.await };
        let mut work = std::pin::pin!(work);
        loop {
            match tokio::time::timeout(Self::THRESHOLD, &mut work).await {
                Ok(done) => return done,
                Err(_) => listener(&cause()),
            }
        }
    }
}
