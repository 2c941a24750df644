//! The broker process: sockets, request handlers and the loops that run core's machines.

mod api;
mod bootstrap;
mod broker;
mod cleaner;
pub mod config;
mod fetcher;
mod groups;
mod membership;
mod metadata;
pub mod network;
pub mod observability;
pub mod process;
mod replicas;
mod rpc;

pub use bootstrap::error::StartError;
pub use broker::{Broker, run};
