//! Syncs many logs at once, so that the latency of `flush.messages=1` does not grow with the number of partitions.
//!
//! Many small syncs in one log directory become one sync of its file system. Otherwise the logs are synced in
//! parallel, which lets the file system's journal commit them together.

use super::FlushPlan;
use crate::error::{DiskError, IoContext};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Fewer logs than this are never worth a sync of the whole file system.
const VOLUME_SYNC_MIN_LOGS: usize = 16;
/// Writing this much costs about as long as one sync. A sync of the file system also writes what other logs have left
/// in the page cache, and is used only while that is cheaper than the syncs it saves.
const BYTES_PER_SYNC: u64 = 128 << 10;
/// The most syncs that one call runs at a time.
const PARALLEL_SYNCS: usize = 64;

/// Carries out `plans` and returns the result of each, in order, as [`FlushPlan::sync`] would. Blocks.
#[must_use]
pub fn sync_together(plans: &[FlushPlan]) -> Vec<Result<(), DiskError>> {
    let results: Vec<OnceLock<Result<(), DiskError>>> = plans.iter().map(|_| OnceLock::new()).collect();
    let mut by_dir: BTreeMap<&Path, Vec<usize>> = BTreeMap::new();
    for (index, plan) in plans.iter().enumerate() {
        by_dir.entry(plan.log_dir.path()).or_default().push(index);
    }
    let mut separate = Vec::new();
    for (dir, group) in by_dir {
        let log_dir = &plans[group[0]].log_dir;
        let is_cheaper = group.len() >= VOLUME_SYNC_MIN_LOGS
            && log_dir.unflushed_bytes() <= group.len() as u64 * BYTES_PER_SYNC;
        let synced = if is_cheaper { log_dir.disk().sync_volume(dir) } else { Ok(false) };
        for index in group {
            match &synced {
                Ok(false) => separate.push(index),
                Ok(true) => _ = results[index].set(plans[index].check_writeback()),
                Err(error) => _ = results[index].set(Err(copy_of(error)).during("sync", dir)),
            }
        }
    }
    for_each_in_parallel(&separate, PARALLEL_SYNCS, |&index| _ = results[index].set(plans[index].sync()));
    results
        .into_iter()
        .map(|result| result.into_inner().expect("every plan was synced in one of the two ways"))
        .collect()
}

fn copy_of(error: &std::io::Error) -> std::io::Error {
    error.raw_os_error().map_or_else(|| error.kind().into(), std::io::Error::from_raw_os_error)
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
