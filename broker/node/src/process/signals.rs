//! The signals that ask the process to stop.

use std::sync::atomic::{AtomicBool, Ordering};
use tokio::signal::unix::{Signal, SignalKind, signal};

static HAS_EARLY_SIGNAL: AtomicBool = AtomicBool::new(false);

/// Keeps a signal that arrives before [`StopSignals::install`]. Call it before anything that takes time.
///
/// The kernel drops the signals for which PID 1 has no handler. A pod that is deleted while it starts would then run
/// until its grace period ends.
pub fn remember_early_signals() {
    extern "C" fn remember(_signal: libc::c_int) {
        HAS_EARLY_SIGNAL.store(true, Ordering::SeqCst);
    }
    if std::process::id() != 1 {
        return;
    }
    for number in [libc::SIGTERM, libc::SIGINT] {
        // SAFETY: the handler only stores to an atomic, which is async-signal-safe.
        unsafe { libc::signal(number, remember as *const () as libc::sighandler_t) };
    }
}

/// SIGTERM and SIGINT. A signal is remembered from the moment this exists until it is received.
#[derive(Debug)]
pub struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
    has_early_signal: bool,
}

impl StopSignals {
    /// Installs the handlers on the current runtime.
    pub fn install() -> std::io::Result<Self> {
        let terminate = signal(SignalKind::terminate())?;
        let interrupt = signal(SignalKind::interrupt())?;
        Ok(Self { terminate, interrupt, has_early_signal: HAS_EARLY_SIGNAL.load(Ordering::SeqCst) })
    }

    /// Waits for the next signal. Cancel safe.
    pub async fn recv(&mut self) {
        if std::mem::take(&mut self.has_early_signal) {
            return;
        }
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}
