//! Replicates from a compacted log, whose gaps hide where its leader epochs began.

use super::{CleanOptions, clean};
use crate::sim_disk::SimDisk;
use crate::{Log, LogConfig, Recovery};
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use ottla_types::{LeaderEpoch, Offset};
use parking_lot::Mutex;
use std::path::Path;
use std::sync::Arc;

fn empty_log() -> Log {
    let config = Arc::new(LogConfig { compact: true, ..LogConfig::default() });
    Log::open(Arc::new(SimDisk::new(1)), Path::new("/"), config, Recovery::default(), 0).unwrap().0
}

/// Copies a log in which epoch 1 began at offset 1, after compaction has removed the records at 1 and 2.
fn copy_of_compacted_log(replicated_offset: Offset) -> Log {
    let mut log = empty_log();
    for (epoch, key) in [(0, b"a"), (1, b"b"), (1, b"b"), (1, b"b")] {
        let mut builder = RecordBatchBuilder::new(BuilderOptions::default());
        builder.append(0, Some(key), Some(b"value"), &[]).unwrap();
        log.append_as_leader(&[RecordBatch::new(&builder.build()).unwrap()], LeaderEpoch(epoch), 0).unwrap();
    }
    log.roll(0).unwrap();
    let options = CleanOptions {
        high_watermark: 4,
        replicated_offset,
        now: 0,
        key_bytes: 1_024,
        mark_bytes: 0,
        load_factor: 0.9,
        buffer_bytes: 1_024,
        hash_key: (1, 2),
    };
    let log = Mutex::new(log);
    assert_eq!(clean(&log, &options, &|_| true).unwrap().unwrap().records_kept, 2);
    let batches = log.lock().read(0, 1 << 20, true, 4).unwrap().read().unwrap();
    let mut copy = empty_log();
    copy.append_as_follower(batches.into(), 0).unwrap();
    copy
}

#[test]
fn an_idle_log_becomes_cleanable_after_the_max_compaction_lag() {
    let config =
        LogConfig { compact: true, delete: false, max_compaction_lag_ms: 100, ..LogConfig::default() };
    let disk = Arc::new(SimDisk::new(1));
    let mut log = Log::open(disk, Path::new("/"), Arc::new(config), Recovery::default(), 0).unwrap().0;
    let mut builder = RecordBatchBuilder::new(BuilderOptions::default());
    builder.append(1_000, Some(b"key"), Some(b"value"), &[]).unwrap();
    log.append_as_leader(&[RecordBatch::new(&builder.build()).unwrap()], LeaderEpoch(0), 1_000).unwrap();
    for (now, is_due) in [(1_100, false), (1_101, true)] {
        log.apply_retention(1, now).unwrap();
        assert_eq!(log.log_to_clean(1, now).unwrap().is_due(0.5), is_due);
    }
}

#[test]
fn a_copy_knows_where_an_epoch_ends_while_a_replica_may_have_diverged_there() {
    assert_eq!(copy_of_compacted_log(1).end_offset_for_epoch(LeaderEpoch(0)), Some((LeaderEpoch(0), 1)));
}

#[test]
fn the_first_batch_of_an_epoch_is_removed_once_all_replicas_have_it() {
    assert_eq!(copy_of_compacted_log(2).end_offset_for_epoch(LeaderEpoch(0)), Some((LeaderEpoch(0), 3)));
}
