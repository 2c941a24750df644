//! Integration tests of log compaction.
#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod accepted;
mod basics;
#[path = "../common/mod.rs"]
mod common;
mod crashes;
mod harness;
mod model;
mod producers;
