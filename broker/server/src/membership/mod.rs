//! This broker's membership in the cluster: registration, heartbeats and controlled shutdown.

pub mod isolation;
pub mod lifecycle;
pub mod shutdown_clearance;
