//! The HTTP server and process metrics shared by the broker and the operator.

pub mod http;
pub mod log_targets;
mod process;

pub use process::ProcessCollector;
