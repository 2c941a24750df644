//! The integration tests of the storage layer. They are one binary, which links once and runs them in parallel.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod arrivals;
mod case_insensitive;
mod common;
mod compaction;
mod crashes;
mod crashes_first_start;
mod crashes_lifecycle;
mod crashes_move;
mod crashes_retention;
mod crashes_tiered;
mod crashes_transactions;
mod damage;
mod disk_conformance;
mod durability;
mod failures;
mod flush_journal;
mod freeing_space;
mod kafka_dump_log;
mod local_retention;
mod log_basics;
mod log_dirs;
mod metadata_crashes;
mod metadata_log;
mod model;
mod previous_run;
mod producers;
mod promotion;
mod read_failures;
mod set_aside;
mod transaction_index;
mod transactions;
