//! The administrative procedures and the wording that the CLI and the console share. They act only through a client.

pub mod access;
pub mod amount;
pub mod balance;
pub mod change;
pub mod escape;
pub mod handover;
pub mod health;
pub mod input;
pub mod jobs;
pub mod lag;
pub mod mirror;
pub mod partitioner;
pub mod queue;
pub mod replication;
pub mod reset;
pub mod retention;
pub mod rights;
pub mod text;
pub mod tier;
pub mod time;
pub mod transactions;
pub mod users;
