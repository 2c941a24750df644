//! `ottla recover`: plans and executes changes to the log directories of a stopped broker.
//!
//! Invariants:
//! - Planning changes no data, and executing deletes none.
//! - The directories are locked from before the plan until after its execution.
//! - After a crash, the same command completes the work.

mod error;
mod export;
mod plan;
mod repair;
mod survey;

pub use error::RecoverError;
pub use ottla_metadata::recovery::report::{Mode, Outcome, Report, Source};

use bytes::Bytes;
use ottla_node::config::{BrokerConfig, NodeRole};
use ottla_node::metadata::notes::Notes;
use ottla_node::process::Host;
use ottla_types::TopicPartition;
use std::path::PathBuf;
use survey::Survey;

/// The arguments of the command.
#[derive(Debug)]
pub struct Options {
    pub mode: Mode,
    /// The contents of a file of `ottla cluster backup`.
    pub backup: Option<Bytes>,
    /// The paths or names of the stray logs to adopt.
    pub strays: Vec<PathBuf>,
    pub intact_prefixes: Vec<TopicPartition>,
    /// Makes the run do nothing if one with the same token has completed.
    pub token: Option<String>,
    pub execute: bool,
}

/// Stores the backup of an executed [`Mode::Export`] durably.
pub type SaveExport<'a> = &'a dyn Fn(&[u8]) -> Result<(), Box<dyn std::error::Error + Send + Sync>>;

/// Plans a recovery, and executes it if the options ask for that.
pub fn run(
    config: &BrokerConfig,
    host: &Host,
    options: &Options,
    save: SaveExport<'_>,
) -> Result<Report, RecoverError> {
    let (disk, now) = (&host.disk, host.clock.wall_ms());
    let survey = Survey::take(config, &**disk)?;
    let mut report = survey.report(options.mode);
    if options.token.as_ref().is_some_and(|token| survey.notes.tokens.contains(token)) {
        return Ok(Report { outcome: Outcome::AlreadyDone, ..report });
    }
    if matches!(options.mode, Mode::Repair | Mode::Export) && survey.dirs.is_empty() {
        return Err(RecoverError::NoDirectory(survey.root));
    }
    if options.mode == Mode::NewQuorum && report.source == Source::None && options.backup.is_none() {
        if options.execute {
            return Err(RecoverError::Empty(survey.root));
        }
        return Ok(Report { outcome: Outcome::NothingToRecover, ..report });
    }
    if options.mode == Mode::NewQuorum && config.role() == NodeRole::Broker {
        if options.execute {
            return Err(RecoverError::CannotVote);
        }
        report.warnings.push(RecoverError::CannotVote.to_string());
        return Ok(report);
    }
    let repairs = repair::plan(disk, &survey, options, &mut report)?;
    let replacement = match options.mode {
        Mode::NewQuorum => Some(plan::new_quorum(&survey, options.backup.as_ref(), now, &mut report)?),
        Mode::Rejoin => Some(plan::rejoin(&survey, &mut report)?),
        Mode::Repair => None,
        Mode::Export => return export::run(&**disk, &survey, options.execute, save, report),
    };
    if !options.execute {
        return Ok(report);
    }
    survey.release_reserves(&**disk);
    let token = options.token.as_ref();
    if let Some(replacement) = replacement {
        let mut notes = Notes { is_forked: false, ..survey.notes.clone() };
        notes.repaired.extend(repairs.partitions());
        notes.add_token(token);
        replacement.prepare(&**disk)?;
        repairs.execute(disk, &survey)?;
        notes.replace_log(disk, &survey.root, &replacement.log, now)?;
    } else {
        // The note is written first, because a broker may delete an adopted log that it does not report.
        let mut notes = survey.notes.clone();
        notes.repaired.extend(repairs.partitions());
        notes.write(&**disk, &survey.root)?;
        repairs.execute(disk, &survey)?;
        if token.is_some() {
            notes.add_token(token);
            notes.write(&**disk, &survey.root)?;
        }
    }
    Ok(Report { outcome: Outcome::Executed, ..report })
}
