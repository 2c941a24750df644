//! The requests of a connection that await a response, shared by its handles and its two tasks.

use crate::error::ClientError;
use bytes::Bytes;
use ottla_protocol::header::decode_response_header;
use ottla_protocol::{ApiKey, RequestHeader};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::{SetOnce, oneshot};

/// Receives the body of a response, or the error that closed the connection.
pub type ResponseSender = oneshot::Sender<Result<Bytes, ClientError>>;

#[derive(Debug)]
struct Pending {
    key: ApiKey,
    version: i16,
    sender: ResponseSender,
}

/// Matches responses to requests by correlation id. Every registered request is completed exactly once.
#[derive(Debug)]
pub(super) struct InFlight {
    pub address: String,
    /// The first error, which closed the connection.
    pub closed: SetOnce<ClientError>,
    next_id: AtomicI32,
    pending: Mutex<BTreeMap<i32, Pending>>,
}

impl InFlight {
    pub fn new(address: String) -> Self {
        Self { address, closed: SetOnce::new(), next_id: AtomicI32::new(0), pending: Mutex::default() }
    }

    pub fn next_id(&self) -> i32 {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    pub fn register(&self, header: &RequestHeader, sender: ResponseSender) -> Result<(), ClientError> {
        // Checking under the lock ensures that a concurrent `close` sees this request.
        let mut pending = self.pending();
        if let Some(error) = self.closed.get() {
            return Err(error.clone());
        }
        pending.insert(
            header.correlation_id,
            Pending { key: header.api_key, version: header.api_version, sender },
        );
        Ok(())
    }

    /// Delivers a response frame. Returns false if no request has its correlation id.
    pub fn complete(&self, frame: Bytes) -> bool {
        let request = frame.first_chunk().and_then(|id| self.pending().remove(&i32::from_be_bytes(*id)));
        let Some(Pending { key, version, sender }) = request else { return false };
        let decoded = decode_response_header(frame, key, version).map_err(|error| self.malformed(key, error));
        // The requester may have been cancelled.
        let _ = sender.send(decoded.map(|(_, body)| body));
        true
    }

    /// Fails all pending and future requests, unless the connection is already closed.
    pub fn close(&self, error: &ClientError) {
        if self.closed.set(error.clone()).is_ok() {
            for request in std::mem::take(&mut *self.pending()).into_values() {
                let _ = request.sender.send(Err(error.clone()));
            }
        }
    }

    /// The error that closed the connection, or else a new one with `reason`.
    pub fn closed_error(&self, reason: Option<String>) -> ClientError {
        self.closed
            .get()
            .cloned()
            .unwrap_or_else(|| ClientError::Closed { address: self.address.clone(), reason })
    }

    pub fn malformed(&self, key: ApiKey, error: impl ToString) -> ClientError {
        ClientError::Protocol {
            what: format!("cannot decode the {key} response from {}", self.address),
            reason: error.to_string(),
        }
    }

    fn pending(&self) -> MutexGuard<'_, BTreeMap<i32, Pending>> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
