//! Permission to stop without a restart permit, for a full cluster shutdown that has already lost its
//! controller.

use std::time::{Duration, Instant};
use tokio::sync::watch;

/// A time-limited clearance, granted through the cluster admin API.
#[derive(Debug)]
pub struct LetGo {
    until: watch::Sender<Option<Instant>>,
}

impl Default for LetGo {
    fn default() -> Self {
        Self { until: watch::Sender::new(None) }
    }
}

impl LetGo {
    /// Grants the clearance for `time` from now, replacing any earlier grant.
    pub fn hold_for(&self, time: Duration) {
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

    async fn may_go(let_go: &LetGo) -> bool {
        tokio::time::timeout(Duration::ZERO, let_go.granted()).await.is_ok()
    }

    #[tokio::test]
    async fn it_may_go_from_when_it_is_told_until_the_time_is_over() {
        let let_go = LetGo::default();
        assert!(!may_go(&let_go).await);
        let told = async { let_go.hold_for(Duration::from_secs(60)) };
        tokio::join!(let_go.granted(), told);
        assert!(may_go(&let_go).await);
        let_go.hold_for(Duration::ZERO);
        assert!(!may_go(&let_go).await);
    }
}
