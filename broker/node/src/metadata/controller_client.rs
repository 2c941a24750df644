//! Sends requests to the active controller, whether it runs on this broker or on another.
//!
//! A request is retried when the controller moves, so, as with Kafka's forwarding, it may find its own change
//! already applied. A client's request returns once this broker has published the resulting metadata.

use super::node::Event;
use super::{Metadata, QuorumLeader};
use crate::rpc::wire::{CallResult, ControllerCall, ForwardedResponse};
use ottla_controller::balance::{Call, Outcome};
use ottla_controller::{Reply, Request};
use ottla_metadata::quorum::QuorumStatus;
use ottla_types::{ApiError, BrokerId, ErrorCode};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The default time limit for finding a controller.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// The known controller gets this many times longer to respond, since a retry would only repeat its work.
const ACTIVE_TIMEOUT_FACTOR: u32 = 3;
/// The time limit for any other attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a reply is held back for the local metadata to catch up with it.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

impl Metadata {
    /// Sends a request to the active controller.
    ///
    /// # Errors
    /// `NotController` if none was found in time, or if it lost its leadership before the commit. The change
    /// may still take effect then.
    pub async fn submit(&self, request: Request) -> Result<Reply, ErrorCode> {
        self.submit_within(request, DEFAULT_TIMEOUT).await
    }

    /// Like [`Metadata::submit`], with a custom time limit for finding the controller.
    pub async fn submit_within(&self, request: Request, timeout: Duration) -> Result<Reply, ErrorCode> {
        self.submit_with_offset(request, timeout).await.map(|(reply, _)| reply)
    }

    /// Like [`Metadata::submit_within`], and also returns the metadata offset that the controller had published.
    pub async fn submit_with_offset(
        &self,
        request: Request,
        timeout: Duration,
    ) -> Result<(Reply, u64), ErrorCode> {
        match self.call(ControllerCall::Control(Box::new(request)), timeout).await? {
            (CallResult::Control(reply), offset) => Ok((*reply, offset)),
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    /// Whether a majority of the voters confirms in time that the published image has every change that was
    /// committed before this call. It costs an empty entry in the metadata log.
    pub async fn confirm(&self, timeout: Duration) -> bool {
        let response =
            tokio::time::timeout(timeout, self.submit_with_offset(Request::DescribeSessions, timeout));
        matches!(response.await, Ok(Ok((_, offset))) if self.image().offset() >= offset)
    }

    /// The leader's view of the quorum, or the local node's if no leader responds.
    pub async fn quorum_status(&self) -> Option<QuorumStatus> {
        match self.call(ControllerCall::QuorumStatus, STATUS_TIMEOUT).await {
            Ok((CallResult::Status(status), _)) => Some(status),
            _ => self.send_event(Event::Status).await.ok(),
        }
    }

    /// Asks the balancer of the active controller. The quorum does not confirm its answers.
    pub async fn call_balancer(&self, call: Call) -> Result<Outcome, ApiError> {
        match self.call(ControllerCall::Balance(Box::new(call)), DEFAULT_TIMEOUT).await {
            Ok((CallResult::Balance(result), _)) => *result,
            Ok(_) => {
                Err(ApiError::new(ErrorCode::UnknownServerError, "unexpected response from the controller"))
            }
            Err(code) => Err(ApiError::new(code, "no active controller has answered")),
        }
    }

    /// Runs `call` on the local node, without forwarding or retries.
    pub async fn call_local(&self, call: ControllerCall) -> Result<CallResult, ErrorCode> {
        match call {
            ControllerCall::Control(request) => {
                let reply = self.send_event(|reply| Event::Submit { request: *request, reply }).await??;
                Ok(CallResult::Control(Box::new(reply)))
            }
            ControllerCall::QuorumStatus => self.send_event(Event::Status).await.map(CallResult::Status),
            ControllerCall::Balance(call) => {
                Ok(CallResult::Balance(Box::new(self.call_local_balancer(*call).await?)))
            }
        }
    }

    async fn send_event<T>(&self, event: impl FnOnce(oneshot::Sender<T>) -> Event) -> Result<T, ErrorCode> {
        let (sender, receiver) = oneshot::channel();
        // A node that has stopped drops the event, and with it the sender.
        let _ = self.events.send(event(sender));
        receiver.await.map_err(|_| ErrorCode::NotController)
    }

    async fn call(&self, call: ControllerCall, timeout: Duration) -> Result<(CallResult, u64), ErrorCode> {
        let deadline = Instant::now() + timeout;
        let active_timeout = timeout * ACTIVE_TIMEOUT_FACTOR;
        let awaits_publication =
            matches!(&call, ControllerCall::Control(request) if request.awaits_publication());
        let mut controller = self.watch_controller();
        let mut hint = None;
        for attempt in 0.. {
            let known = *controller.borrow_and_update();
            let leader = known.node.map(|node| node.broker()).filter(|leader| *leader != self.me);
            if known.is_local {
                // A local controller whose disk is full or stalled never responds.
                match tokio::time::timeout(active_timeout, self.call_local(call.clone())).await {
                    Ok(Err(ErrorCode::NotController)) if !self.is_standalone() => {}
                    Ok(result) => return Ok((result?, self.image().offset())),
                    Err(_) => return Err(ErrorCode::RequestTimedOut),
                }
            } else if let Some(peers) = &self.peers
                && let Some(peer) = hint.take().or(leader).or_else(|| peers.any_peer(attempt))
            {
                let is_slow = awaits_publication && leader == Some(peer);
                let remaining = deadline.saturating_duration_since(Instant::now());
                let limit = if is_slow { active_timeout } else { remaining.min(ATTEMPT_TIMEOUT) };
                let response = tokio::select! {
                    biased;
                    response = peers.forward(peer, call.clone(), limit) => response.ok(),
                    () = self.until_replaced(peer, known) => None,
                };
                if let Some(ForwardedResponse { result, offset, leader }) = response {
                    match result {
                        CallResult::Failed(ErrorCode::NotController) => {
                            hint = leader.filter(|leader| *leader != peer && *leader != self.me);
                        }
                        CallResult::Failed(code) => return Err(code),
                        result => {
                            if awaits_publication {
                                self.catch_up(offset).await;
                            }
                            return Ok((result, offset));
                        }
                    }
                }
            }
            if Instant::now() >= deadline {
                break;
            }
            if hint.is_none() {
                let _ = tokio::time::timeout(RETRY_BACKOFF, controller.changed()).await;
            }
        }
        Err(ErrorCode::NotController)
    }

    async fn catch_up(&self, offset: u64) {
        let caught_up = self.wait_until(|image| image.offset() >= offset);
        if tokio::time::timeout(CATCH_UP_TIMEOUT, caught_up).await.is_err() {
            tracing::warn!(
                offset,
                "local metadata lags behind the controller; clients may see stale metadata"
            );
        }
    }

    /// Resolves a second after the controller has changed from `known` to anything but `peer`, whose last
    /// responses may still be in flight.
    async fn until_replaced(&self, peer: BrokerId, known: QuorumLeader) {
        let is_other =
            |now: &QuorumLeader| now.node != known.node && now.node.is_none_or(|node| node.broker() != peer);
        let _ = self.watch_controller().wait_for(is_other).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
