//! Reports a starting broker's logs to the controller if the metadata may be older than they are.
//!
//! The report precedes the registration. The broker acts only on metadata that contains its registration, so it
//! neither serves nor removes a log before the controller has accounted for it.

use super::Metadata;
use crate::metadata::notes::{Notes, NotesError};
use crate::rpc::wire::{CallResult, ControllerCall};
use ottla_controller::{Adoption, LogReport, Reply, ReportedLog, Request};
use ottla_metadata::Image;
use ottla_metadata::recovery::{Generation, producer_id_after};
use ottla_storage::{LogDir, LogDirs};
use ottla_types::{ApiError, BrokerId, ErrorCode, LeaderEpoch, ProducerId, TimestampMs};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const LOGS_PER_REQUEST: usize = 100;
/// Clients can write any producer id. Continuing after one above this would use up the remaining ones.
const MAX_ALLOCATED_PRODUCER_ID: ProducerId = ProducerId(1 << 62);
const RETRY_BACKOFF: Duration = Duration::from_millis(20);
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The logs that a broker has loaded, compared with its stored metadata.
#[derive(Debug)]
pub struct LoadedLogs {
    dirs: Arc<LogDirs>,
    metadata_dir: Arc<LogDir>,
    logs: Vec<ReportedLog>,
    next_producer_id: ProducerId,
    /// The generation of the broker's stored registration.
    registered_in: Option<Generation>,
    /// The stored metadata may not account for the logs.
    pub are_ahead: bool,
    /// How long other brokers get to report copies that the metadata does not know.
    pub comparison_delay: Duration,
}

impl LoadedLogs {
    pub fn new(
        me: BrokerId,
        dirs: &Arc<LogDirs>,
        metadata_dir: &Arc<LogDir>,
        stored: &Image,
        now: TimestampMs,
    ) -> Result<Self, NotesError> {
        let repaired = Notes::read(&**metadata_dir.disk(), metadata_dir.path())?.repaired;
        let (mut logs, mut used) = (Vec::new(), ProducerId(-1));
        for (partition, topic_id) in dirs.inventory() {
            let Some(directory) = dirs.directory_of(&partition) else { continue };
            let mut latest_epoch = LeaderEpoch::NONE;
            let (mut tier_id, mut is_whole) = (None, false);
            if let Some(log) = dirs.get(&partition) {
                let log = log.lock();
                let ids = log.producers().map(|producer| producer.producer_id);
                used = ids.filter(|id| *id < MAX_ALLOCATED_PRODUCER_ID).fold(used, Ord::max);
                latest_epoch = log.latest_epoch().unwrap_or(latest_epoch);
                tier_id = log.tier_id();
                is_whole = tier_id.is_some() && !log.has_remote_records();
            }
            let (is_intact, is_repaired) = (dirs.is_intact(&partition), repaired.contains(&partition));
            logs.push(ReportedLog {
                partition,
                topic_id,
                directory,
                latest_epoch,
                is_intact,
                is_repaired,
                tier_id,
                is_whole,
            });
        }
        // The first log of an unknown topic determines its id.
        logs.sort_by_key(|log| log.topic_id.is_none());
        let is_ahead = |log: &ReportedLog| {
            log.is_repaired
                || stored
                    .partition_by_name(&log.partition)
                    .is_some_and(|known| known.leader_epoch < log.latest_epoch)
        };
        Ok(Self {
            dirs: dirs.clone(),
            metadata_dir: metadata_dir.clone(),
            are_ahead: used >= stored.next_producer_id() || logs.iter().any(is_ahead),
            logs,
            next_producer_id: producer_id_after(used, now),
            registered_in: stored.broker(me).map(|_| Generation::of_offset(stored.offset())),
            comparison_delay: Duration::ZERO,
        })
    }
}

impl Metadata {
    /// Sets the logs that [`Self::report_logs`] reports.
    pub fn set_loaded_logs(&self, logs: LoadedLogs) {
        *self.loaded_logs.lock() = Some(logs);
    }

    /// Waits until the controller has accounted for the logs. Call it before the first registration.
    pub async fn report_logs(&self) -> Result<(), ApiError> {
        let loaded = self.loaded_logs.lock().take();
        let Some(loaded) = loaded.filter(|loaded| !loaded.logs.is_empty()) else { return Ok(()) };
        let generation = self.cluster_generation().await;
        let follows_recovery = generation > Generation(0) && loaded.registered_in != Some(generation);
        if !follows_recovery && !loaded.are_ahead {
            return Ok(());
        }
        tracing::info!(
            logs = loaded.logs.len(),
            "the logs may be newer than the metadata: reporting them to the controller"
        );
        let mut may_miss_logs = false;
        for logs in loaded.logs.chunks(LOGS_PER_REQUEST) {
            let next_producer_id = loaded.next_producer_id;
            let adoption = self
                .send_report(LogReport {
                    broker: self.me,
                    follows_recovery,
                    next_producer_id,
                    logs: logs.to_vec(),
                })
                .await?;
            may_miss_logs |= adoption.may_miss_logs;
            for log in logs.iter().filter(|log| adoption.refused.contains(&log.partition)) {
                tracing::error!(partition = %log.partition, "the partition is served from another log; keeping the repaired one as a stray log");
                loaded
                    .dirs
                    .forget_replica(&log.partition, log.topic_id.unwrap_or_default())
                    .map_err(storage_error)?;
            }
        }
        let dir = &loaded.metadata_dir;
        Notes::update(&**dir.disk(), dir.path(), |notes| notes.repaired.clear()).map_err(storage_error)?;
        if may_miss_logs && follows_recovery {
            tokio::time::sleep(loaded.comparison_delay).await;
        }
        Ok(())
    }

    async fn send_report(&self, report: LogReport) -> Result<Adoption, ApiError> {
        loop {
            match self.submit(Request::ReportLogs(report.clone())).await {
                Ok(Reply::ReportLogs(result)) => return result,
                Err(code @ ErrorCode::UnsupportedVersion) => {
                    if report.follows_recovery || report.logs.iter().any(|log| log.is_repaired) {
                        return Err(ApiError::new(
                            code,
                            "The active controller cannot adopt logs. Upgrade it first.",
                        ));
                    }
                    return Ok(Adoption::default());
                }
                Ok(_) | Err(_) => tokio::time::sleep(RETRY_BACKOFF).await,
            }
        }
    }

    /// Waits for a controller and returns the generation of its metadata.
    async fn cluster_generation(&self) -> Generation {
        let (mut controller, mut warned, mut attempt) = (self.watch_controller(), Instant::now(), 0);
        loop {
            // The local node follows only a leader of its own generation.
            if let Ok(CallResult::Status(local)) = self.call_local(ControllerCall::QuorumStatus).await
                && local.leader.is_some()
                && local.committed > 0
            {
                return Generation::of_offset(local.committed);
            }
            attempt += 1;
            tokio::select! {
                biased;
                Ok(()) = controller.changed() => {}
                committed = self.committed_at_peer(attempt) => if let Some(committed) = committed {
                    return Generation::of_offset(committed);
                },
            }
            if warned.elapsed() >= WARNING_INTERVAL {
                warned = Instant::now();
                tracing::info!(
                    "no controller is available yet; if most voters are lost for good, see `ottla recover` \
                     in docs/troubleshoot/recovery.md"
                );
            }
        }
    }

    /// Asks one of the peers for its commit offset, which only the active controller returns.
    async fn committed_at_peer(&self, attempt: usize) -> Option<u64> {
        tokio::time::sleep(RETRY_BACKOFF).await;
        let peers = self.peers.as_ref()?;
        match peers
            .forward(peers.any_peer(attempt)?, ControllerCall::QuorumStatus, STATUS_TIMEOUT)
            .await
            .ok()?
            .result
        {
            CallResult::Status(status) => Some(status.committed),
            _ => None,
        }
    }
}

fn storage_error(error: impl ToString) -> ApiError {
    ApiError::new(ErrorCode::KafkaStorageError, error.to_string())
}
