//! Integration tests of log compaction.

mod accepted;
mod basics;
mod crashes;
mod harness;
mod model;
mod producers;
