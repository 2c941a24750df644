//! The operator's custom resources, their validation, the Kubernetes objects of a cluster, and the planners.
//!
//! This crate performs no I/O. [`plan::next`] maps the observed state to the next steps, of which at most one
//! is disruptive. The only state that persists between calls is in the status and the annotations of the resources.

pub mod certificates;
pub mod cluster;
pub mod conditions;
pub mod config;
pub mod decoding;
pub mod dependent;
pub mod events;
pub mod group;
pub mod groups;
mod launch;
pub mod listeners;
pub mod members;
pub mod mirror;
pub mod mirrors;
pub mod names;
pub mod objects;
pub mod observed;
pub mod plan;
mod pod_resources;
pub mod quantity;
pub mod quota;
pub mod release;
pub mod scheduling;
pub mod schema;
pub mod status;
pub mod strimzi;
pub mod teams;
pub mod topic;
pub mod topics;
pub mod user;
pub mod users;
pub mod validate;
