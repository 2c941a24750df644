//! Crash recovery for the replacement of segments by compaction.
//!
//! The new files are renamed from `.cleaned` to `.swap`, the old segments are deleted, and the `.swap` suffix
//! is dropped. The appearance of the `.log.swap` file is the commit point.

use crate::disk::DirEntry;
use crate::error::{DiskError, IoContext, OpenError};
use crate::names;
use crate::segment::scan::{BatchScan, ScanStep};
use crate::segment::{SegmentDir, remove_if_exists};
use crate::stored;
use ottla_types::Offset;

/// Renames one file of a segment from the extra suffix `from` to `to`.
pub(super) fn change_suffix(
    dir: SegmentDir<'_>,
    base_offset: Offset,
    suffix: &str,
    from: &'static str,
    to: &'static str,
) -> Result<(), DiskError> {
    let path = dir.with_suffix(from).file(base_offset, suffix);
    dir.disk.rename(&path, &dir.with_suffix(to).file(base_offset, suffix)).during("rename", &path)
}

/// Completes interrupted swaps, removes incomplete cleaner output, and returns the resulting directory
/// listing.
pub(super) fn finish_swaps(dir: SegmentDir<'_>) -> Result<Vec<DirEntry>, OpenError> {
    let disk = dir.disk;
    let entries = disk.list(dir.path).during("list", dir.path)?;
    let is_cleaner_output = |name: &str| {
        [names::CLEANED, names::SWAP].iter().any(|suffix| name.ends_with(suffix)) && names::is_log_file(name)
    };
    if !entries.iter().any(|entry| is_cleaner_output(&entry.name)) {
        return Ok(entries);
    }
    let names: Vec<String> =
        entries.into_iter().map(|entry| entry.name).filter(|name| names::is_log_file(name)).collect();
    let with_suffix =
        |extra_suffix: &'static str| names.iter().filter(move |name| name.ends_with(extra_suffix));
    for name in with_suffix(names::CLEANED) {
        remove_if_exists(disk, &dir.path.join(name))?;
    }
    for name in with_suffix(names::SWAP) {
        let committed =
            name.strip_suffix(names::SWAP).and_then(|name| names::segment_offset(name, names::LOG));
        if let Some(base_offset) = committed {
            finish_swap(dir, base_offset, &names)?;
        }
    }
    // Any remaining `.swap` files are indexes of a swap that was never committed.
    let left = disk.list(dir.path).during("list", dir.path)?;
    for entry in left.iter().filter(|entry| is_cleaner_output(&entry.name)) {
        remove_if_exists(disk, &dir.path.join(&entry.name))?;
    }
    disk.sync_dir(dir.path).during("sync", dir.path)?;
    Ok(disk.list(dir.path).during("list", dir.path)?)
}

/// Removes the segments that the `.swap` segment at `base_offset` replaces, then renames it. The `.log`
/// file is handled last in both steps, so the procedure can be repeated after another crash.
fn finish_swap(dir: SegmentDir<'_>, base_offset: Offset, names: &[String]) -> Result<(), OpenError> {
    let swap = dir.with_suffix(names::SWAP);
    let end_offset = end_of_swap(swap, base_offset)?;
    tracing::info!(dir = %dir.path.display(), base_offset, end_offset, "completing an interrupted segment swap");
    let mut replaced: Vec<Offset> = names
        .iter()
        .filter_map(|name| names::segment_offset(name, names::LOG))
        .filter(|offset| (base_offset..end_offset.max(base_offset + 1)).contains(offset))
        .collect();
    replaced.sort_unstable();
    for offset in replaced.into_iter().rev() {
        for suffix in names::SEGMENT_SUFFIXES {
            remove_if_exists(swap.disk, &dir.file(offset, suffix))?;
        }
    }
    for suffix in names::SEGMENT_SUFFIXES {
        let path = swap.file(base_offset, suffix);
        if stored::exists(swap.disk, &path)? {
            change_suffix(dir, base_offset, suffix, names::SWAP, "")?;
        }
    }
    Ok(())
}

/// The end offset of a `.swap` segment, which is also the end of the range that it replaces.
fn end_of_swap(swap: SegmentDir<'_>, base_offset: Offset) -> Result<Offset, OpenError> {
    let path = swap.file(base_offset, names::LOG);
    let file = swap.disk.open(&path).during("open", &path)?;
    let size_bytes = file.len().during("stat", &path)?;
    let mut scan = BatchScan::new(&*file, 0, size_bytes, base_offset);
    let mut end_offset = base_offset;
    loop {
        match scan.step().during("read", &path)? {
            ScanStep::Batch { header, .. } => end_offset = header.next_offset(),
            ScanStep::End => return Ok(end_offset),
            // The file was synced before its rename, and its sources may be deleted: it cannot be
            // discarded.
            ScanStep::Invalid { position, reason } => {
                return Err(OpenError::Corrupt { path, position, reason });
            }
        }
    }
}
