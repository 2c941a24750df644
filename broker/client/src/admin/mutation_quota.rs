//! Repeats the changes to topics that `controller_mutation_rate` has refused (KIP-599).

use super::Admin;
use crate::error::{ApiError, ClientError};
use ottla_types::ErrorCode;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

type Results<T> = Vec<(String, Result<T, ApiError>)>;

/// The response to one request.
pub(super) struct Attempt<T> {
    pub results: Results<T>,
    pub throttle_time_ms: i32,
}

impl Admin {
    /// Returns the refusals if the quota does not recover within the client's retry timeout.
    pub(super) async fn within_quota<Change: Clone, T, Sent>(
        &self,
        mut pending: Vec<Change>,
        topic_of: fn(&Change) -> &str,
        send: impl Fn(Vec<Change>) -> Sent,
    ) -> Result<Results<T>, ClientError>
    where
        Sent: Future<Output = Result<Attempt<T>, ClientError>>,
    {
        let deadline = Instant::now() + self.client.options().retry_timeout;
        let mut settled = Vec::new();
        loop {
            let Attempt { results, throttle_time_ms } = match send(pending.clone()).await {
                Ok(attempt) => attempt,
                Err(error) if settled.is_empty() => return Err(error),
                // The caller still learns of the changes that were made.
                Err(error) => {
                    let unknown =
                        ApiError { code: ErrorCode::NetworkException, message: Some(error.to_string()) };
                    settled.extend(
                        pending.iter().map(|change| (topic_of(change).to_owned(), Err(unknown.clone()))),
                    );
                    return Ok(settled);
                }
            };
            let pause = Duration::from_millis(u64::try_from(throttle_time_ms).unwrap_or(0));
            let may_repeat = !pause.is_zero() && Instant::now() + pause <= deadline;
            let mut throttled = BTreeSet::new();
            for (topic, result) in results {
                match result {
                    Err(error) if may_repeat && error.code == ErrorCode::ThrottlingQuotaExceeded => {
                        throttled.insert(topic);
                    }
                    result => settled.push((topic, result)),
                }
            }
            if throttled.is_empty() {
                return Ok(settled);
            }
            pending.retain(|change| throttled.contains(topic_of(change)));
            tokio::time::sleep(pause).await;
        }
    }
}
