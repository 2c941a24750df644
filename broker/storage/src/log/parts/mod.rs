//! The state of a [`super::Log`], split into types with private fields. Each `check()` asserts only what also
//! holds after I/O errors and with damaged files, so a violation is always a bug.

mod deleted_files;
mod epochs;
mod offsets;
mod positions;
mod recent;
mod segments;
mod snapshots;
mod state;
mod sync;

pub(super) use deleted_files::DeletedFiles;
pub(super) use epochs::EpochFile;
pub(super) use offsets::Offsets;
pub(super) use positions::PositionCache;
pub(super) use segments::Segments;
pub(super) use snapshots::ProducerSnapshots;
pub(super) use state::LogState;
pub(super) use sync::{SegmentPosition, SyncKind, SyncState, SyncTicket};
