//! The space that a log directory sets aside, so that a full volume can be freed.
//!
//! The main reserve is released when the volume fills up, and records are refused until it is back. Another
//! program may take that space, so the metadata log, through which a topic is deleted or its retention lowered,
//! has a small reserve of its own that is released piece by piece.

use crate::disk::Disk;
use crate::names;
use std::path::Path;

pub(super) const RESERVE_BYTES: u64 = 8 << 20;
const METADATA_RESERVE_BYTES: u64 = 512 << 10;
const METADATA_PIECE_BYTES: u64 = 64 << 10;
/// Enough for the reserves, the checkpoints and the files of several new segments.
const MIN_FREE_INODES: u64 = 32;

/// Allocates the reserves if there is room. Returns whether the directory may accept records.
pub(crate) fn restore(disk: &dyn Disk, dir: &Path) -> bool {
    if lacks_inodes(disk, dir) {
        return false;
    }
    // If the free space is unknown, the next write finds out.
    let Ok((free_bytes, total_bytes)) = disk.space_bytes(dir) else { return true };
    // A small volume cannot spare a reserve.
    if total_bytes > 4 * RESERVE_BYTES {
        let has_room = free_bytes >= 2 * RESERVE_BYTES;
        if !ensure(disk, &dir.join(names::RESERVE), RESERVE_BYTES, has_room) && !has_room {
            return false;
        }
        ensure(disk, &dir.join(names::METADATA_RESERVE), METADATA_RESERVE_BYTES, has_room);
    }
    free_bytes >= RESERVE_BYTES / 4
}

pub(super) fn lacks_inodes(disk: &dyn Disk, dir: &Path) -> bool {
    matches!(disk.free_inodes(dir), Ok(Some(free)) if free < MIN_FREE_INODES)
}

/// Returns whether the file has its full size, after allocating it if `has_room`.
fn ensure(disk: &dyn Disk, path: &Path, bytes: u64, has_room: bool) -> bool {
    // A crash may have left the file without its allocation.
    let is_set = disk.open(path).and_then(|file| file.len()).is_ok_and(|len| len >= bytes);
    if is_set || !has_room {
        return is_set;
    }
    disk.create(path)
        .and_then(|file| file.allocate(bytes))
        .inspect_err(|_| _ = disk.remove_file(path))
        .is_ok()
}

/// Releases space after a write to `failed` has found none.
pub(super) fn release(disk: &dyn Disk, dir: &Path, failed: &Path) {
    if disk.remove_file(&dir.join(names::RESERVE)).is_err()
        && failed.starts_with(dir.join(names::METADATA_DIR))
    {
        let file = disk.open(&dir.join(names::METADATA_RESERVE));
        let _ = file.and_then(|file| file.set_len(file.len()?.saturating_sub(METADATA_PIECE_BYTES)));
    }
}
