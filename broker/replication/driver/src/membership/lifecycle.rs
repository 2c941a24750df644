//! Registers the broker and keeps its session alive, like Kafka's `BrokerLifecycleManager`.
//!
//! A heartbeat is sent every `broker.heartbeat.interval.ms`, and immediately when:
//! - the controller changes;
//! - another broker's connection to this one breaks, so that this one may be suspected;
//! - an election waits for the end of one of this broker's logs;
//! - metadata is published while this broker is fenced, since it may now be unfenced;
//! - metadata is published during a controlled shutdown, which waits until all brokers have seen it.

use super::identity::Identity;
use crate::membership::registration::Registration;
use crate::replicas::Outbox;
use crate::replicas::Replicas;
use ottla_controller::{BrokerHeartbeat, HeartbeatReply, RegisterBroker, ReplicaLogInfo, Reply, Request};
use ottla_metadata::record::Endpoint;
use ottla_metadata::{Image, feature};
use ottla_node::config::{BrokerConfig, NodeRole};
use ottla_node::metadata::Metadata;
use ottla_node::network::{LogLimit, RepeatLimit};
use ottla_storage::LogDirs;
use ottla_types::{
    ApiError, BrokerEpoch, DirectoryId, ErrorCode, TopicIdPartition, broker_key, is_internal_topic,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The pause after a rejected registration, and between heartbeats while a state change is awaited.
pub(super) const RETRY_BACKOFF: Duration = Duration::from_millis(50);
pub(super) const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(1_500);

fn outdated_cluster(cause: &str) -> ApiError {
    ApiError::new(ErrorCode::UnsupportedVersion, format!("{cause} {}", feature::UPGRADE_REMEDY))
}

/// Drives this broker's [`Registration`] from startup to shutdown.
#[derive(Debug)]
pub struct Lifecycle {
    identity: Identity,
    pub(super) config: Arc<BrokerConfig>,
    pub(super) metadata: Arc<Metadata>,
    pub(super) registration: Arc<Registration>,
    replicas: Arc<Replicas>,
    dirs: Arc<LogDirs>,
    /// Once set, every heartbeat requests a controlled shutdown.
    pub(super) is_leaving: AtomicBool,
    replaced: Notify,
}

impl Lifecycle {
    pub fn new(
        identity: Identity,
        config: Arc<BrokerConfig>,
        metadata: Arc<Metadata>,
        registration: Arc<Registration>,
        replicas: Arc<Replicas>,
        dirs: Arc<LogDirs>,
    ) -> Arc<Self> {
        Arc::new(Self {
            identity,
            config,
            metadata,
            registration,
            replicas,
            dirs,
            is_leaving: AtomicBool::new(false),
            replaced: Notify::new(),
        })
    }

    /// Registers the broker and returns once it is unfenced. Heartbeats continue until the metadata node stops.
    ///
    /// # Errors
    /// Fails if the controller rejects the registration permanently.
    pub async fn register(self: &Arc<Self>, outbox: &Outbox) -> Result<(), ApiError> {
        self.metadata.report_logs().await?;
        match self.register_once().await {
            // A controller of an earlier release has refused this build.
            Err(error) if error.code == ErrorCode::UnsupportedVersion => {
                return Err(outdated_cluster(error.message.as_deref().unwrap_or_default()));
            }
            registered => registered?,
        }
        // The controller must know which logs are lost before it unfences this broker, or it could elect them.
        let is_registered = |image: &Image| {
            image
                .broker(self.config.node_id)
                .is_some_and(|me| me.incarnation_id == self.identity.incarnation_id)
        };
        let reported = || async {
            self.metadata.wait_until(is_registered).await;
            let _ = outbox.unconfirmed_locations.subscribe().wait_for(|count| *count == 0).await;
        };
        while tokio::time::timeout(HEARTBEAT_TIMEOUT, reported()).await.is_err() {
            self.heartbeat(BrokerHeartbeat { want_fence: true, ..self.heartbeat_request() }).await;
        }
        // Such a controller does not compare the features that have no level yet.
        if self.metadata.image().is_outdated() {
            return Err(outdated_cluster("The feature levels of the cluster are too low for this release."));
        }
        while !self.registration.is_active_in(&self.metadata.image()) {
            self.heartbeat(self.heartbeat_request()).await;
            let active = self.metadata.wait_until(|image| self.registration.is_active_in(image));
            let _ = tokio::time::timeout(RETRY_BACKOFF, active).await;
        }
        if let Some(configured) = self.config.static_min_insync_replicas
            && let Some(effective) = self
                .metadata
                .image()
                .static_min_insync_replicas()
                .filter(|effective| *effective != configured)
        {
            tracing::warn!(
                configured,
                effective,
                "min.insync.replicas of this broker takes effect when every registered broker has the same value"
            );
        }
        ottla_runtime::spawn(self.clone().send_heartbeats());
        Ok(())
    }

    /// Resolves when another process has taken over this broker's registration. This one must then exit.
    pub async fn replaced(&self) -> ApiError {
        self.replaced.notified().await;
        let message = format!(
            "Another process has registered with node.id {} while this one had no session. Run only one of \
             them, and keep both data directories until all partitions are in sync.",
            self.config.node_id
        );
        ApiError::new(ErrorCode::DuplicateBrokerRegistration, message)
    }

    async fn register_once(&self) -> Result<(), ApiError> {
        static LIMIT: LogLimit = LogLimit::new();
        loop {
            match self.metadata.submit(Request::RegisterBroker(self.registration_request())).await {
                Ok(Reply::RegisterBroker(Ok(epoch))) => {
                    self.dirs.record_registration(epoch);
                    self.registration.set_epoch(epoch);
                    return Ok(());
                }
                Ok(Reply::RegisterBroker(Err(error)))
                    if error.code != ErrorCode::DuplicateBrokerRegistration =>
                {
                    return Err(error);
                }
                Ok(Reply::RegisterBroker(Err(error))) if !self.registration.epoch().is_none() => {
                    self.replaced.notify_one();
                    return Err(error);
                }
                Ok(Reply::RegisterBroker(Err(error))) => {
                    if LIMIT.pass().is_some() {
                        tracing::warn!(%error, "registration refused, retrying");
                    }
                }
                Ok(_) | Err(_) => tracing::info!("no controller is available yet; retrying the registration"),
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }

    fn registration_request(&self) -> RegisterBroker {
        let endpoints = self.config.endpoints().map(|at| Endpoint {
            listener: at.name.clone(),
            host: at.host.clone(),
            port: u32::from(at.port),
            security_protocol: self.config.protocol_of(&at.name) as i32,
        });
        let bucket = self.config.bucket.as_ref().map(|_| feature::BUCKET);
        let markers = match self.config.role() {
            _ if self.config.settings.get(broker_key!("ottla.quorum.only")) => {
                [Some(feature::CONTROLLER_ONLY), Some(feature::EXCLUSIVE_CONTROLLER)]
            }
            NodeRole::Combined => [None, bucket],
            NodeRole::Controller => [Some(feature::CONTROLLER_ONLY), bucket],
            NodeRole::Broker => [Some(feature::BROKER_ONLY), bucket],
        };
        let mut features = feature::registered();
        features.extend(markers.into_iter().flatten().map(feature::marker));
        if self.config.settings.get_explicit::<usize>(broker_key!("min.insync.replicas")) != Some(1) {
            features.push(feature::marker(feature::DEFAULT_MIN_ISR));
        }
        RegisterBroker {
            broker_id: self.config.node_id,
            cluster_id: self.dirs.cluster_id().to_owned(),
            incarnation_id: self.identity.incarnation_id,
            endpoints: endpoints.collect(),
            features,
            rack: self.config.rack.clone(),
            directories: self.identity.directories.clone(),
            metadata_directory: self.identity.metadata_directory,
            previous_epoch: self.identity.previous_run.map_or(BrokerEpoch::NONE, |run| run.epoch),
            was_killed: self.identity.previous_run.is_some_and(|run| run.was_killed),
            cordoned: false,
            software_version: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }

    async fn send_heartbeats(self: Arc<Self>) {
        let interval = Duration::from_millis(
            self.config.settings.get::<u64>(broker_key!("broker.heartbeat.interval.ms")).max(1),
        );
        let mut controller = self.metadata.watch_controller();
        let mut published = self.metadata.watch_published();
        controller.mark_unchanged();
        published.mark_changed();
        let mut reported_offset = 0;
        loop {
            let due = Instant::now() + interval;
            loop {
                tokio::select! {
                    () = tokio::time::sleep_until(due) => break,
                    () = self.registration.heartbeat.notified() => break,
                    changed = controller.changed() => match changed {
                        Ok(()) => break,
                        Err(_) => return,
                    },
                    changed = published.changed() => match changed {
                        Ok(()) if self.is_any_broker_leaving() || self.has_news_to_report(reported_offset) => break,
                        Ok(()) => {}
                        Err(_) => return,
                    },
                }
            }
            // A process that resumes after a pause must not go on leading while this heartbeat times out.
            if !self.metadata.is_standalone() {
                self.check_session();
            }
            let request = self.heartbeat_request();
            reported_offset = request.metadata_offset;
            self.heartbeat(request).await;
        }
    }

    fn has_news_to_report(&self, reported_offset: u64) -> bool {
        let image = self.metadata.image();
        if image.offset() <= reported_offset {
            return false;
        }
        let is_fenced = image.broker(self.config.node_id).is_some_and(|me| me.fenced);
        is_fenced || ReplicaLogInfo::wanted_from(&image, self.config.node_id).next().is_some()
    }

    /// True if a controlled shutdown is waiting for all brokers to report the new metadata offset.
    fn is_any_broker_leaving(&self) -> bool {
        let image = self.metadata.image();
        image.brokers().values().any(|other| other.in_controlled_shutdown && !other.fenced)
    }

    /// Sends one heartbeat, and registers again if the controller no longer knows this broker epoch.
    async fn heartbeat(&self, request: BrokerHeartbeat) {
        let sent = Instant::now();
        self.update_disk_full();
        // A controller replies only once its own broker has applied the change, which a hung disk prevents.
        let is_hung = self.registration.is_hung.load(Ordering::Acquire);
        if (is_hung || self.is_revoked()) && self.metadata.controller().is_local {
            self.metadata.resign();
        }
        let response =
            self.metadata.submit_with_offset(Request::BrokerHeartbeat(request), HEARTBEAT_TIMEOUT).await;
        match response {
            Ok((Reply::BrokerHeartbeat(Ok(reply)), offset)) => {
                self.handle_heartbeat_reply(reply, offset, sent)
            }
            Ok((Reply::BrokerHeartbeat(Err(error)), _)) => {
                tracing::warn!(%error, "heartbeat refused");
                let is_unknown =
                    matches!(error.code, ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered);
                if is_unknown
                    && !self.is_leaving.load(Ordering::Acquire)
                    && let Err(error) = self.register_once().await
                {
                    tracing::error!(%error, "the controller refuses to register this broker again");
                }
            }
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "heartbeat failed"),
        }
        self.check_session();
    }

    fn check_session(&self) {
        let session = self.config.broker_session_timeout;
        if self.registration.isolation.check(Instant::now().into_std(), session) {
            self.fail_pending_produces();
        }
    }

    /// `offset` is the controller's metadata offset, and `sent` the time of the request.
    fn handle_heartbeat_reply(&self, reply: HeartbeatReply, offset: u64, sent: Instant) {
        let registration = &self.registration;
        registration.lease.renew(&self.metadata, offset, sent + self.config.broker_session_timeout);
        let required_offset = if reply.is_fenced && !reply.is_caught_up { offset } else { 0 };
        registration.required_offset.store(required_offset, Ordering::Release);
        let image = self.metadata.image();
        if registration.is_stale(&image) && registration.is_active_in(&image) {
            registration.isolation.isolate();
            self.fail_pending_produces();
        } else {
            registration.isolation.renew(sent.into_std());
        }
    }

    /// Gives up the quorum leadership when the disk of the metadata log has filled up.
    fn update_disk_full(&self) {
        let full = self.dirs.full_dirs();
        let is_full = !full.is_empty();
        let was_full = self.registration.is_full.swap(is_full, Ordering::AcqRel);
        if is_full && !was_full {
            tracing::warn!("a log directory is full: moving its leaderships to other in-sync replicas");
            if full.contains(&self.identity.metadata_directory) {
                self.metadata.resign();
            }
        }
    }

    /// Makes the producers that wait for replication retry with fresh metadata. They get a timeout, because their
    /// records may survive in the log. Group requests keep waiting, as they would return to this coordinator.
    fn fail_pending_produces(&self) {
        for replica in self.replicas.partitions() {
            if !is_internal_topic(&replica.topic) && replica.has_other_isr_members() {
                replica.lock().fail_waiters(ErrorCode::RequestTimedOut);
            }
        }
    }

    fn leaderless_log(&self, id: TopicIdPartition) -> Option<(TopicIdPartition, ReplicaLogInfo)> {
        let replica = self.replicas.get(id)?;
        let state = replica.lock_unless_hung()?;
        let log = state.log().ok().filter(|log| log.offline_reason().is_none())?;
        Some((id, ReplicaLogInfo::new(state.leader_epoch(), log.epochs(), log.log_end_offset())))
    }

    /// The directories in which a call has been overdue for a whole session. Like full ones, they should not lead.
    fn hung_directories(&self) -> Vec<DirectoryId> {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        let mut hung = Vec::new();
        for (id, path) in self.dirs.partition_dirs() {
            let stall = self.replicas.dirs.of(path).stall();
            if stall >= self.config.broker_session_timeout {
                hung.push(id);
                if LIMIT.pass(path).is_some() {
                    let (dir, seconds) = (path.display(), stall.as_secs());
                    tracing::warn!(%dir, seconds, "a log directory hangs: moving its leaderships to other in-sync replicas");
                }
            }
        }
        hung
    }

    /// The directories for partitions that keep lacking file descriptors. They should not lead either.
    fn starved_directories(&self) -> Vec<DirectoryId> {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        ottla_types::fail_point!("lead-without-descriptors", return Vec::new());
        let mut starved = self.dirs.dirs_without_descriptors();
        starved.retain(|id| self.dirs.partition_dirs().any(|(of_partitions, _)| of_partitions == *id));
        if !starved.is_empty() && LIMIT.pass(()).is_some() {
            tracing::warn!("still out of file descriptors: moving leaderships to other in-sync replicas");
        }
        starved
    }

    /// True if no directory is left, or if a hung one keeps this broker from following the metadata.
    fn is_hung(&self, hung: &[DirectoryId]) -> bool {
        let session = self.config.broker_session_timeout;
        let is_publisher_stuck =
            self.metadata.applying_since.lock().is_some_and(|since| since.elapsed() >= session);
        let is_log_stuck = self
            .dirs
            .metadata_dir()
            .is_some_and(|(dir, _)| self.replicas.dirs.of(dir.path()).stall() >= session);
        let are_replicas_stuck =
            !hung.is_empty() && (is_publisher_stuck || hung.len() == self.dirs.partition_dirs().count());
        (is_log_stuck || are_replicas_stuck) && !self.metadata.is_standalone()
    }

    fn is_revoked(&self) -> bool {
        self.registration.tls.is_revoked.load(Ordering::Relaxed) && !self.metadata.is_standalone()
    }

    pub(super) fn heartbeat_request(&self) -> BrokerHeartbeat {
        let image = self.metadata.image();
        let hung = self.hung_directories();
        let is_hung = self.is_hung(&hung);
        self.registration.is_hung.store(is_hung, Ordering::Release);
        BrokerHeartbeat {
            broker_id: self.config.node_id,
            broker_epoch: self.registration.epoch(),
            metadata_offset: image.offset(),
            want_fence: is_hung || self.is_revoked(),
            want_shutdown: self.is_leaving.load(Ordering::Acquire),
            offline_directories: self.dirs.offline_dirs().into_iter().map(|(id, ..)| id).collect(),
            full_directories: [self.dirs.full_dirs(), hung.clone(), self.starved_directories()].concat(),
            hung_directories: hung,
            has_tls_problems: self.registration.tls.has_problems.load(Ordering::Relaxed),
            memory: Some(self.config.memory.ledger.report()),
            cordoned: None,
            static_min_insync_replicas: self.config.static_min_insync_replicas,
            leaderless_logs: ReplicaLogInfo::wanted_from(&image, self.config.node_id)
                .filter_map(|id| self.leaderless_log(id))
                .collect(),
            software_version: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }
}
