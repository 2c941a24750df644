//! Runs the command of `--exec` for one record.

use anyhow::{Context, bail};
use ottla_client::{AcknowledgeType, AcquiredRecord};
use std::io::Write;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// This code is `EX_DATAERR` in sysexits.h.
const REJECT: i32 = 65;
const NOT_EXECUTABLE: i32 = 126;
const NOT_FOUND: i32 = 127;

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
    }
}

/// Cancelling this kills the shell.
pub(super) async fn run(command: &str, acquired: &AcquiredRecord) -> anyhow::Result<ExitStatus> {
    let mut exits = signal(SignalKind::child())?;
    let mut child = Command::new("sh")
        .args(["-c", command])
        .env("RECORD_TOPIC", &acquired.topic)
        .env("RECORD_PARTITION", acquired.partition.to_string())
        .env("RECORD_OFFSET", acquired.record.offset.to_string())
        .env("RECORD_DELIVERY_COUNT", acquired.delivery_count.to_string())
        .stdin(Stdio::piped())
        .spawn()
        .map(KillOnDrop)
        .context("cannot start `sh` for --exec")?;
    if let Some((mut stdin, value)) = child.0.stdin.take().zip(acquired.record.value.clone()) {
        // The command need not read its input.
        tokio::task::spawn_blocking(move || stdin.write_all(&value));
    }
    loop {
        if let Some(status) = child.0.try_wait()? {
            if !status.success() {
                // Ctrl-C reaches both processes, and the command's end may be noticed before this one's signal.
                let was_signalled = status.code().is_none_or(|code| code > 128);
                tokio::time::sleep(Duration::from_millis(if was_signalled { 250 } else { 1 })).await;
            }
            return Ok(status);
        }
        exits.recv().await;
    }
}

/// A mistyped command is an error, because it would use up the deliveries of every record.
pub(super) fn outcome(status: ExitStatus) -> anyhow::Result<AcknowledgeType> {
    Ok(match status.code() {
        Some(0) => AcknowledgeType::Accept,
        Some(REJECT) => AcknowledgeType::Reject,
        Some(NOT_EXECUTABLE | NOT_FOUND) => {
            bail!("the command cannot be run ({status}); the record stays in the queue")
        }
        _ => AcknowledgeType::Release,
    })
}
