//! Handlers for replica placement: reassignments, leader elections and log directories.

pub mod alter_partition_reassignments;
pub mod alter_replica_log_dirs;
pub mod describe_log_dirs;
pub mod elect_leaders;
pub mod list_partition_reassignments;
