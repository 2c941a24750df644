//! Lets a process bound the memory that the responses of many connections take together.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

const RETRY_INTERVAL: Duration = Duration::from_millis(20);
const RETRIES_PER_REPORT: usize = 100;

/// Returns its memory when the last clone is dropped.
pub type Reservation = Arc<dyn Send + Sync>;

/// Grants the buffers for responses above 64 KiB. A connection is not read until it has its buffer.
pub trait ResponseMemory: Debug + Send + Sync {
    fn try_reserve(&self, bytes: usize) -> Option<Reservation>;
    /// True if connections should not keep their buffers for the next response.
    fn is_short(&self) -> bool;
    /// Called for every two seconds that a reservation has waited.
    fn report_wait(&self);
}

impl dyn ResponseMemory {
    /// Waits until `bytes` are granted.
    pub async fn reserve(&self, bytes: usize) -> Reservation {
        loop {
            for _ in 0..RETRIES_PER_REPORT {
                if let Some(reservation) = self.try_reserve(bytes) {
                    return reservation;
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            self.report_wait();
        }
    }
}

/// Compares addresses, so clones of one `Arc` are equal.
impl PartialEq for dyn ResponseMemory {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::addr_eq(self, other)
    }
}

impl Eq for dyn ResponseMemory {}
