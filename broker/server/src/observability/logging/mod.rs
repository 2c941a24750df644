//! Logging to stderr through `tracing`, as text or JSON.
//!
//! The filter is a base level plus per-target overrides (`info,crate::network=debug`), and can be
//! changed at runtime. A disabled event costs one comparison.

mod audit_lines;
mod banner;
mod levels;
mod rotating_file;

pub use banner::{Banner, banner};
pub use levels::{InvalidLevel, Levels};

use std::io::IsTerminal;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_types::security::AUDIT_TARGET;
use tracing_subscriber::fmt::writer::{BoxMakeWriter, MakeWriterExt};
use tracing_subscriber::layer::{Layered, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, fmt, reload};

use ottla_node::config::{AuditConfig, LogFormat};
use rotating_file::RotatingFile;

type Filtered = Layered<reload::Layer<levels::Filter, Registry>, Registry>;
type Output = Box<dyn Layer<Filtered> + Send + Sync>;

#[derive(Debug, thiserror::Error)]
pub enum LoggingError {
    #[error(transparent)]
    InvalidLevel(#[from] InvalidLevel),
    #[error("logging is already initialized")]
    AlreadyInitialized,
    #[error("cannot open ottla.audit.log.file {}: {source}", path.display())]
    AuditFile { path: PathBuf, source: std::io::Error },
}

/// Installs the global subscriber. Fails if `level` is malformed or one is already installed.
pub fn init(format: LogFormat, level: &str) -> Result<Levels, LoggingError> {
    install(level, output(format, has_colours(), std::io::stderr))
}

/// Like [`init`], but writes the audit log to its own file if one is configured. That file does not follow
/// the base level, so that a quieter broker log does not disable it. Changes are also written to
/// `NAME.changes`, from which no flood of denials can displace them.
pub fn init_with_audit(format: LogFormat, level: &str, audit: &AuditConfig) -> Result<Levels, LoggingError> {
    let Some(path) = &audit.file else { return init(format, level) };
    let open = |path: PathBuf| match RotatingFile::open(&path, audit.file_bytes) {
        Ok(file) => Ok(Arc::new(file)),
        Err(source) => Err(LoggingError::AuditFile { path, source }),
    };
    let file = open(path.clone())?.with_filter(|event| event.target() == AUDIT_TARGET);
    let file = if rotating_file::is_stream(path) {
        BoxMakeWriter::new(file)
    } else {
        let changes = open(path.with_added_extension("changes"))?.with_filter(audit_lines::is_change);
        BoxMakeWriter::new(file.and(changes))
    };
    let stderr = std::io::stderr.with_filter(|event| event.target() != AUDIT_TARGET);
    let outputs = output(format, has_colours(), stderr).and_then(output(audit.file_format, false, file));
    let mut levels = install(&format!("{AUDIT_TARGET}=info,{level}"), outputs.boxed())?;
    levels.has_audit_file = true;
    Ok(levels)
}

fn install(level: &str, output: Output) -> Result<Levels, LoggingError> {
    let (levels, filter) = Levels::new(level)?;
    let subscriber = tracing_subscriber::registry().with(filter).with(output);
    subscriber.try_init().map_err(|_| LoggingError::AlreadyInitialized)?;
    Ok(levels)
}

fn has_colours() -> bool {
    std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none()
}

fn output<W>(format: LogFormat, has_colours: bool, writer: W) -> Output
where
    W: for<'a> fmt::MakeWriter<'a> + Send + Sync + 'static,
{
    match format {
        LogFormat::Text => fmt::layer().with_ansi(has_colours).with_target(true).with_writer(writer).boxed(),
        LogFormat::Json => fmt::layer().json().flatten_event(true).with_writer(writer).boxed(),
    }
}

#[cfg(test)]
mod tests;
