//! Controlled shutdown: obtain a restart permit, then have the controller move this broker's leaderships.

use super::joint_stop::all_are_stopping;
use super::lifecycle::{HEARTBEAT_TIMEOUT, Lifecycle, RETRY_BACKOFF};
use super::shutdown_clearance::ShutdownClearance;
use ottla_controller::{AcquirePermit, PermitReply, Reply, Request};
use ottla_node::config::NodeRole;
use ottla_node::rpc::wire::Handshake;
use ottla_node::rpc::{Peers, handshake};
use ottla_types::{BrokerId, broker_key};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// How long the other brokers have to take over the leaderships.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(10);
/// Brokers that are stopped together notice that within this time.
const JOINT_STOP_TIME: Duration = Duration::from_secs(2);
/// The interval and the timeout of the handshakes with which an isolated broker looks for the others.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Whether the rest of the cluster keeps running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Departure {
    Alone,
    WithAll,
}

impl Lifecycle {
    /// Returns when the broker may stop: after the handover, with a `clearance`, when all brokers are stopping,
    /// when it is cut off, or when `abort` resolves.
    pub async fn leave(
        &self,
        peers: &Peers,
        clearance: &ShutdownClearance,
        abort: impl Future<Output = ()>,
    ) -> Departure {
        if self.registration.epoch().is_none() {
            return Departure::Alone;
        }
        if self.metadata.image().brokers().len() <= 1 {
            return Departure::WithAll;
        }
        tokio::select! {
            () = self.hand_over() => {
                if self.metadata.image().is_cluster_stopping() { Departure::WithAll } else { Departure::Alone }
            }
            () = clearance.granted() => {
                tracing::info!("full cluster shutdown without a controller: stopping without a permit");
                Departure::WithAll
            }
            () = all_are_stopping(&self.config, &self.metadata, peers), if self.config.stops_together => {
                tracing::info!("all brokers are stopping, so no restart permit is needed");
                Departure::WithAll
            }
            () = self.cut_off(peers), if self.config.role() != NodeRole::Controller => {
                tracing::warn!("the session has expired and no other broker responds: stopping without a permit");
                Departure::Alone
            }
            () = abort => {
                tracing::warn!("second stop signal: shutting down immediately");
                Departure::Alone
            }
        }
    }

    /// Resolves when this broker has lost its network, as when the proxy of a service mesh exits first. No permit
    /// can then arrive, and the controller has already moved the leaderships.
    async fn cut_off(&self, peers: &Peers) {
        let own = self.config.node_id;
        let request = Handshake::new(own, peers.cluster_id());
        loop {
            tokio::time::sleep(PROBE_INTERVAL).await;
            let image = self.metadata.image();
            // The silence may be that of the only other broker, which restarts and relies on this one.
            let is_restarting = |id: &BrokerId| image.permits().contains_key(id);
            let others: Vec<BrokerId> = image.brokers().keys().copied().filter(|id| *id != own).collect();
            if !self.registration.isolation.is_isolated() || others.iter().all(is_restarting) {
                continue;
            }
            let addresses: Vec<_> =
                others.iter().filter_map(|id| peers.data.addresses().address(*id)).collect();
            let responses = handshake::all(&peers.data, &addresses, &request, PROBE_INTERVAL).await;
            if !addresses.is_empty() && responses.is_empty() {
                return;
            }
        }
    }

    async fn hand_over(&self) {
        let image = self.metadata.image();
        // Such a quorum ends with this broker, so the others must not be about to stop without their last backup.
        if image.has_backups() && image.membership().voters.len() < 3 && self.config.stops_together {
            tokio::time::sleep(JOINT_STOP_TIME).await;
        }
        self.await_permit().await;
        if !self.config.settings.get(broker_key!("controlled.shutdown.enable")) {
            return;
        }
        // A heartbeat that asks to leave gets the broker fenced, and the backup's last moment needs its leaders.
        self.is_leaving.store(!self.metadata.image().is_cluster_stopping(), Ordering::Release);
        let started = Instant::now();
        while started.elapsed() < HANDOVER_TIMEOUT {
            if self.metadata.image().is_cluster_stopping() {
                tracing::info!("full cluster shutdown: skipping leadership transfer");
                return;
            }
            let request = Request::BrokerHeartbeat(self.heartbeat_request());
            match self.metadata.submit_within(request, HEARTBEAT_TIMEOUT).await {
                Ok(Reply::BrokerHeartbeat(Ok(reply))) if reply.should_shutdown => {
                    tracing::info!(ms = started.elapsed().as_millis() as u64, "leaders handed over");
                    self.metadata.resign();
                    tokio::time::sleep(RETRY_BACKOFF).await;
                    return;
                }
                Ok(Reply::BrokerHeartbeat(Err(error))) => {
                    tracing::warn!(%error, "the controller rejected the controlled shutdown");
                    return;
                }
                _ => tokio::time::sleep(RETRY_BACKOFF / 2).await,
            }
        }
        tracing::error!("STOPPING WITHOUT a handover: the controller did not agree in time");
    }

    async fn await_permit(&self) {
        let timeout_ms = self.config.settings.get(broker_key!("ottla.shutdown.permit.timeout.ms"));
        let deadline = Instant::now() + Duration::from_millis(timeout_ms);
        let mut has_warned = false;
        // During a full cluster shutdown the controller may disappear at any moment.
        while !self.metadata.image().is_cluster_stopping() {
            let request = AcquirePermit {
                broker: self.config.node_id,
                broker_epoch: self.registration.epoch(),
                duration_ms: 300_000,
                force: false,
                dry_run: false,
                reason: "stop".to_owned(),
                single_replica: None,
                is_stopping: true,
            };
            let left = deadline.saturating_duration_since(Instant::now()).max(RETRY_BACKOFF);
            match self.metadata.submit_within(Request::AskPermit(request), left.min(HANDOVER_TIMEOUT)).await {
                Ok(Reply::Permit(PermitReply::Granted { epoch, .. } | PermitReply::Held { epoch })) => {
                    tracing::info!(epoch, "permit to stop");
                    return;
                }
                Ok(Reply::Permit(PermitReply::NotNeeded)) => {
                    tracing::info!(
                        "no restart permit needed: this broker hosts no replicas and is not a voter"
                    );
                    return;
                }
                Ok(Reply::Permit(PermitReply::Refused(reasons))) if !has_warned => {
                    let first = reasons.named.first().map(ToString::to_string).unwrap_or_default();
                    tracing::warn!(
                        reasons = reasons.total,
                        first,
                        "restart permit refused: this broker may not stop yet"
                    );
                    has_warned = true;
                }
                _ => {}
            }
            if Instant::now() >= deadline {
                let cause = if has_warned { "it was refused" } else { "no controller granted one" };
                tracing::error!("STOPPING WITHOUT A PERMIT: {cause} for {timeout_ms} ms");
                return;
            }
            tokio::time::sleep(RETRY_BACKOFF * 4).await;
        }
    }
}
