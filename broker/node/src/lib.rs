//! What every part of a broker stands on: its settings, sockets, TLS, metrics, peers and metadata.

pub mod authorization;
pub mod config;
pub mod disk;
pub mod file_modes;
pub mod metadata;
pub mod metrics;
pub mod network;
#[cfg(feature = "simulation")]
pub mod probe;
pub mod process;
pub mod quotas;
pub mod rpc;
pub mod tls;

/// Reports a `probe::Event` to the simulation.
#[cfg(feature = "simulation")]
#[macro_export]
macro_rules! probe {
    ($($event:tt)*) => {
        $crate::probe::report($crate::probe::Event::$($event)*);
    };
}

/// Expands to nothing, because this build has no simulation.
#[cfg(not(feature = "simulation"))]
#[macro_export]
macro_rules! probe {
    ($($event:tt)*) => {};
}
