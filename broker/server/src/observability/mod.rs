//! Logs, diagnostics, health probes and the HTTP endpoint that serves them with the metrics.

pub(crate) mod diagnostics;
pub(crate) mod health;
pub mod http;
pub(crate) mod limits;
pub mod logging;
