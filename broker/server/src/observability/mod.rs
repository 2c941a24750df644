//! Metrics, logs, health probes and the HTTP endpoint that serves them.

pub(crate) mod diagnostics;
pub(crate) mod health;
pub mod http;
pub mod logging;
pub mod metrics;
