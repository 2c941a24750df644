//! Handlers that administer brokers, features and the metadata quorum.

pub mod add_raft_voter;
pub mod cluster_admin;
pub mod describe_cluster;
pub mod describe_quorum;
pub mod remove_raft_voter;
pub mod unregister_broker;
pub mod update_features;
