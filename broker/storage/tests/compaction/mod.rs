//! Integration tests of log compaction.

mod accepted;
mod basics;
mod crashes;
pub mod harness;
mod model;
mod producers;
