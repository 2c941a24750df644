//! Permission to stop without a restart permit, for a full cluster shutdown that has already lost its
//! controller.

use std::time::{Duration, Instant};
use tokio::sync::watch;

/// A time-limited clearance, granted through the cluster admin API.
#[derive(Debug)]
pub struct ShutdownClearance {
    until: watch::Sender<Option<Instant>>,
}

impl Default for ShutdownClearance {
    fn default() -> Self {
        Self { until: watch::Sender::new(None) }
    }
}

impl ShutdownClearance {
    /// Grants the clearance for `time` from now, replacing any earlier grant.
    pub fn grant_for(&self, time: Duration) {
        self.until.send_replace(Instant::now().checked_add(time));
    }

    /// Resolves as soon as an unexpired clearance exists.
    pub async fn granted(&self) {
        let mut until = self.until.subscribe();
        let is_granted = |until: &Option<Instant>| until.is_some_and(|until| Instant::now() < until);
        if until.wait_for(is_granted).await.is_err() {
            // The channel cannot close, because `self` owns the sender.
            std::future::pending().await
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn is_granted(clearance: &ShutdownClearance) -> bool {
        tokio::time::timeout(Duration::ZERO, clearance.granted()).await.is_ok()
    }

    #[tokio::test]
    async fn a_clearance_holds_from_its_grant_until_it_expires() {
        let clearance = ShutdownClearance::default();
        assert!(!is_granted(&clearance).await);
        let grant = async { clearance.grant_for(Duration::from_secs(60)) };
        tokio::join!(clearance.granted(), grant);
        assert!(is_granted(&clearance).await);
        clearance.grant_for(Duration::ZERO);
        assert!(!is_granted(&clearance).await);
    }
}
