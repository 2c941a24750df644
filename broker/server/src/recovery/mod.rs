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

use crate::config::{BrokerConfig, NodeRole};
use crate::metadata::notes::Notes;
use crate::process::Host;
use bytes::Bytes;
use ottla_types::TopicPartition;
use serde::Serialize;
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

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    /// The broker becomes the only voter of a new generation of the metadata.
    #[default]
    NewQuorum,
    /// The broker gives up its metadata log, and copies that of the running cluster.
    Rejoin,
    /// Only partition logs are changed.
    Repair,
    /// The metadata becomes a backup, from which a controller is recovered.
    Export,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    #[default]
    Planned,
    Executed,
    AlreadyDone,
    NothingToRecover,
}

/// The origin of the recovered metadata.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Source {
    MetadataLog,
    Backup,
    PartitionLogs,
    #[default]
    None,
}

/// The findings and the plan. `docs/troubleshoot/recovery.md` describes the fields, which are the
/// command's JSON output.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    pub outcome: Outcome,
    pub mode: Mode,
    pub node_id: i32,
    pub cluster_id: Option<String>,
    pub directory_id: Option<String>,
    pub source: Source,
    pub generation: u64,
    pub metadata_epoch: u64,
    pub metadata_offset: u64,
    pub forked: bool,
    pub logs: usize,
    pub partitions_without_copy: usize,
    pub partitions_out_of_sync: usize,
    pub without_copy: Vec<String>,
    pub out_of_sync: Vec<String>,
    pub adopted: Vec<String>,
    pub stray_logs: Vec<String>,
    pub steps: Vec<String>,
    pub warnings: Vec<String>,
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
