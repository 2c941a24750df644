//! Logs cluster events and collects the data for `ottla cluster health`.
//!
//! Each event is logged by one broker: metadata changes by the active controller, rebalances by the group's
//! coordinator, and slow followers by their leaders.

pub mod quorum;
mod rebalances;
pub mod unapplied;

use ottla_groups::GroupCoordinator;
use ottla_metadata::diagnostics::{ClusterEvents, Message};
use ottla_node::metadata::Metadata;
use ottla_node::network::RepeatLimit;
use ottla_node::process::clock::Clock;
use ottla_protocol::cluster_admin::{BrokerReport, FollowerReport, LateTransaction, SLOW_FOLLOWER_MS};
use ottla_replication::replicas::Replicas;
use ottla_replication_core::{FollowerLags, Lag};
use ottla_storage::LogDirs;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which events are logged and followers are sampled.
const INTERVAL_MS: u64 = 500;
/// Limits the late transactions in one report.
const MAX_LATE_TRANSACTIONS: usize = 100;

/// Collects the events of other components and periodically logs them.
#[derive(Debug)]
pub struct Diagnostics {
    clock: Clock,
    metadata: Arc<Metadata>,
    replicas: Arc<Replicas>,
    groups: Arc<GroupCoordinator>,
    /// The metadata changes that were committed while this broker was the active controller.
    pub cluster: Arc<Mutex<ClusterEvents>>,
    /// The lag of the followers of this broker.
    pub followers: Mutex<FollowerLags>,
    awaited: Mutex<rebalances::Awaited>,
}

impl Diagnostics {
    pub fn new(
        clock: Clock,
        metadata: Arc<Metadata>,
        replicas: Arc<Replicas>,
        groups: Arc<GroupCoordinator>,
        cluster: Arc<Mutex<ClusterEvents>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            clock,
            metadata,
            replicas,
            groups,
            cluster,
            followers: Mutex::default(),
            awaited: Mutex::default(),
        })
    }

    /// Logs the events since the last call.
    pub fn flush(&self) {
        let mut messages = self.cluster.lock().drain();
        messages.extend(self.groups.drain_events());
        for Message { is_warning, text } in messages {
            if is_warning {
                tracing::warn!("{text}");
            } else {
                tracing::info!("{text}");
            }
        }
    }

    /// Runs until the task is aborted.
    pub async fn run(self: Arc<Self>) {
        tokio::join!(self.sample(), rebalances::watch(&self.groups, self.clock, &self.awaited));
    }

    async fn sample(self: &Arc<Self>) {
        for round in 0..usize::MAX {
            let due = ottla_runtime::beat::after(Duration::from_millis(INTERVAL_MS));
            tokio::time::sleep_until(due.into()).await;
            self.flush();
            if !self.metadata.is_standalone() {
                let (this, now_ms) = (self.clone(), self.clock.now_ms());
                self.detect_stall(now_ms, due.elapsed().as_millis() as u64);
                // The lock of a replica may be held during a write.
                let _ = ottla_runtime::spawn_blocking(move || this.sample_followers(now_ms, round)).await;
            }
        }
    }

    fn detect_stall(&self, now_ms: u64, late_ms: u64) {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        if late_ms >= INTERVAL_MS / 2 {
            self.followers.lock().resume(now_ms);
        }
        if late_ms >= SLOW_FOLLOWER_MS
            && let Some(suppressed) = LIMIT.pass(())
        {
            tracing::warn!(
                suppressed,
                "this broker was stalled for {late_ms} ms; check CPU throttling, swap and the disk"
            );
        }
    }

    fn sample_followers(&self, now_ms: u64, round: usize) {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        let mut sample = BTreeMap::new();
        let replicas = if round.is_multiple_of(self.replicas.idle_rounds()) {
            self.replicas.partitions()
        } else {
            // Followers do not lag in idle partitions.
            sample.extend(self.followers.lock().current().into_keys().map(|id| (id, Lag::default())));
            self.replicas.active_partitions()
        };
        for replica in replicas {
            if let Some(state) = replica.lock_unless_hung()
                && let Ok(leader) = state.leader()
            {
                Lag::sample(leader, now_ms, &mut sample);
            }
        }
        let image = self.metadata.image();
        let mut followers = self.followers.lock();
        sample.keys().filter(|id| !image.is_active(**id)).for_each(|id| followers.forget(*id));
        followers.record(now_ms, sample);
        for (follower, Lag { in_sync_ms, .. }) in followers.current() {
            if in_sync_ms >= SLOW_FOLLOWER_MS && LIMIT.pass(follower).is_some() {
                tracing::warn!(
                    "follower broker {follower} is slow: it lags {in_sync_ms} ms while in the ISR, which delays acks=all; \
                 check the disk, CPU and network of broker {follower}"
                );
            }
        }
    }

    /// Collects the response to `DescribeBroker`.
    pub fn report(&self, dirs: &LogDirs) -> BrokerReport {
        let dirs = ottla_node::process::blocking::run_if(true, || dirs.describe());
        ottla_types::fail_point!("hide-directories", let dirs = Vec::<ottla_storage::LogDirDescription>::new());
        let followers = self.followers.lock().current().into_iter();
        BrokerReport {
            full_directories: dirs
                .iter()
                .filter(|dir| dir.full)
                .map(|dir| dir.path.display().to_string())
                .collect(),
            directories_without_inodes: dirs
                .iter()
                .filter(|dir| dir.lacks_inodes)
                .map(|dir| dir.path.display().to_string())
                .collect(),
            lacks_descriptors: dirs.iter().any(|dir| dir.lacks_descriptors),
            directory_replicas: dirs
                .iter()
                .filter(|dir| dir.takes_partitions && dir.offline.is_none())
                .map(|dir| (dir.path.display().to_string(), dir.logs.len()))
                .collect(),
            offline_directories: dirs
                .into_iter()
                .filter_map(|dir| {
                    Some((dir.path.display().to_string(), dir.offline.or_else(|| self.hang(&dir.path))?))
                })
                .collect(),
            followers: followers
                .map(|(id, lag)| FollowerReport { broker: id.0, in_sync_lag_ms: lag.in_sync_ms })
                .collect(),
            awaited_members: self.awaited.lock().overdue(self.clock.now_ms()),
            late_transactions: self.late_transactions(),
            ..BrokerReport::default()
        }
    }

    /// A report of only the directories that hang. It takes no lock that a waiting write may hold.
    pub fn report_of_hangs(&self) -> BrokerReport {
        let dirs = self.replicas.dirs.all().iter();
        let hung = dirs.filter_map(|dir| Some((dir.path.display().to_string(), self.hang(&dir.path)?)));
        BrokerReport { offline_directories: hung.collect(), ..BrokerReport::default() }
    }

    fn hang(&self, dir: &std::path::Path) -> Option<String> {
        let call = self.replicas.dirs.of(dir).hang()?;
        Some(format!(
            "a {} has hung for {} s; the directory resumes if it returns (see docs/troubleshoot/disks.md)",
            call.kind,
            call.age.as_secs()
        ))
    }

    fn late_transactions(&self) -> Vec<LateTransaction> {
        let late = self.replicas.partitions().into_iter().filter_map(|replica| {
            let state = replica.lock_unless_hung()?;
            let transaction = state.late_transaction.filter(|_| state.leader().is_ok())?;
            Some(LateTransaction {
                topic: replica.topic.to_string(),
                partition: replica.id.partition,
                start_offset: transaction.first_offset,
                idle_ms: transaction.idle_ms,
            })
        });
        late.take(MAX_LATE_TRANSACTIONS).collect()
    }
}
