//! Keeps the waiting for disks off the threads that serve connections, and measures it for each log directory.

mod activity;
mod cached_pages;
mod device_waits;
mod open_files;
mod watched;

pub use activity::{DirActivities, DirActivity};
pub use watched::WatchedDisk;
