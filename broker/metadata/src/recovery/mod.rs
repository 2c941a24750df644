//! Decisions for bringing a cluster back after its metadata quorum was lost.
//!
//! A recovery starts a new [`Generation`] of the metadata on one broker, in which no broker is registered and
//! no partition has a leader. Each broker then [reports its logs](ottla_controller::LogReport) before it
//! registers, and unclean recovery elects the longest ones.

mod generation;
mod image;
mod peers;
pub mod report;

pub use generation::{Generation, producer_id_after};
pub use image::{BackupError, Replayed, decode_backup, encode_backup, next_image, pause_cleanup, replay};
pub use peers::{LogSummary, PeerLog, Verdict, judge};
