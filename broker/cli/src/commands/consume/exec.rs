//! Runs the command of `--exec` for one record, and finds out from its end what becomes of the record.

use super::environment::PREFIX;
use crate::output::note;
use crate::time;
use anyhow::{Context, bail};
use bytes::Bytes;
use ottla_client::{AcknowledgeType, Failure};
use ottla_types::jobs::{MAX_REASON_BYTES, MAX_RETRY_AFTER_MS};
use std::collections::BTreeMap;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStderr, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{sleep, timeout};

/// This code is `EX_DATAERR` in sysexits.h.
const REJECT: i32 = 65;
const NOT_EXECUTABLE: i32 = 126;
const NOT_FOUND: i32 = 127;
/// The lines of error output with which a command chooses the time of its retry.
const RETRY_AFTER: &str = "ottla-retry-after:";
const RETRY_AT: &str = "ottla-retry-at:";
const TAIL_BYTES: usize = 16 << 10;
/// A command that has exceeded its time limit gets this long to end before it is killed.
const GRACE: Duration = Duration::from_secs(5);
/// A process that the command has left behind may keep its error output open.
const OUTPUT_WAIT: Duration = Duration::from_millis(250);
/// Kills a process group when its own input ends, as it does if this process is killed or loses its terminal.
const GUARD: &str = r#"trap '' HUP INT TERM; read -r line; kill -s KILL -- "-$0""#;

pub(super) struct Job {
    pub input: Bytes,
    pub variables: BTreeMap<String, String>,
    pub time_limit: Duration,
}

pub(super) struct Outcome {
    pub kind: AcknowledgeType,
    pub failure: Failure,
    /// How the command has ended.
    pub end: String,
}

/// The shell leads a process group, so that Ctrl-C does not reach it, and a kill reaches all that it has started.
struct Shell {
    child: Child,
    /// Runs [`GUARD`], since the job goes to another worker as soon as this one is gone.
    guard: Option<Child>,
    exits: Signal,
    is_finished: bool,
}

impl Shell {
    async fn wait(&mut self) -> std::io::Result<ExitStatus> {
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            self.exits.recv().await;
        }
    }

    fn send(&self, signal: libc::c_int) {
        // SAFETY: the call takes no pointer.
        unsafe { libc::killpg(self.child.id() as libc::pid_t, signal) };
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        if !self.is_finished {
            self.send(libc::SIGKILL);
            _ = self.child.wait();
        }
        if let Some(guard) = &mut self.guard {
            _ = guard.kill().and_then(|()| guard.wait());
        }
    }
}

/// Cancelling this kills the command. A mistyped command is an error, because it would use up the deliveries of every
/// record.
pub(super) async fn run(command: &str, job: Job) -> anyhow::Result<Outcome> {
    let mut shell = start(command, job.variables)?;
    if let Some(mut stdin) = shell.child.stdin.take() {
        // The command need not read its input.
        tokio::task::spawn_blocking(move || stdin.write_all(&job.input));
    }
    let tail = Tail::default();
    let copied = shell.child.stderr.take().map(|stderr| tail.follow(stderr));
    let status = timeout(job.time_limit, shell.wait()).await.ok().transpose()?;
    shell.is_finished = status.is_some();
    if status.is_none() {
        shell.send(libc::SIGTERM);
        _ = timeout(GRACE, shell.wait()).await;
    }
    drop(shell);
    if let Some(copied) = copied {
        _ = timeout(OUTPUT_WAIT, copied).await;
    }
    let end = status.map_or_else(
        || {
            format!(
                "the time limit of {} has passed",
                time::format_duration(job.time_limit.as_millis() as u64)
            )
        },
        |status| status.to_string(),
    );
    let kind = match status.and_then(|status| status.code()) {
        Some(0) => return Ok(Outcome { kind: AcknowledgeType::Accept, failure: Failure::default(), end }),
        Some(REJECT) => AcknowledgeType::Reject,
        Some(NOT_EXECUTABLE | NOT_FOUND) => {
            bail!("the command cannot be run ({end}); the record stays in the queue")
        }
        _ => AcknowledgeType::Release,
    };
    // A service manager signals all processes, and the command's end may be noticed before this one's signal.
    let was_signalled = status.is_some_and(|status| status.code().is_none_or(|code| code > 128));
    sleep(Duration::from_millis(if was_signalled { 250 } else { 1 })).await;
    let mut output = tail.text();
    if status.is_none() {
        output = format!("{}\n{end}", output.trim_end());
    }
    Ok(Outcome { kind, failure: failure(&output, &end, time::now_ms()), end })
}

fn start(command: &str, variables: BTreeMap<String, String>) -> anyhow::Result<Shell> {
    let exits = signal(SignalKind::child())?;
    let mut shell = Command::new("sh");
    // A worker that a job has started must not pass on that job's key or headers.
    for (name, _) in std::env::vars_os() {
        let own = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        if own
            .is_some_and(|own| own.starts_with("HEADER_") || ["KEY", "KEY_BASE64", "HEADERS"].contains(&own))
        {
            shell.env_remove(name);
        }
    }
    shell.args(["-c", command]).process_group(0).stdin(Stdio::piped()).stderr(Stdio::piped());
    shell.envs(variables.into_iter().map(|(name, value)| (format!("{PREFIX}{name}"), value)));
    let child = shell.spawn().context("cannot start `sh` for --exec")?;
    let mut shell = Shell { child, guard: None, exits, is_finished: false };
    let mut guard = Command::new("sh");
    guard.args(["-c", GUARD, &shell.child.id().to_string()]).process_group(0);
    guard.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    shell.guard = Some(guard.spawn().context("cannot start `sh` for --exec")?);
    Ok(shell)
}

/// Passes on a command's error output, and keeps the end of it.
#[derive(Clone, Default)]
struct Tail(Arc<Mutex<Vec<u8>>>);

impl Tail {
    fn follow(&self, mut stderr: ChildStderr) -> tokio::task::JoinHandle<()> {
        let mut tail = self.clone();
        tokio::task::spawn_blocking(move || _ = std::io::copy(&mut stderr, &mut tail))
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&self.0.lock().unwrap_or_else(PoisonError::into_inner)).into_owned()
    }
}

impl Write for Tail {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let mut tail = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        tail.extend_from_slice(bytes);
        let excess = tail.len().saturating_sub(TAIL_BYTES);
        tail.drain(..excess);
        drop(tail);
        _ = std::io::stderr().write_all(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// The reason is the last lines of the `output`, or else how the command has ended.
fn failure(output: &str, end: &str, now_ms: i64) -> Failure {
    let mut retry_after_ms = None;
    let mut lines = Vec::new();
    for line in output.lines().map(str::trim_end).filter(|line| !line.is_empty()) {
        match requested_delay(line, now_ms) {
            Some(Ok(ms)) => retry_after_ms = Some(ms),
            Some(Err(problem)) => note!("warning: the queue's backoff applies, because {line:?} {problem}"),
            None => lines.push(line),
        }
    }
    let last = lines.pop().unwrap_or(end);
    let mut reason = last[..last.floor_char_boundary(MAX_REASON_BYTES)].to_owned();
    while let Some(earlier) = lines.pop().filter(|line| line.len() + reason.len() < MAX_REASON_BYTES) {
        reason = format!("{earlier}\n{reason}");
    }
    Failure { reason, retry_after_ms }
}

/// As in HTTP, a plain number is one of seconds.
fn requested_delay(line: &str, now_ms: i64) -> Option<Result<i64, String>> {
    let delay_ms = if let Some(text) = line.strip_prefix(RETRY_AFTER).map(str::trim) {
        time::parse_duration_in(text, "s")
    } else {
        time::parse(line.strip_prefix(RETRY_AT)?.trim()).map(|at| (at - now_ms).max(0))
    };
    let check =
        |ms| if ms <= MAX_RETRY_AFTER_MS { Ok(ms) } else { Err("is more than 30 days away".to_owned()) };
    Some(delay_ms.and_then(check))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: i64 = 1_800_000_000_000;

    #[test]
    fn the_reason_is_the_last_whole_lines_or_the_exit_code() {
        let reason = |output: &str| failure(output, "exit status: 1", NOW_MS).reason;
        assert_eq!(reason("\n \n"), "exit status: 1");
        assert_eq!(
            reason(&format!("{}\n  at main\r\nKeyError: 7\n", "x".repeat(500))),
            "  at main\nKeyError: 7"
        );
        assert_eq!(reason(&"€".repeat(200)), "€".repeat(170));
    }

    #[test]
    fn a_command_names_a_delay_or_a_time_for_its_retry() {
        for (line, delay_ms) in [
            ("ottla-retry-after: 30", Some(30_000)),
            ("ottla-retry-after:1.5", Some(1_500)),
            ("ottla-retry-after: 2h", Some(7_200_000)),
            ("ottla-retry-at: 1800000060", Some(60_000)),
            ("ottla-retry-at: 2020-01-01T00:00:00Z", Some(0)),
            ("ottla-retry-after: 31d", None),
            ("ottla-retry-after: soon", None),
        ] {
            let found = failure(&format!("HTTP 429\n{line}\n"), "", NOW_MS);
            assert_eq!((found.retry_after_ms, &*found.reason), (delay_ms, "HTTP 429"), "{line}");
        }
    }
}
