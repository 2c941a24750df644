//! Process-level facilities: clocks, signals, file modes, the allocator and CPU-heavy work.

pub mod blocking;
pub mod clock;
mod host;
pub mod machine;
pub mod memory;
pub mod permits;
pub mod response_memory;
pub mod signals;

pub use clock::Clock;
pub use host::Host;
