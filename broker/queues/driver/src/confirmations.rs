//! Lets many share-partitions wait for one confirmation that this broker's metadata is current.

use ottla_node::metadata::Metadata;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;
use tokio::sync::Mutex;

const TIMEOUT: Duration = Duration::from_secs(5);
const BACKOFF: Duration = Duration::from_millis(100);

/// Attempts are numbered from 1, and run one at a time.
#[derive(Debug, Default)]
pub(super) struct Confirmations {
    last_begun: AtomicU64,
    last_successful: Mutex<u64>,
}

impl Confirmations {
    /// Returns once the published image has every change that was committed before this call.
    pub async fn wait(&self, metadata: &Metadata) {
        if metadata.is_standalone() {
            return;
        }
        let too_early = self.last_begun.load(SeqCst);
        let mut last_successful = self.last_successful.lock().await;
        while *last_successful <= too_early {
            let attempt = self.last_begun.fetch_add(1, SeqCst) + 1;
            if metadata.confirm(TIMEOUT).await {
                *last_successful = attempt;
            } else {
                tokio::time::sleep(BACKOFF).await;
            }
        }
    }
}
