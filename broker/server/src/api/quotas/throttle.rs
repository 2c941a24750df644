//! Applies client quotas to a request.
//!
//! A request that exceeds a quota is still answered at once. Its response carries the throttle time, and its
//! connection is not read for that long (KIP-219). Connections between brokers are exempt.

use crate::api::Context;
use crate::api::services::Services;
use ottla_controller::{MeteredClient, Reply};
use ottla_metadata::quota::{Limit, Limits};
use ottla_node::network::Request;
use ottla_protocol::ApiKey;
use ottla_types::ErrorCode;
use ottla_types::quota::QuotaKey;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering::Relaxed};
use std::time::Duration;

/// The limits that apply to a request, and the longest pause that they have imposed on it.
#[derive(Debug, Default)]
pub struct RequestQuotas {
    limits: Option<Box<Limits>>,
    /// The request's time is yet to be charged to `request_percentage`.
    owes_time: AtomicBool,
    throttle_ms: AtomicI32,
}

impl RequestQuotas {
    pub fn of(broker: &Services, request: &Request) -> Self {
        let connection = &request.connection;
        let client_id = request.header.client_id.as_deref().unwrap_or_default();
        let limits = broker.metadata.client_limits(connection.principal().name(), client_id);
        let is_timed =
            limits.as_ref().is_some_and(|limits| limits.get(QuotaKey::RequestPercentage).is_some());
        let was_timed = connection.throttle.set_timed(is_timed);
        // A broker cannot be distinguished from a client until after its first request.
        let is_greeting = !was_timed && request.header.api_key == ApiKey::ApiVersions;
        Self { limits, owes_time: AtomicBool::new(is_timed && !is_greeting), throttle_ms: AtomicI32::new(0) }
    }
}

impl Context {
    /// The value for the response's `throttle_time_ms`. The first call charges the request's time.
    pub fn throttle_time_ms(&self) -> i32 {
        if let Some(limit) = self.limit(QuotaKey::RequestPercentage)
            && self.quotas.owes_time.swap(false, Relaxed)
        {
            let busy = self.connection.throttle.take_busy_time();
            self.throttle(QuotaKey::RequestPercentage, self.broker.usage.record_request_time(limit, busy));
        }
        self.quotas.throttle_ms.load(Relaxed)
    }

    /// Charges a Produce request. This precedes any wait, so that pipelined requests cannot outrun the quota.
    pub fn charge_produce(&self, bytes: usize) {
        if let Some(limit) = self.limit(QuotaKey::ProducerByteRate) {
            self.throttle(QuotaKey::ProducerByteRate, self.broker.usage.record_produce(limit, bytes));
        }
    }

    /// Exempts the request from `request_percentage`, as Kafka does for Produce with `acks=0`.
    pub fn waive_request_time(&self) {
        if self.quotas.owes_time.swap(false, Relaxed) {
            self.connection.throttle.take_busy_time();
        }
    }

    /// The most bytes that the client's quota lets it fetch at once.
    pub fn max_fetch_bytes(&self) -> u64 {
        self.limit(QuotaKey::ConsumerByteRate)
            .map_or(u64::MAX, |limit| self.broker.usage.max_fetch_bytes(limit))
    }

    /// Charges a Fetch response. Returns `false` if it is throttled and must be sent without its records.
    pub fn charge_fetch(&self, bytes: impl FnOnce() -> u64) -> bool {
        if self.quotas.limits.is_none() {
            return true;
        }
        // Other clients can keep `request_percentage` exceeded, so it withholds records only before the first pause.
        let has_paused = self.connection.throttle.was_ever_muted();
        if self.throttle_time_ms() > 0 && !has_paused {
            return false;
        }
        let Some(limit) = self.limit(QuotaKey::ConsumerByteRate) else { return true };
        let decision = self.broker.usage.record_fetch(limit, bytes(), &self.connection);
        self.throttle(QuotaKey::ConsumerByteRate, decision.throttle_ms);
        decision.sends_records
    }

    /// Charges acquired records, which are sent in any case. Returns `false` if no further ones may be acquired.
    pub fn charge_share_fetch(&self, bytes: usize) -> bool {
        let key = QuotaKey::ConsumerByteRate;
        let throttle_ms =
            self.limit(key).map_or(0, |limit| self.broker.usage.record_share_fetch(limit, bytes));
        self.throttle(key, throttle_ms);
        throttle_ms == 0
    }

    /// Sends a request that creates or deletes partitions to the controller, which charges it to the client's
    /// `controller_mutation_rate`. A strict request may be refused, and any other is only delayed.
    pub async fn submit_mutation(
        &self,
        request: ottla_controller::Request,
        is_strict: bool,
    ) -> Result<Reply, ErrorCode> {
        if self.limit(QuotaKey::ControllerMutationRate).is_none() {
            return self.submit(request).await;
        }
        let user = self.connection.principal().name().to_owned();
        let client = MeteredClient { user, client_id: self.client_id.clone(), is_strict };
        match self.submit(ottla_controller::Request::Metered { client, request: Box::new(request) }).await? {
            Reply::Metered { reply, throttle_ms } => {
                self.throttle(QuotaKey::ControllerMutationRate, throttle_ms);
                Ok(*reply)
            }
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    fn limit(&self, key: QuotaKey) -> Option<&Limit> {
        self.quotas.limits.as_ref()?.get(key).filter(|_| !self.connection.is_broker())
    }

    fn throttle(&self, key: QuotaKey, throttle_ms: u64) {
        let Some(limit) = self.limit(key).filter(|_| throttle_ms > 0) else { return };
        let reported_ms = i32::try_from(throttle_ms).unwrap_or(i32::MAX);
        let pause_ms = reported_ms.unsigned_abs().into();
        self.quotas.throttle_ms.fetch_max(reported_ms, Relaxed);
        self.connection.throttle.mute(Duration::from_millis(pause_ms));
        self.broker.usage.report_throttle(key, limit, pause_ms);
    }
}
