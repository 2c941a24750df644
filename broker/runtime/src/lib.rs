//! Sockets and threads, provided by the operating system or by the simulation.
//!
//! The broker and the client use these types instead of `tokio::net`, `tokio::task::spawn_blocking` and
//! `std::thread`, so that the code that ships also runs in `ottla-sim`. Timers and channels are
//! Tokio's own in both cases. A broker's tasks run on a [`Pool`], and files are accessed through `ottla_storage::Disk`.

mod alarm;
pub mod beat;
pub mod clock;
mod listener;
mod per_shard;
mod pool;
pub mod simulated;
mod stream;
mod task;
pub mod tcp_options;
mod thread;
mod time_slice;

pub use alarm::Alarm;
pub use listener::TcpListener;
pub use per_shard::{BatchedSum, PerShard};
pub use pool::Pool;
pub use stream::{ReadHalf, TcpStream, WriteHalf};
pub use task::{
    hand_off, is_serving, move_to_bulk_thread, poll_bulk_thread, pooled, spawn, spawn_anywhere,
    spawn_connection, until_cancelled_tasks_end, watch_closely,
};
pub use thread::{Thread, spawn_blocking, spawn_thread};
pub use time_slice::{Pauses, with_long_slices};
