//! The HTTP server and process metrics shared by the broker and the operator.

pub mod http;
mod process;

pub use process::ProcessCollector;
