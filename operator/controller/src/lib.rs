//! The operator's controllers, which watch Clusters, Topics, Users, Groups and Mirrors and apply the plans of
//! `ottla-operator-core`.
//!
//! A reconciliation has five phases: observe, validate, plan, apply, and write the status. Decisions about
//! brokers and volumes are based on uncached reads. All state that must survive a reconciliation is stored in
//! the resource's status, so the operator can crash between any two writes.

pub mod api_client;
pub mod args;
pub mod brokers;
pub mod cluster;
pub mod context;
mod dependents;
pub mod events;
#[cfg(feature = "fault-injection")]
mod fault;
mod groups;
pub mod health;
pub mod http;
pub mod lease;
mod marks;
pub mod metrics;
mod mirrors;
pub mod program;
pub mod recovery;
pub mod release;
mod results;
pub mod run;
mod strimzi;
pub mod topics;
pub mod users;
mod watch;
