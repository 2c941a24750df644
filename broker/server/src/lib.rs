//! The broker process: sockets, request handlers and the loops that run core's machines.

/// Reports a `probe::Event` to the simulation. Expands to nothing in other builds.
macro_rules! probe {
    ($($event:tt)*) => {
        #[cfg(feature = "simulation")]
        $crate::probe::report($crate::probe::Event::$($event)*);
    };
}

mod activity;
mod api;
mod authentication;
mod authorization;
mod balancing;
mod bootstrap;
mod broker;
mod cleaner;
pub mod config;
pub mod console;
mod coordinator;
mod disk;
mod fetcher;
mod groups;
mod membership;
mod metadata;
pub mod metrics;
mod mirror;
pub mod network;
pub mod observability;
#[cfg(feature = "simulation")]
pub mod probe;
pub mod process;
mod queues;
mod quotas;
pub mod recovery;
mod replicas;
mod rpc;
mod tier;
mod tls;
mod transactions;

pub use bootstrap::error::StartError;
pub use broker::{Broker, Checked, check, check_dirs, run};
