//! Logs cluster events and collects the data for `ottla cluster health`.
//!
//! Each event is logged by one broker: metadata changes by the active controller, rebalances by the group's
//! coordinator, and slow followers by their leaders.

pub mod quorum;
mod rebalances;

use crate::api::services::Broker;
use crate::network::RepeatLimit;
use ottla_core::diagnostics::{ClusterEvents, FollowerLags, GroupEvents, Lag, Message};
use ottla_protocol::cluster_admin::{BrokerReport, FollowerReport, SLOW_FOLLOWER_MS};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which events are logged and followers are sampled.
const INTERVAL_MS: u64 = 500;

/// Collects the events of other components and periodically logs them.
#[derive(Debug, Default)]
pub struct Diagnostics {
    /// The metadata changes that were committed while this broker was the active controller.
    pub cluster: Mutex<ClusterEvents>,
    /// The membership changes of the groups that this broker coordinates.
    pub groups: Mutex<GroupEvents>,
    /// The lag of the followers of this broker.
    pub followers: Mutex<FollowerLags>,
    awaited: Mutex<rebalances::Awaited>,
}

impl Diagnostics {
    /// Logs the events since the last call.
    pub fn flush(&self) {
        let mut messages = self.cluster.lock().drain();
        messages.extend(self.groups.lock().drain());
        for Message { is_warning, text } in messages {
            match is_warning {
                true => tracing::warn!("{text}"),
                false => tracing::info!("{text}"),
            }
        }
    }
}

/// Runs until the task is aborted.
pub async fn run(broker: Arc<Broker>) {
    tokio::join!(sample(&broker), rebalances::watch(&broker), quorum::watch(&broker));
}

async fn sample(broker: &Arc<Broker>) {
    loop {
        let due_ms = broker.clock.now_ms() + INTERVAL_MS;
        tokio::time::sleep(Duration::from_millis(INTERVAL_MS)).await;
        broker.diagnostics.flush();
        if !broker.metadata.is_standalone() {
            let (broker, now_ms) = (broker.clone(), broker.clock.now_ms());
            note_own_stall(&broker, now_ms, now_ms.saturating_sub(due_ms));
            // The lock of a replica may be held during a write.
            let _ = tokio::task::spawn_blocking(move || sample_followers(&broker, now_ms)).await;
        }
    }
}

fn note_own_stall(broker: &Broker, now_ms: u64, late_ms: u64) {
    static LIMIT: RepeatLimit = RepeatLimit::new();
    if late_ms >= INTERVAL_MS / 2 {
        broker.diagnostics.followers.lock().resume(now_ms);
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

fn sample_followers(broker: &Broker, now_ms: u64) {
    static LIMIT: RepeatLimit = RepeatLimit::new();
    let mut sample = BTreeMap::new();
    for replica in broker.replicas.partitions() {
        if let Ok(leader) = replica.lock().leader() {
            Lag::sample(leader, now_ms, &mut sample);
        }
    }
    let image = broker.metadata.image();
    let mut followers = broker.diagnostics.followers.lock();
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
pub async fn report(broker: &Arc<Broker>) -> BrokerReport {
    let groups = crate::groups::report(broker).await;
    let dirs = crate::process::blocking::run_if(true, || broker.dirs.describe());
    let followers = broker.diagnostics.followers.lock().current().into_iter();
    BrokerReport {
        full_directories: dirs
            .iter()
            .filter(|dir| dir.full)
            .map(|dir| dir.path.display().to_string())
            .collect(),
        offline_directories: dirs
            .into_iter()
            .filter_map(|dir| Some((dir.path.display().to_string(), dir.offline?)))
            .collect(),
        followers: followers
            .map(|(id, lag)| FollowerReport { broker: id.0, in_sync_lag_ms: lag.in_sync_ms })
            .collect(),
        groups,
        awaited_members: broker.diagnostics.awaited.lock().overdue(broker.clock.now_ms()),
    }
}
