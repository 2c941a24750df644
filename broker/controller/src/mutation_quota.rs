//! Enforces `controller_mutation_rate` (KIP-599), which counts the partitions that a client creates or deletes.

use super::{Controller, ControllerResult, Reply, Request};
use ottla_metadata::quota::{Limit, TokenBucket, UsageTable, Window};
use ottla_types::quota::QuotaKey;
use ottla_types::{ApiError, ErrorCode};

/// The client on whose behalf a request changes topics.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct MeteredClient {
    pub user: String,
    pub client_id: String,
    /// The client understands `THROTTLING_QUOTA_EXCEEDED`. Other clients are only delayed.
    pub is_strict: bool,
}

/// The usage of all clients. It is not persisted, so a new controller starts with full buckets.
#[derive(Debug)]
pub(super) struct MutationQuota {
    window: Window,
    buckets: UsageTable<TokenBucket>,
    /// Set while a request is handled to which a limit applies.
    current: Option<MeteredRequest>,
}

#[derive(Debug)]
struct MeteredRequest {
    limit: Limit,
    is_strict: bool,
    now_ms: u64,
    throttle_ms: u64,
}

impl MutationQuota {
    pub(super) const fn new(window: Window, seed: u64) -> Self {
        Self { window, buckets: UsageTable::new(window, seed), current: None }
    }

    /// Charges the current request for a valid change. A strict client is refused once its bucket is overdrawn,
    /// so a topic that is larger than the whole bucket can still be created.
    pub(super) fn charge(&mut self, partitions: usize) -> Result<(), ApiError> {
        let Some(request) = &mut self.current else { return Ok(()) };
        let bucket = self.buckets.meter(request.now_ms, &request.limit);
        let mut take = |tokens| bucket.take(request.now_ms, self.window, request.limit.value, tokens as f64);
        if !request.is_strict {
            request.throttle_ms = take(partitions);
            return Ok(());
        }
        request.throttle_ms = take(0);
        if request.throttle_ms > 0 {
            let message = "The controller_mutation_rate quota has been exceeded.";
            return Err(ApiError::new(ErrorCode::ThrottlingQuotaExceeded, message));
        }
        take(partitions);
        Ok(())
    }
}

impl Controller {
    pub(super) fn handle_metered(
        &mut self,
        now_ms: u64,
        client: &MeteredClient,
        request: Request,
    ) -> ControllerResult {
        let limits = self.image.client_quotas().of_client(&client.user, &client.client_id);
        let limit = limits.and_then(|limits| limits.get(QuotaKey::ControllerMutationRate).cloned());
        self.mutation_quota.current =
            limit.map(|limit| MeteredRequest { limit, is_strict: client.is_strict, now_ms, throttle_ms: 0 });
        let ControllerResult { records, reply } = self.dispatch(now_ms, request);
        let throttle_ms = self.mutation_quota.current.take().map_or(0, |request| request.throttle_ms);
        ControllerResult { records, reply: Reply::Metered { reply: Box::new(reply), throttle_ms } }
    }
}
