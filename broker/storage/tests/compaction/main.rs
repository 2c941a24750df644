//! Integration tests of log compaction.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on should stop")]

mod accepted;
mod basics;
#[path = "../common/mod.rs"]
mod common;
mod crashes;
mod harness;
mod model;
mod producers;
