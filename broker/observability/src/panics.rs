//! Makes a panic end the process in every build profile.
//!
//! Tokio catches the panic of a task, which would leave the process running without that task. The release
//! profile aborts anyway, but Cargo would compile everything twice for tests if the dev profile did too.

use std::backtrace::Backtrace;
use std::io::Write;

/// If this environment variable is set, a debug build panics on another thread at its start.
const PANIC_AT_START: &str = "OTTLA_TEST_PANIC";

/// Aborts the process after any later panic has been reported with its callers. Call it first in `main`.
pub fn abort_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        // With this variable, the report has printed what the user asks for.
        if std::env::var_os("RUST_BACKTRACE").is_none() {
            _ = writeln!(std::io::stderr(), "stack backtrace:\n{}", Backtrace::force_capture());
        }
        std::process::abort();
    }));
    if cfg!(debug_assertions) && std::env::var_os(PANIC_AT_START).is_some() {
        _ = std::thread::spawn(|| panic!("{PANIC_AT_START} is set")).join();
    }
}
