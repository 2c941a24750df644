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
use crate::process::permits::Permits;

/// The bytes that all connections of one kind, clients or brokers, may hold.
#[derive(Debug, Clone)]
pub(crate) struct Budget {
    bytes: Permits,
    overdraft: Arc<Semaphore>,
}

/// The part of a budget that the connections from one address may hold together: half of it.
#[derive(Debug, Clone)]
pub struct Share {
    budget: Budget,
    bytes: Permits,
}

/// A charge, which returns to the budget when it is dropped.
#[derive(Debug)]
pub enum Charge {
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
    pub fn new(total_bytes: usize) -> Self {
        Self {
            bytes: Permits::new(total_bytes.min(u32::MAX as usize)),
            overdraft: Arc::new(Semaphore::new(1)),
        }
    }

    /// The shares must be resized afterwards.
    pub fn resize(&self, total_bytes: usize) {
        self.bytes.resize(total_bytes.min(u32::MAX as usize));
    }

    pub fn total_bytes(&self) -> usize {
        self.bytes.size()
    }

    pub(crate) fn new_share(&self) -> Share {
        Share { budget: self.clone(), bytes: Permits::new(self.total_bytes() / 2) }
    }

    /// Bytes not charged to any frame.
    pub fn available_bytes(&self) -> usize {
        self.bytes.semaphore.available_permits()
    }

    /// True if further frames may have to wait.
    pub(crate) fn is_overdrawn(&self) -> bool {
        self.overdraft.available_permits() == 0
    }
}

impl Share {
    pub fn resize(&self) {
        self.bytes.resize(self.budget.total_bytes() / 2);
    }

    pub(crate) fn try_charge(&self, bytes: usize) -> Option<Charge> {
        let take = |from: &Permits| {
            Arc::clone(&from.semaphore).try_acquire_many_owned(u32::try_from(bytes).ok()?).ok()
        };
        Some(Charge::Bytes { _of_share: take(&self.bytes)?, _of_budget: take(&self.budget.bytes)? })
    }

    /// Waits in line for `bytes` or for the overdraft, whichever is available first.
    pub fn charge(&self, bytes: usize) -> BoxFuture<Option<Charge>> {
        let Self { budget, bytes: share } = self.clone();
        let share_bytes = share.size();
        Box::pin(async move {
            let regular = async {
                let _of_share = share.semaphore.acquire_many_owned(bytes as u32).await.ok()?;
                Some(Charge::Bytes {
                    _of_share,
                    _of_budget: budget.bytes.semaphore.acquire_many_owned(bytes as u32).await.ok()?,
                })
            };
            tokio::select! {
                biased;
                permit = regular, if bytes <= share_bytes => permit,
                turn = budget.overdraft.acquire_owned() => Some(Charge::Overdraft { _turn: turn.ok()? }),
            }
        })
    }
}
