//! Logs that a broker has been unreachable for longer than a restart takes.

use crate::network::RepeatLimit;
use ottla_types::BrokerId;
use parking_lot::Mutex;
use std::fmt::Display;
use std::time::{Duration, Instant};

/// A broker that restarts is unreachable for less than this, so only a longer failure is logged.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// Tracks the consecutive failures to open one connection.
#[derive(Debug, Default)]
pub struct Outage {
    since: Mutex<Option<Instant>>,
}

impl Outage {
    /// Records a connection attempt. All connections to the same address share one warning a minute.
    pub fn record<T>(&self, peer: BrokerId, address: &str, attempt: &Result<T, impl Display>) {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        let mut since = self.since.lock();
        let Err(error) = attempt else {
            *since = None;
            return;
        };
        if since.get_or_insert_with(Instant::now).elapsed() >= WARN_AFTER
            && LIMIT.pass((peer, address)).is_some()
        {
            tracing::warn!(
                target: super::LOG_TARGET,
                "cannot connect to broker {peer} at {address}: {error}; check that it is running and that its \
                 advertised.listeners is reachable from here"
            );
        }
    }
}
