//! Process-level facilities: clocks, signals, file modes, the allocator and CPU-heavy work.

pub(crate) mod blocking;
pub(crate) mod clock;
pub mod file_modes;
mod host;
pub(crate) mod machine;
pub(crate) mod memory;
pub(crate) mod permits;
pub(crate) mod response_memory;
pub mod signals;

pub use clock::Clock;
pub use host::Host;
