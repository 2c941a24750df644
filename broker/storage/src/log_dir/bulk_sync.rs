//! Syncs many files of a log directory, either with one sync of the file system or in parallel.

use super::LogDir;
use crate::error::{DiskError, IoContext};
use crate::segment::NamedFile;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Fewer syncs than this are never replaced by a sync of the whole file system.
const VOLUME_SYNC_MIN_SYNCS: usize = 16;
/// Writing this much takes about as long as one sync. A sync of the file system also writes the dirty pages of
/// other logs, and is used only while that is cheaper than the syncs it saves.
const BYTES_PER_SYNC: u64 = 128 << 10;
/// The maximum number of concurrent syncs in one call.
pub(crate) const PARALLEL_SYNCS: usize = 64;

/// Syncs the file system if that is possible and cheaper than `syncs` separate syncs; returns whether it did.
pub(crate) fn sync_volume_if_cheaper(log_dir: &LogDir, syncs: usize) -> Result<bool, DiskError> {
    if log_dir.has_links()
        || syncs < VOLUME_SYNC_MIN_SYNCS
        || log_dir.unflushed_bytes() > syncs as u64 * BYTES_PER_SYNC
    {
        return Ok(false);
    }
    match log_dir.disk().sync_volume(log_dir.path()).during("sync", log_dir.path()) {
        Err(error) if error.is_out_of_descriptors() => Ok(false),
        synced => synced,
    }
}

/// Syncs the contents of open files in `log_dir`.
pub(super) fn sync_files(log_dir: &LogDir, files: &[NamedFile]) -> Result<(), DiskError> {
    if sync_volume_if_cheaper(log_dir, files.len())? {
        files.iter().try_for_each(|(path, file)| file.check_writeback().during("sync", path))
    } else {
        sync_on_threads(files, PARALLEL_SYNCS)
    }
}

/// Syncs each file separately and returns the first error.
pub(super) fn sync_on_threads(files: &[NamedFile], threads: usize) -> Result<(), DiskError> {
    let failure = OnceLock::new();
    for_each_in_parallel(files, threads.min(PARALLEL_SYNCS), |(path, file)| {
        if let Err(error) = file.sync_data().during("sync", path) {
            _ = failure.set(error);
        }
    });
    failure.into_inner().map_or(Ok(()), Err)
}

/// Calls `work` for every item on up to `threads` threads, the caller's included.
pub(crate) fn for_each_in_parallel<T: Sync>(items: &[T], threads: usize, work: impl Fn(&T) + Sync) {
    let next = AtomicUsize::new(0);
    let run = || {
        while let Some(item) = items.get(next.fetch_add(1, Ordering::Relaxed)) {
            work(item);
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..threads.min(items.len()) {
            // If the system refuses a thread, the running ones do its share.
            if next.load(Ordering::Relaxed) >= items.len()
                || std::thread::Builder::new().spawn_scoped(scope, run).is_err()
            {
                break;
            }
        }
        run();
    });
}
