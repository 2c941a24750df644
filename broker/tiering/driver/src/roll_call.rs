//! Both sides of a [roll call](ottla_bucket::roll_call).

use super::Tier;
use ottla_bucket::TierError;
use ottla_bucket::roll_call::{self, ANSWER_INTERVAL_MS, RollCall};
use ottla_node::network::LogLimit;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Tier {
    /// Every broker answers, so that the answer needs neither a controller nor the credentials of a certain broker.
    pub(super) async fn answer_roll_calls(self: Arc<Self>) {
        static LIMIT: LogLimit = LogLimit::new();
        loop {
            sleep(Duration::from_millis(ANSWER_INTERVAL_MS)).await;
            if self.rights().owner().is_none() {
                continue;
            }
            let root = self.broker.metadata.image().bucket_root().to_owned();
            // The periodic check reports a bucket that cannot be read.
            if roll_call::is_open(&*self.bucket, &root).await == Ok(true)
                && let Err(error) = self.delete_as_owner(vec![roll_call::name(&root)]).await
                && let Some(suppressed) = LIMIT.pass()
            {
                tracing::warn!(%error, suppressed, "cannot tell a cluster that wants the bucket that this one is running");
            }
        }
    }

    /// True if the owner of the bucket shows a sign of life within `patience_ms`.
    pub(super) async fn await_answer(&self, call: &RollCall, patience_ms: u64) -> Result<bool, TierError> {
        let until_ms = self.broker.clock.now_ms() + patience_ms;
        while self.broker.clock.now_ms() < until_ms {
            sleep(POLL_INTERVAL).await;
            if call.is_answered(&*self.bucket).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
