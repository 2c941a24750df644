//! Arguments that several commands share.

pub(crate) use crate::connect::ConnectArgs;
use crate::time;
use clap::{Args, ValueEnum};
use std::time::Duration;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// Human-readable text and tables.
    Text,
    /// JSON for use in scripts.
    Json,
}

#[derive(Debug, Args)]
pub(crate) struct OutputArgs {
    /// Format of the output.
    #[arg(short, long, value_enum, default_value_t = Output::Text)]
    pub(crate) output: Output,
}

impl OutputArgs {
    pub(crate) fn is_json(&self) -> bool {
        self.output == Output::Json
    }
}

/// Parses a duration, in which a number alone means seconds.
pub(crate) fn seconds(text: &str) -> Result<Duration, String> {
    time::parse_duration_in(text, "s").map(|ms| Duration::from_millis(ms.unsigned_abs()))
}

/// Parses a duration, in which a number alone means milliseconds.
pub(crate) fn milliseconds(text: &str) -> Result<Duration, String> {
    time::parse_duration_in(text, "ms").map(|ms| Duration::from_millis(ms.unsigned_abs()))
}

/// Like [`seconds`], for a value that a broker takes in whole seconds.
pub(crate) fn whole_seconds(text: &str) -> Result<u32, String> {
    let duration = Some(seconds(text)?).filter(|duration| duration.subsec_millis() == 0);
    let seconds = duration.ok_or("must be a whole number of seconds")?.as_secs();
    u32::try_from(seconds).map_err(|_| "is too long".to_owned())
}

/// Parses a `key=value` argument.
pub(crate) fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().to_owned(), value.to_owned())),
        _ => Err("must be of the form key=value".to_owned()),
    }
}
