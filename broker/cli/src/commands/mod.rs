//! The subcommands, one module each.

pub(crate) mod acl;
pub(crate) mod broker;
pub(crate) mod cluster;
pub(crate) mod completions;
pub(crate) mod config;
pub(crate) mod consume;
pub(crate) mod coordinators;
pub(crate) mod group;
pub(crate) mod import;
pub(crate) mod log_dump;
pub(crate) mod mirror;
pub(crate) mod produce;
pub(crate) mod profile;
pub(crate) mod queue;
pub(crate) mod quota;
pub(crate) mod ready;
pub(crate) mod recover;
pub(crate) mod soak;
pub(crate) mod topic;
pub(crate) mod transaction;
pub(crate) mod user;
