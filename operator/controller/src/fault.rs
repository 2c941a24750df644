//! A fail point with which the end-to-end tests crash the operator between any two writes.
//!
//! This module exists only with the feature `fault-injection`, which the released binary does not have.

use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// The environment variable with the number of the write after which to crash, counted from 1.
const VARIABLE: &str = "OTTLA_OPERATOR_DIE_AT_WRITE";
/// Each process crashes one write later than its predecessor, and the cycle restarts after this number.
const CYCLE: u64 = 24;

static CRASH_AT: OnceLock<u64> = OnceLock::new();
static WRITES: AtomicU64 = AtomicU64::new(0);

/// Enables the fail point if [`VARIABLE`] is set.
pub(crate) fn init() {
    if let Some(number) = std::env::var(VARIABLE).ok().and_then(|text| text.parse().ok()) {
        CRASH_AT.get_or_init(|| number);
        tracing::warn!(number, "fault injection is enabled");
    }
}

/// Counts a completed write. At the configured one, the process crashes before the caller sees the response.
pub(crate) fn after_write(what: &str) {
    let number = WRITES.fetch_add(1, Ordering::Relaxed) + 1;
    if CRASH_AT.get() != Some(&number) {
        return;
    }
    tracing::error!(number, what, "injected crash after write");
    // Like a crash, `exec` discards all state, but it avoids the kubelet's restart back-off.
    let error = Command::new(std::env::current_exe().unwrap_or_default())
        .args(std::env::args_os().skip(1))
        .env(VARIABLE, (number % CYCLE + 1).to_string())
        .exec();
    tracing::error!(%error, "cannot restart after the injected crash");
    std::process::exit(1)
}
