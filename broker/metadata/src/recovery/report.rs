//! The output of `ottla recover`, which the operator reads too.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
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

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    #[default]
    Planned,
    Executed,
    AlreadyDone,
    NothingToRecover,
}

/// The origin of the recovered metadata.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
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
#[derive(Debug, Default, Serialize, Deserialize)]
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
