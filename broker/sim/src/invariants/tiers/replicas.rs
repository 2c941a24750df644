//! A replica deletes local records only if the bucket has them, and raises its log start offset only as retention
//! over both tiers or DeleteRecords allows.

use crate::coverage::{Coverage, Path};
use crate::history::{History, PartitionHistory};
use crate::scenario::{RetentionLimits, Scenario};
use crate::workload::TRIMMED_TOPIC;
use ottla_node::process::Clock;
use ottla_storage::Log;
use ottla_types::{BrokerId, Offset};

pub fn observe_deletion(partition: &mut PartitionHistory, log: &Log) {
    let start = log.log_start_offset();
    if partition.requested_starts.contains(&start) {
        partition.tier.deleted_before = partition.tier.deleted_before.max(start);
    }
}

pub fn check_all(history: &mut History, scenario: &Scenario, broker: BrokerId) {
    let Some(state) = history.brokers.get(&broker) else { return };
    for (id, log) in &state.logs {
        let Some(partition) = history.partitions.get_mut(id) else { continue };
        let log = log.lock();
        let start = log.log_start_offset();
        partition.tier.local_starts.insert(broker, log.local_start_offset());
        // A log that has missed the end of its tiering may lack records, for as long as it remembers that.
        let former_end = log.tier_id().and_then(|tier_id| partition.tier.former_ends.get(&tier_id));
        let uploaded_end = former_end.copied().unwrap_or(partition.tier.manifest.end_offset);
        let covered_end = uploaded_end.max(start).max(partition.log_start_offset);
        let is_covered = log.local_start_offset() <= covered_end;
        let has_advanced = start > partition.log_start_offset;
        if is_covered && !has_advanced {
            continue;
        }
        if history.image.partition(*id).is_none() {
            // The clients of a deleted topic may still be reading it.
            partition.log_start_offset = partition.log_start_offset.max(start);
            continue;
        }
        let replica = format!("{} on broker {broker}", log.partition());
        assert!(
            is_covered,
            "{replica} has offsets {covered_end}..{} in neither tier",
            log.local_start_offset()
        );
        assert!(start <= partition.committed_end(), "{replica} starts at {start}, which is not committed");
        if !partition.requested_starts.contains(&start) {
            let limits = scenario.retention.filter(|_| &*log.partition().topic == TRIMMED_TOPIC);
            let limits =
                limits.unwrap_or_else(|| panic!("{replica} has no retention, but starts at {start}"));
            check_expiry(partition, limits, &log, &mut history.coverage);
        }
        partition.log_start_offset = start;
    }
}

/// Each removed record has expired on the broker's own clock, or is followed by `retention.bytes`.
fn check_expiry(partition: &PartitionHistory, limits: RetentionLimits, log: &Log, coverage: &mut Coverage) {
    let start = log.log_start_offset();
    // DeleteRecords may have run in the same millisecond.
    let requested = partition.tier.deleted_before;
    let removed =
        &partition.committed[requested.clamp(partition.log_start_offset, start) as usize..start as usize];
    let oldest_retained_ms = Clock::start().wall_ms() - limits.ms;
    let young = removed.iter().rfind(|(record, _)| record.timestamp_ms >= oldest_retained_ms);
    if let Some((record, _)) = young {
        let later_bytes = bytes_after(partition, log, record.offset);
        assert!(
            later_bytes >= limits.bytes,
            "{} starts at {start} with {limits:?}, but only {later_bytes} bytes follow the unexpired {record:?}",
            log.partition()
        );
    }
    if log.has_remote_records() {
        coverage.count(if young.is_some() { Path::TierExpiredBySize } else { Path::TierExpiredByTime });
    }
}

/// The size of the replica's batches that begin after `offset`, in whichever tier they are.
fn bytes_after(partition: &PartitionHistory, log: &Log, offset: Offset) -> u64 {
    let epoch_at = |offset: Offset| {
        let of_log = log.epochs().iter().rfind(|(_, start)| *start <= offset).map(|(epoch, _)| *epoch);
        of_log.or_else(|| partition.committed.get(offset as usize).map(|(record, _)| record.epoch))
    };
    (offset + 1..log.log_end_offset())
        .filter_map(|base_offset| partition.tier.batch_bytes.get(&(base_offset, epoch_at(base_offset)?)))
        .sum()
}
