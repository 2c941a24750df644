//! This broker's membership in the cluster: registration, heartbeats and controlled shutdown.

mod controlled_shutdown;
pub mod identity;
pub mod isolation;
pub mod lifecycle;
pub mod registration;
pub mod shutdown_clearance;
