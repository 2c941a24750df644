//! The memory budget for large request frames that are still arriving.
//!
//! A frame is charged as its buffer grows, and until its handler has been polled once. A request that then
//! waits, for replicas or for a group, holds none of the budget. While a connection waits for the budget it
//! is not read, so the pressure reaches the sender through TCP.
//!
//! Frames that each hold a part could wait for each other forever, so one frame at a time may overdraw the
//! budget. The bound is the budget plus one frame of the largest allowed size.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::request::BoxFuture;

/// The bytes that all connections of one kind, clients or brokers, may hold.
#[derive(Debug, Clone)]
pub(crate) struct Budget {
    bytes: Arc<Semaphore>,
    overdraft: Arc<Semaphore>,
    share_bytes: usize,
}

/// The part of a budget that the connections from one address may hold together: half of it.
#[derive(Debug, Clone)]
pub(crate) struct Share {
    budget: Budget,
    bytes: Arc<Semaphore>,
}

/// A charge, which returns to the budget when it is dropped.
#[derive(Debug)]
pub(crate) enum Charge {
    Bytes {
        _of_share: OwnedSemaphorePermit,
        _of_budget: OwnedSemaphorePermit,
    },
    /// Covers the rest of the frame, whatever its size.
    Overdraft {
        _turn: OwnedSemaphorePermit,
    },
}

impl Budget {
    pub(crate) fn new(total_bytes: usize) -> Self {
        let total = total_bytes.min(u32::MAX as usize);
        Self {
            bytes: Arc::new(Semaphore::new(total)),
            overdraft: Arc::new(Semaphore::new(1)),
            share_bytes: total / 2,
        }
    }

    pub(crate) fn new_share(&self) -> Share {
        Share { budget: self.clone(), bytes: Arc::new(Semaphore::new(self.share_bytes)) }
    }

    /// Bytes not charged to any frame.
    pub(crate) fn available_bytes(&self) -> usize {
        self.bytes.available_permits()
    }

    /// True if further frames may have to wait.
    pub(crate) fn is_overdrawn(&self) -> bool {
        self.overdraft.available_permits() == 0
    }
}

impl Share {
    pub(crate) fn try_charge(&self, bytes: usize) -> Option<Charge> {
        let take =
            |from: &Arc<Semaphore>| Arc::clone(from).try_acquire_many_owned(u32::try_from(bytes).ok()?).ok();
        Some(Charge::Bytes { _of_share: take(&self.bytes)?, _of_budget: take(&self.budget.bytes)? })
    }

    /// Waits in line for `bytes` or for the overdraft, whichever is available first.
    pub(crate) fn charge(&self, bytes: usize) -> BoxFuture<Option<Charge>> {
        let Self { budget, bytes: share } = self.clone();
        Box::pin(async move {
            let regular = async {
                let _of_share = share.acquire_many_owned(bytes as u32).await.ok()?;
                Some(Charge::Bytes {
                    _of_share,
                    _of_budget: budget.bytes.acquire_many_owned(bytes as u32).await.ok()?,
                })
            };
            tokio::select! {
                biased;
                permit = regular, if bytes <= budget.share_bytes => permit,
                turn = budget.overdraft.acquire_owned() => Some(Charge::Overdraft { _turn: turn.ok()? }),
            }
        })
    }
}
