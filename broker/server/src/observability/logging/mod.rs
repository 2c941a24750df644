//! Logging to stderr through `tracing`, as text or JSON.
//!
//! The filter is a base level plus per-target overrides (`info,ottla_server::network=debug`), and can be
//! changed at runtime. A disabled event costs one comparison.

mod banner;
mod levels;

pub use banner::{Banner, banner};
pub use levels::{InvalidLevel, Levels};

use std::io::IsTerminal;

use tracing_subscriber::layer::{Layered, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, fmt, reload};

use crate::config::LogFormat;

type Filtered = Layered<reload::Layer<tracing_subscriber::filter::Targets, Registry>, Registry>;

#[derive(Debug, thiserror::Error)]
pub enum LoggingError {
    #[error(transparent)]
    InvalidLevel(#[from] InvalidLevel),
    #[error("logging is already initialized")]
    AlreadyInitialized,
}

/// Installs the global subscriber. Fails if `level` is malformed or one is already installed.
pub fn init(format: LogFormat, level: &str) -> Result<Levels, LoggingError> {
    let (levels, filter) = Levels::new(level)?;
    let subscriber = tracing_subscriber::registry().with(filter).with(output(format, std::io::stderr));
    subscriber.try_init().map_err(|_| LoggingError::AlreadyInitialized)?;
    Ok(levels)
}

fn output<W>(format: LogFormat, writer: W) -> Box<dyn Layer<Filtered> + Send + Sync>
where
    W: for<'a> fmt::MakeWriter<'a> + Send + Sync + 'static,
{
    match format {
        LogFormat::Text => {
            let colours = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
            fmt::layer().with_ansi(colours).with_target(true).with_writer(writer).boxed()
        }
        LogFormat::Json => fmt::layer().json().flatten_event(true).with_writer(writer).boxed(),
    }
}

#[cfg(test)]
mod tests;
