//! The APIs of transactional producers and their coordinators.

pub mod write_txn_markers;
