//! Syncs many logs at once, so that the latency of `flush.messages=1` does not grow with the number of partitions.
//!
//! Each log directory uses the cheapest method that applies:
//! 1. Small appends are copied to the flush journal, which is synced once.
//! 2. Many other logs share one sync of the file system.
//! 3. The remaining logs are synced in parallel, which lets the file system commit them together.

use super::FlushPlan;
use crate::error::{DiskError, IoContext};
use crate::log_dir::{LogDir, PARALLEL_SYNCS, for_each_in_parallel, sync_volume_if_cheaper};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::sync::OnceLock;

/// A plan and the slot for its result.
struct PendingSync<'a> {
    plan: &'a FlushPlan,
    result: OnceLock<Result<(), DiskError>>,
}

/// Executes `plans` and returns the result of each, in order, as [`FlushPlan::sync`] would. Blocks.
#[must_use]
pub fn sync_together(plans: &[FlushPlan]) -> Vec<Result<(), DiskError>> {
    let syncs: Vec<_> = plans.iter().map(|plan| PendingSync { plan, result: OnceLock::new() }).collect();
    let mut by_dir: BTreeMap<&OsStr, Vec<&PendingSync<'_>>> = BTreeMap::new();
    for sync in &syncs {
        by_dir.entry(sync.plan.log_dir.path().as_os_str()).or_default().push(sync);
    }
    let mut separate = Vec::new();
    for mut group in by_dir.into_values() {
        let log_dir = &*group[0].plan.log_dir;
        journal_small_tails(log_dir, &group);
        group.retain(|sync| sync.result.get().is_none());
        match sync_volume_if_cheaper(log_dir, group.len()) {
            Ok(false) => separate.extend(group),
            Ok(true) => group.iter().for_each(|sync| _ = sync.result.set(sync.plan.check_writeback())),
            Err(error) => fail_all(&group, &error),
        }
    }
    for_each_in_parallel(&separate, PARALLEL_SYNCS, |sync| _ = sync.result.set(sync.plan.sync()));
    syncs.into_iter().map(|sync| sync.result.into_inner().expect("every plan was executed")).collect()
}

/// Completes the syncs of `group` that the journal can replace.
fn journal_small_tails(log_dir: &LogDir, group: &[&PendingSync<'_>]) {
    let (syncs, tails): (Vec<_>, Vec<_>) =
        group.iter().filter_map(|&sync| Some((sync, sync.plan.tail()?))).unzip();
    if tails.is_empty() {
        return;
    }
    match log_dir.append_to_journal(&tails) {
        Ok(false) => {}
        Ok(true) => syncs.iter().for_each(|sync| _ = sync.result.set(Ok(()))),
        Err(error) => fail_all(&syncs, &error),
    }
}

fn fail_all(syncs: &[&PendingSync<'_>], error: &DiskError) {
    for sync in syncs {
        let source = io::Error::new(error.source.kind(), error.source.to_string());
        _ = sync.result.set(Err(source).during(error.action, &error.path));
    }
}
