//! Retention and DeleteRecords remove only what they may, and never pass the high watermark.

use crate::coverage::Path;
use crate::history::{History, PartitionHistory};
use crate::records::Record;
use crate::scenario::RetentionLimits;
use ottla_node::process::Clock;
use ottla_storage::{Log, LogHandle};
use ottla_types::{BrokerId, LeaderEpoch, Offset, TopicIdPartition};

/// A log records an arrival to within this time.
const ARRIVAL_PRECISION_MS: i64 = 250;

pub fn observe_arrival(partition: &mut PartitionHistory, epoch: LeaderEpoch, offset: Offset) {
    partition.arrived_ms.insert((epoch, offset), Clock::start().wall_ms());
}

/// Each record that retention removes has expired on the broker's own clock, by its timestamp and by its arrival, or
/// the log still has `retention.bytes` without it. A topic without `limits` loses nothing.
pub fn removes_only_surplus(
    history: &mut History,
    id: TopicIdPartition,
    limits: Option<RetentionLimits>,
    log: &Log,
    high_watermark: Offset,
) {
    let (partition, start) = (history.partition(id), log.log_start_offset());
    let Some(previous) = advance_start(partition, start, high_watermark) else { return };
    let limits =
        limits.unwrap_or_else(|| panic!("{} has no retention, but starts at {start}", log.partition()));
    let removed = &partition.committed[previous as usize..start as usize];
    let oldest_retained_ms = Clock::start().wall_ms() - limits.ms;
    let is_young = |record: &Record| {
        let arrived_ms = partition.arrived_ms[&(record.epoch, record.offset)] - ARRIVAL_PRECISION_MS;
        record.timestamp_ms >= oldest_retained_ms || limits.counts_arrival && arrived_ms >= oldest_retained_ms
    };
    let young = removed.iter().find(|(record, _)| is_young(record));
    assert!(
        young.is_none() || log.size_bytes() >= limits.bytes,
        "retention removed a record that has not expired, and left {} bytes with {limits:?}: {young:?}",
        log.size_bytes()
    );
    let path = if young.is_none() { Path::ExpiredByTime } else { Path::ExpiredBySize };
    history.coverage.count(path);
}

/// DeleteRecords moves the log start offset exactly to an offset that was requested.
pub fn deletion_was_requested(partition: &mut PartitionHistory, log: &Log, high_watermark: Offset) {
    let start = log.log_start_offset();
    if advance_start(partition, start, high_watermark).is_some() {
        assert!(partition.requested_starts.contains(&start), "no DeleteRecords request has offset {start}");
    }
}

/// Returns the previous log start offset of the partition, if `start` is above it.
fn advance_start(partition: &mut PartitionHistory, start: Offset, high_watermark: Offset) -> Option<Offset> {
    if start <= partition.log_start_offset {
        return None;
    }
    let committed = high_watermark.min(partition.committed_end());
    assert!(start <= committed, "the log start offset {start} passes the high watermark {committed}");
    partition.timeline.observe_start(start);
    Some(std::mem::replace(&mut partition.log_start_offset, start))
}

/// Replication, recovery and moves raise no log start offset beyond what was removed on some replica.
pub fn start_is_justified(partition: &PartitionHistory, start: Offset, replica: &str) {
    let justified = partition.log_start_offset;
    assert!(
        start <= justified,
        "{replica} starts at {start}, but only offsets below {justified} were removed"
    );
}

/// When DeleteRecords succeeds, the replicas that were in sync throughout the request have made it durable.
pub fn deletion_is_replicated(in_sync: &[(BrokerId, LogHandle)], offset: Offset) {
    for (broker, log) in in_sync {
        let start = log.lock().durable_start_offset();
        assert!(
            start >= offset,
            "DeleteRecords to {offset} succeeded while broker {broker} starts at {start}"
        );
    }
}

/// Checks that no follower has records that its leader has removed.
///
/// # Errors
/// Describes the first one that has.
pub fn check_followers(history: &History) -> Result<(), String> {
    for &id in history.partitions.keys() {
        let Some(partition) = history.image.partition(id) else { continue };
        let start_on = |broker| history.log(broker, id).map(|log| log.lock().log_start_offset());
        let start = start_on(partition.leader);
        if let Some(broker) = partition.replicas.iter().find(|broker| start_on(**broker) < start) {
            return Err(format!("{} on broker {broker} starts before its leader", history.name(id)));
        }
    }
    Ok(())
}
