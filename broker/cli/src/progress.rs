//! A progress line on stderr, which is updated in place and shown only on a terminal.

use crate::escape;
use crate::output::note;
pub(crate) use ottla_admin::text::bytes;
use std::fs::File;
use std::io::{IsTerminal, Write};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

const REFRESH_INTERVAL: Duration = Duration::from_millis(200);
/// Commands that finish sooner show no progress line.
const INITIAL_DELAY: Duration = Duration::from_secs(1);
const ERASE_LINE: &str = "\r\x1b[K";

static IS_SHOWN: AtomicBool = AtomicBool::new(false);

#[derive(Debug)]
pub(crate) struct Progress {
    visible: bool,
    next: Instant,
}

impl Progress {
    pub(crate) fn new(quiet: bool) -> Self {
        let visible = !quiet && std::io::stderr().is_terminal();
        Self { visible, next: Instant::now() + INITIAL_DELAY }
    }

    /// For a command that streams to stdout. The line is shown only if stdout is a file, because the output of a
    /// pipeline usually reaches the same terminal.
    pub(crate) fn beside_output(quiet: bool) -> Self {
        let stdout = std::io::stdout().as_fd().try_clone_to_owned().and_then(|fd| File::from(fd).metadata());
        Self::new(quiet || !stdout.is_ok_and(|metadata| metadata.is_file()))
    }

    /// Updates the line, at most once per refresh interval.
    pub(crate) fn show(&mut self, text: impl FnOnce() -> String) {
        let Some(now) = self.visible.then(Instant::now).filter(|now| *now >= self.next) else { return };
        self.next = now + REFRESH_INTERVAL;
        IS_SHOWN.store(true, Ordering::Relaxed);
        let _ = write!(std::io::stderr(), "{ERASE_LINE}{}", escape::line(&text()));
    }
}

/// Erases the progress line, so that other output starts on an empty line.
pub(crate) fn clear() {
    if IS_SHOWN.swap(false, Ordering::Relaxed) {
        let _ = write!(std::io::stderr(), "{ERASE_LINE}");
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        clear();
    }
}

/// Prints why a command is delayed, at most every ten seconds. Unlike progress, this also reaches a log file.
pub(crate) fn report_delay(cause: &dyn std::fmt::Display) {
    static PRINTED: Mutex<Option<Instant>> = Mutex::new(None);
    let mut printed = PRINTED.lock().unwrap_or_else(PoisonError::into_inner);
    if printed.is_none_or(|at| at.elapsed() >= Duration::from_secs(10)) {
        *printed = Some(Instant::now());
        note!("still waiting: {cause}; see `ottla cluster health`");
    }
}
