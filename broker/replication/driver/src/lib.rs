//! The local replicas: their logs, their leaders and followers, and the registration that lets this broker lead.
//!
//! The rules are in `ottla-replication-core`.

pub mod cleaner;
pub mod fetcher;
pub mod membership;
pub mod replicas;
