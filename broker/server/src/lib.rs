//! The broker process: the handlers of Kafka's API, and the wiring of all parts.

mod activity;
mod api;
mod balancing;
mod bootstrap;
mod broker;
pub mod observability;
pub mod recovery;

pub use bootstrap::error::StartError;
pub use broker::{Broker, Checked, Extensions, check, check_dirs, run};
