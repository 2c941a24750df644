//! Maps a command's result to an error message and an exit code.

use crate::output::note;
use ottla_admin::change::ChangeError;
use ottla_client::ClientError;
use ottla_node::process::signals::StopSignals;
use std::process::ExitCode;

const FAILED: u8 = 1;
const USAGE: u8 = 2;
const UNREACHABLE: u8 = 3;

/// A mistake in the arguments that their parser cannot detect.
#[derive(Debug)]
pub(crate) struct Usage(pub(crate) &'static str);

impl std::fmt::Display for Usage {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(self.0)
    }
}

/// Prints the error, if any. A stream that ends at a closed pipe, as with `| head`, counts as success.
pub(crate) fn code_of(done: anyhow::Result<()>) -> ExitCode {
    let Err(error) = done else { return ExitCode::SUCCESS };
    if is_broken_pipe(&error) {
        return ExitCode::SUCCESS;
    }
    // Many errors already quote their cause.
    let append =
        |text: String, cause: String| if text.contains(&cause) { text } else { format!("{text}: {cause}") };
    note!("error: {}", error.chain().map(ToString::to_string).reduce(append).unwrap_or_default());
    if error.is::<Usage>() {
        return ExitCode::from(USAGE);
    }
    // A listener with SASL closes the connection at the first request that needs a login.
    if matches!(error.downcast_ref(), Some(ClientError::Closed { reason: None, .. })) {
        note!(
            "hint: if the listener needs a login, name a file with its sasl.* properties in --command-config"
        );
    }
    let unreachable = matches!(
        error.downcast_ref::<ClientError>(),
        Some(ClientError::Connect { .. } | ClientError::Advertised { .. } | ClientError::NoBroker { .. })
    );
    ExitCode::from(if unreachable { UNREACHABLE } else { FAILED })
}

/// Puts what a failed change has done before its cause, which still decides the exit code.
pub(crate) fn failed_change(error: ChangeError) -> anyhow::Error {
    let outcome = error.to_string();
    anyhow::Error::from(error.cause).context(outcome)
}

pub(crate) fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let io = error.downcast_ref::<std::io::Error>();
    io.is_some_and(|error| error.kind() == std::io::ErrorKind::BrokenPipe)
}

/// Awaits `work`, or fails when a signal arrives first.
pub(crate) async fn unless_stopped<T>(
    signals: &mut StopSignals,
    work: impl Future<Output = T>,
) -> anyhow::Result<T> {
    tokio::select! {
        biased;
        done = work => Ok(done),
        () = signals.recv() => anyhow::bail!("interrupted by a signal"),
    }
}
