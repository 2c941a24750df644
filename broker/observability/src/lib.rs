//! The HTTP server, process metrics, log targets and process setup shared by the broker and the operator.

pub mod build_info;
pub mod http;
mod name_service;
mod panics;
mod process;

pub use name_service::use_built_in_name_services;
pub use panics::abort_on_panic;
pub use process::ProcessCollector;
