//! This broker's membership in the cluster: registration, heartbeats and controlled shutdown.

pub mod controlled_shutdown;
pub mod identity;
pub mod introductions;
pub mod isolation;
mod joint_stop;
pub mod lease;
pub mod lifecycle;
pub mod poller;
pub mod registration;
pub mod shutdown_clearance;
